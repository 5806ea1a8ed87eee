package batch

import (
	"encoding/binary"
	"fmt"
	"math"
)

// BuilderOptions are the header fields that a Builder does not compute. For a batch without a producer, start from
// Plain.
//
// The zero value means producer 0 with epoch 0 and sequence 0. A log accepts the first batch that is built with the
// zero value, and every later one looks like a retry of it. The log reports such a batch as a duplicate if it has the
// same records, and refuses it otherwise.
type BuilderOptions struct {
	BaseOffset    int64
	Producer      Producer
	BaseSequence  int32
	LeaderEpoch   int32
	Transactional bool
	Control       bool
	Timestamps    TimestampType
	Codec         Codec
	Level         int // the compression level, as in Compress; 0 selects Kafka's default
}

// Plain holds the options for a batch whose producer is neither idempotent nor transactional.
var Plain = BuilderOptions{Producer: NoProducer, BaseSequence: None, LeaderEpoch: None}

// Builder builds batches, one at a time, directly in the caller's buffer:
//
//	builder.Reset(dst, batch.Plain)
//	builder.Add(now, key, value)
//	dst, err = builder.Finish()
//
// Add copies keys and values. The zero value is ready for Reset. A reused Builder
// allocates nothing if dst has enough capacity.
type Builder struct {
	options BuilderOptions
	// records appends to dst, after the space for the header. If Finish will compress the records, it appends to
	// unpacked instead.
	records  encoder
	start    int    // Len is the length of records.b minus start
	dst      []byte // with the space for the header; only for a batch that Finish will compress
	unpacked buffer
	lease    lease // of unpacked
	packed   int   // size of the records of the last batch that was compressed
	begun    bool  // Reset was called since the last Finish
}

// Reset begins a batch that Finish appends to dst. It discards an unfinished batch.
func (w *Builder) Reset(dst []byte, o BuilderOptions) {
	w.options = o
	w.begun = true
	w.start = len(dst)
	e := &w.records
	e.b = extend(dst, HeaderSize)
	e.count = 0
	e.baseTimestamp, e.maxTimestamp = None, None
	e.err = nil
	if o.Timestamps > LogAppendTime {
		e.err = fmt.Errorf("unknown timestamp type %d, want CreateTime or LogAppendTime: %w", o.Timestamps, ErrInvalidTimestamp)
	}
	if o.Codec != CodecNone {
		if !w.lease.renew() || w.unpacked.ByteBuffer == nil {
			w.unpacked = building.get(w.packed)
		}
		w.dst = e.b
		e.b = w.unpacked.B[:0]
		w.start = -HeaderSize
	}
}

// extend returns b with n more bytes, whose content is undefined.
func extend(b []byte, n int) []byte {
	if n > cap(b)-len(b) {
		return append(b, make([]byte, n)...)
	}
	return b[:len(b)+n]
}

// Add appends a record with the next offset. The timestamp is in ms; None means no
// timestamp. A nil key or value is null. Finish returns the error of a record that is not
// valid.
func (w *Builder) Add(timestamp int64, key, value []byte, headers ...RecordHeader) {
	w.records.add(timestamp, key, value, headers)
}

// Count returns the number of records added.
func (w *Builder) Count() int { return w.records.count }

// Len returns the uncompressed size of the batch so far, in bytes. After Finish it is 0.
func (w *Builder) Len() int { return len(w.records.b) - w.start }

// Finish compresses and completes the batch. It returns dst with the batch appended, and
// the Builder drops its reference to dst. On error it returns dst with its old length.
// The batch is valid until the caller uses dst again, for example in the next Reset.
//
// Finish returns ErrInvalidRecord if Reset was not called or no record was added. It returns ErrInvalidTimestamp for
// an unknown timestamp type, or if the difference between two timestamps overflows. The other errors are ErrTooLarge
// and ErrUnsupportedCodec.
func (w *Builder) Finish() ([]byte, error) {
	e := &w.records
	if !w.begun {
		e.b = nil
		return nil, fmt.Errorf("each batch of a Builder must begin with Reset: %w", ErrInvalidRecord)
	}
	w.begun = false
	var err error
	if e.err != nil || e.count == 0 || w.options.Codec != CodecNone || len(e.b) > math.MaxInt32 {
		err = w.pack()
	}
	dst, start := e.b, w.start
	e.b, w.start = nil, 0
	if err != nil {
		return dst[:start], err
	}
	var h Header
	w.options.header(&h, e.count, e.baseTimestamp, e.maxTimestamp)
	b := Batch(dst[start:])
	putFields((*[HeaderSize]byte)(b), &h, len(b))
	binary.BigEndian.PutUint32(b[posCRC:posAttributes], CRC(b))
	return dst, nil
}

// pack compresses the records if they have a codec, and returns the error of Finish. Afterwards w.records.b is dst with
// the batch at w.start.
func (w *Builder) pack() error {
	e := &w.records
	err := e.err
	if err == nil && e.count == 0 {
		err = fmt.Errorf("batch without a record: %w", ErrInvalidRecord)
	}
	if o := &w.options; o.Codec != CodecNone {
		records, unpacked := e.b, w.unpacked
		e.b = w.dst
		w.start = len(w.dst) - HeaderSize
		w.dst = nil
		w.unpacked = buffer{}
		if !w.lease.end() {
			return fmt.Errorf("a Builder was copied between Reset and Finish: %w", ErrInvalidRecord)
		}
		if err == nil {
			e.b, err = Compress(e.b, records, o.Codec, o.Level)
		}
		w.packed = len(records)
		unpacked.B = records // The encoder may have replaced the memory with a larger one.
		unpacked.release()
	}
	if size := w.Len(); err == nil && size-OverheadSize > math.MaxInt32 {
		err = fmt.Errorf("batch of %d bytes: %w", size, ErrTooLarge)
	}
	return err
}

// header sets all of h but size and checksum.
func (o *BuilderOptions) header(h *Header, count int, baseTimestamp, maxTimestamp int64) {
	h.BaseOffset, h.LeaderEpoch, h.Attributes = o.BaseOffset, o.LeaderEpoch, o.attributes()
	h.LastOffsetDelta, h.RecordCount = int32(count-1), int32(count)
	h.BaseTimestamp, h.MaxTimestamp = baseTimestamp, maxTimestamp
	h.Producer, h.BaseSequence = o.Producer, o.BaseSequence
}

func (o *BuilderOptions) attributes() int16 {
	a := int16(o.Codec)
	if o.Timestamps == LogAppendTime {
		a |= attrAppendTime
	}
	if o.Transactional {
		a |= attrTransactional
	}
	if o.Control {
		a |= attrControl
	}
	return a
}
