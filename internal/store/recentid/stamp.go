package recentid

import (
	"encoding/binary"

	"github.com/oncelog/oncelog/batch"
)

const (
	// IDHeader is the key of the header whose value is the id.
	IDHeader = "oncelog.id"
	// StampHeader is the key of the header whose value is the stamp.
	StampHeader = "oncelog.once"
	// IDBytesMax is the length of the longest id.
	IDBytesMax = 256

	stampSize = 24
)

// Stamp says when SendOnce has sent a record. Its header has three big-endian numbers:
//
//	0        8        16       24
//	+--------+--------+--------+
//	| run    | lived  | seal   |
//	+--------+--------+--------+
//
// The seal is the Origin of the partition, XOR the timestamp that the producer has given to the record.
type Stamp struct {
	Run   uint64
	Lived int64 // the running time of the store, in ms
}

// Origin identifies a partition among those of all stores.
type Origin uint64

// OriginOf returns the 64-bit FNV-1a hash of a topic's name, its id, and the big-endian index of a partition.
func OriginOf(name string, topicID [16]byte, index int32) Origin {
	const basis, prime = 14695981039346656037, 1099511628211
	h := Origin(basis)
	for _, b := range []byte(name) {
		h = (h ^ Origin(b)) * prime
	}
	for _, b := range topicID {
		h = (h ^ Origin(b)) * prime
	}
	for shift := 24; shift >= 0; shift -= 8 {
		h = (h ^ Origin(byte(index>>shift))) * prime
	}
	return h
}

// Headers builds the headers of a record. The zero value is ready for use, and a reused one allocates nothing.
type Headers struct {
	list  []batch.RecordHeader
	id    []byte
	stamp [stampSize]byte
}

// Build returns the caller's headers, with those of an id in the place of any that have the same keys. The result is
// valid until Clear. Call Seal before it is encoded.
func (h *Headers) Build(given []batch.RecordHeader, id string) []batch.RecordHeader {
	for _, header := range given {
		if header.Key != IDHeader && header.Key != StampHeader {
			h.list = append(h.list, header)
		}
	}
	h.id = append(h.id[:0], id...)
	h.list = append(h.list, batch.RecordHeader{Key: IDHeader, Value: h.id}, batch.RecordHeader{Key: StampHeader, Value: h.stamp[:]})
	return h.list
}

// Seal writes the stamp for a record with a timestamp in ms.
func (h *Headers) Seal(s Stamp, origin Origin, timestamp int64) {
	binary.BigEndian.PutUint64(h.stamp[0:], s.Run)
	binary.BigEndian.PutUint64(h.stamp[8:], uint64(s.Lived))
	binary.BigEndian.PutUint64(h.stamp[16:], uint64(origin)^uint64(timestamp))
}

// Clear drops the references to the caller's headers.
func (h *Headers) Clear() {
	clear(h.list)
	h.list = h.list[:0]
}

// Original is a record that SendOnce has written to the partition in which it was found.
type Original struct {
	Stamp
	ID        []byte // aliases the batch
	Offset    int64
	Timestamp int64
}

// EachOriginal calls do for the originals in a batch of the partition origin. It decodes the batch with records.
func EachOriginal(records *batch.Records, b batch.Batch, origin Origin, do func(Original)) error {
	if b.IsTransactional() || b.IsControl() { // SendOnce writes neither, so no aborted record counts.
		return nil
	}
	records.Reset(b)
	for records.Next() {
		r := records.Record()
		var id, stamp []byte
		for key, value := range r.Headers.All() {
			switch string(key) {
			case IDHeader:
				id = value
			case StampHeader:
				stamp = value
			}
		}
		if len(id) == 0 || len(id) > IDBytesMax || len(stamp) != stampSize {
			continue
		}
		created := b.BaseTimestamp() + r.TimestampDelta // LogAppendTime does not change it.
		if binary.BigEndian.Uint64(stamp[16:]) != uint64(origin)^uint64(created) {
			continue
		}
		s := Stamp{Run: binary.BigEndian.Uint64(stamp), Lived: int64(binary.BigEndian.Uint64(stamp[8:]))}
		if s.Lived < 0 { // No store writes that, and an age could overflow.
			continue
		}
		do(Original{Stamp: s, ID: id, Offset: r.Offset, Timestamp: r.Timestamp})
	}
	return records.Err()
}
