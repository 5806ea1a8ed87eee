package replay

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/oncelog/oncelog/batch"
)

// spec is the description of a batch in a recording, with the first error in it.
type spec struct {
	Object
	names *names
	err   error
}

func (s *spec) number(name string, otherwise int64) int64 {
	v, ok := s.Object[name]
	if !ok {
		return otherwise
	}
	i, err := s.names.number(v)
	if err != nil && s.err == nil {
		s.err = fmt.Errorf("%s: %w", name, err)
	}
	return i
}

func (s *spec) flag(name string) bool   { b, _ := s.Object[name].(bool); return b }
func (s *spec) text(name string) string { t, _ := s.Object[name].(string); return t }

// batches returns the records of a request. Elements of the list are descriptions of
// batches, or bytes.
func (n *names) batches(list []any) (all []byte, err error) {
	for _, e := range list {
		var b []byte
		switch e := e.(type) {
		case string:
			b, err = n.bytes(e)
		case Object:
			b, err = (&spec{Object: e, names: n}).build()
		}
		if err != nil {
			return nil, err
		}
		all = append(all, b...)
	}
	return all, nil
}

// Positions in a batch.
const (
	posLength, posMagic, posCRC, posAttributes, posProducer, posEpoch, posSequence = 8, 16, 17, 21, 43, 51, 53
	posBaseTime, posMaxTime                                                        = 27, 35
	headerBytes                                                                    = 61
)

// controlBit is the attribute of batches with markers.
const controlBit = 0x20

// known are the fields of a description that build supports.
var known = map[string]bool{"producer": true, "epoch": true, "sequence": true, "records": true, "transactional": true, "codec": true,
	"time": true, "timeStep": true, "key": true, "value": true, "valueBytes": true, "damage": true}

func (s *spec) build() (batch.Batch, error) {
	for name := range s.Object {
		if !known[name] {
			return nil, fmt.Errorf("a batch with %s: this player cannot build it", name)
		}
	}
	first, step, count := s.number("time", s.names.start-100_000), s.number("timeStep", 0), s.number("records", 1)
	var w batch.Builder
	w.Reset(nil, batch.BuilderOptions{
		Producer:     batch.Producer{ID: s.number("producer", -1), Epoch: int16(s.number("epoch", -1))},
		BaseSequence: int32(s.number("sequence", -1)), LeaderEpoch: batch.None, Transactional: s.flag("transactional"), Codec: codecs[s.text("codec")],
	})
	// A Builder refuses times before 1970, so the records get later ones, and the header moves them back.
	shift := int64(0)
	if earliest := min(first, first+(count-1)*step); earliest < batch.None {
		shift = -earliest
	}
	for i := range count {
		var key []byte
		if k := s.text("key"); k != "" {
			key = []byte(k)
		}
		value := fmt.Appendf(nil, "%s%d", orElse(s.text("value"), "v"), i)
		if n := s.number("valueBytes", 0); n > 0 {
			value = make([]byte, n)
		}
		w.Add(first+i*step+shift, key, value)
	}
	b, err := w.Finish()
	if err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint64(b[posBaseTime:], uint64(first))
	binary.BigEndian.PutUint64(b[posMaxTime:], uint64(batch.Batch(b).MaxTimestamp()-shift))
	// Set these fields as described, even to combinations that no producer sends.
	binary.BigEndian.PutUint64(b[posProducer:], uint64(s.number("producer", -1)))
	binary.BigEndian.PutUint16(b[posEpoch:], uint16(s.number("epoch", -1)))
	binary.BigEndian.PutUint32(b[posSequence:], uint32(s.number("sequence", -1)))
	b = s.seal(b)
	return b, s.err
}

// seal sets the checksum of a batch, and does the damage that its description asks for.
func (s *spec) seal(b batch.Batch) batch.Batch {
	var wrongBits uint32
	cut := 0
	switch damage := s.text("damage"); damage {
	case "":
	case "crc":
		wrongBits = 1
	case "cut":
		cut = 1
	case "magic":
		b[posMagic]++
	case "control":
		b[posAttributes+1] |= controlBit
	case "count":
		b[headerBytes-1]++
	case "baseOffset":
		b[posLength-1]++
	default:
		s.err = fmt.Errorf("a batch with the damage %q: this player cannot build it", damage)
	}
	binary.BigEndian.PutUint32(b[posCRC:], crc32.Checksum(b[posAttributes:], crc32.MakeTable(crc32.Castagnoli))^wrongBits)
	return b[:len(b)-cut]
}

func orElse(s, otherwise string) string {
	if s == "" {
		return otherwise
	}
	return s
}

var codecs = map[string]batch.Codec{"gzip": batch.CodecGzip, "snappy": batch.CodecSnappy, "lz4": batch.CodecLZ4, "zstd": batch.CodecZstd}

// describe returns the descriptions of the batches in a response. It ignores an
// incomplete batch at the end.
func (n *names) describe(data []byte) []any {
	all := []any{}
	for len(data) >= headerBytes {
		size := int(binary.BigEndian.Uint32(data[posLength:])) + 12
		if size > len(data) {
			break
		}
		all = append(all, n.describeBatch(batch.Batch(data[:size])))
		data = data[size:]
	}
	return all
}

func (n *names) describeBatch(b batch.Batch) Object {
	o := Object{"baseOffset": b.BaseOffset(), "lastOffset": b.LastOffset(), "records": int64(b.RecordCount())}
	if b.ProducerID() >= 0 {
		o["producer"], o["epoch"], o["sequence"] = n.variable("$pid", b.ProducerID()), int64(b.ProducerEpoch()), int64(b.BaseSequence())
	}
	if b.IsTransactional() {
		o["transactional"] = true
	}
	for name, c := range codecs {
		if b.Codec() == c {
			o["codec"] = name
		}
	}
	if m, isMarker, err := batch.ReadMarker(b); err != nil {
		o["unreadable"] = err.Error()
	} else if isMarker {
		o["control"] = "abort"
		if m.Commit {
			o["control"] = "commit"
		}
		return o
	}
	first, last := b.BaseTimestamp(), b.MaxTimestamp()
	if o["time"] = n.time(first); first != last {
		o["maxTime"] = n.time(last)
	}
	if b.Timestamps() == batch.LogAppendTime {
		o["logAppendTime"] = true
	}
	if b.CheckCRC() != nil {
		o["badCRC"] = true
	}
	return o
}
