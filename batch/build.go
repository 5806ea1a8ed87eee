package batch

import (
	"encoding/binary"
	"fmt"
	"math"
)

// BuilderOptions are the header fields that a Builder does not compute. The zero value
// means producer 0 with epoch 0 and sequence 0; start from Plain for a batch without a
// producer. A log takes the first batch with the zero value. It refuses later ones with other
// records, and reports those with the same records as duplicates.
type BuilderOptions struct {
	BaseOffset    int64
	Producer      Producer
	BaseSequence  int32
	LeaderEpoch   int32
	Transactional bool
	Control       bool
	Timestamps    TimestampType
	Codec         Codec
	Level         int // of compression, see Compress; 0: Kafka's default
}

// Plain are the options of a batch whose producer is neither idempotent nor
// transactional.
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
	dst     []byte
	start   int // of the batch in dst
	// records holds the encoded records of a batch that Finish will compress. Other
	// records go directly into dst, after the space for the header.
	records       buffer
	lease         lease // of records
	begun         bool  // Reset was called since the last Finish
	packed        int   // size of the records of the last batch that was compressed
	count         int
	baseTimestamp int64
	maxTimestamp  int64
	err           error
}

// Reset begins a batch that Finish appends to dst. It discards an unfinished batch.
func (w *Builder) Reset(dst []byte, o BuilderOptions) {
	w.options, w.start = o, len(dst)
	w.count, w.err, w.begun = 0, nil, true
	if o.Timestamps > LogAppendTime {
		w.err = fmt.Errorf("unknown timestamp type %d, want CreateTime or LogAppendTime: %w", o.Timestamps, ErrInvalidTimestamp)
	}
	w.baseTimestamp, w.maxTimestamp = None, None
	if o.Codec != CodecNone {
		if !w.lease.renew() || w.records.ByteBuffer == nil {
			w.records = building.get(w.packed)
		}
		w.records.B = w.records.B[:0]
	}
	w.dst = extend(dst, HeaderSize)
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
	if w.count == 0 {
		w.baseTimestamp = timestamp
	}
	to := &w.dst
	if w.options.Codec != CodecNone && w.begun {
		to = &w.records.B
	}
	pos, delta := len(*to), timestamp-w.baseTimestamp
	size := briefSize(delta, w.count, len(key), len(value), len(headers))
	if size == 0 || size > cap(*to)-pos || timestamp < None {
		w.add(to, &DraftRecord{timestamp, key, value, headers})
		return
	}
	b := (*to)[pos : pos+size]
	copy(b[putBrief(b, delta, w.count, key, lengthOf(value)):], value)
	// The record counts only now: mapped bytes may have faulted, and the Builder may be used again.
	*to = (*to)[:pos+size]
	w.count, w.maxTimestamp = w.count+1, max(w.maxTimestamp, timestamp)
}

// add is Add for any record.
func (w *Builder) add(to *[]byte, r *DraftRecord) {
	size := r.size(w.baseTimestamp, w.count)
	switch {
	case r.Timestamp < None && w.err == nil:
		w.err = fmt.Errorf("record %d with timestamp %d: %w", w.count, r.Timestamp, ErrInvalidTimestamp)
	case size > math.MaxInt32 || w.count == math.MaxInt32:
		if w.err == nil {
			w.err = fmt.Errorf("record %d of %d bytes: %w", w.count, size, ErrTooLarge)
		}
		return
	}
	pos := len(*to)
	b := extend(*to, varlongSize(int64(size))+size)
	pos = putStart(b, pos, size, r.Timestamp-w.baseTimestamp, w.count, r.Key, r.Value)
	putHeaders(b, pos+copy(b[pos:], r.Value), r.Headers)
	*to = b
	w.count, w.maxTimestamp = w.count+1, max(w.maxTimestamp, r.Timestamp)
}

// Count returns the number of records added.
func (w *Builder) Count() int { return w.count }

// Len returns the uncompressed size of the batch so far, in bytes. After Finish it is 0.
func (w *Builder) Len() int {
	if w.options.Codec != CodecNone && w.records.ByteBuffer != nil {
		return HeaderSize + len(w.records.B)
	}
	return len(w.dst) - w.start
}

// Finish compresses and completes the batch. It returns dst with the batch appended, and
// the Builder drops its reference to dst. On error it returns dst with its old length.
// The batch is valid until the caller uses dst again, for example in the next Reset.
//
// Errors: ErrInvalidRecord if Reset was not called or no record was added, ErrTooLarge,
// ErrInvalidTimestamp for a timestamp below −1 or an unknown type, ErrUnsupportedCodec.
func (w *Builder) Finish() ([]byte, error) {
	if !w.begun {
		w.dst = nil
		return nil, fmt.Errorf("each batch of a Builder must begin with Reset: %w", ErrInvalidRecord)
	}
	w.begun = false
	var err error
	if w.err != nil || w.count == 0 || w.options.Codec != CodecNone || len(w.dst) > math.MaxInt32 {
		err = w.pack()
	}
	dst, start := w.dst, w.start
	w.dst, w.start = nil, 0
	if err != nil {
		return dst[:start], err
	}
	var h Header
	w.options.header(&h, w.count, w.baseTimestamp, w.maxTimestamp)
	b := Batch(dst[start:])
	putFields((*[HeaderSize]byte)(b), &h, len(b))
	binary.BigEndian.PutUint32(b[posCRC:posAttributes], CRC(b))
	return dst, nil
}

// pack compresses the records into w.dst if they have a codec, and returns the error of Finish.
func (w *Builder) pack() error {
	err := w.err
	if err == nil && w.count == 0 {
		err = fmt.Errorf("batch without a record: %w", ErrInvalidRecord)
	}
	if o := &w.options; o.Codec != CodecNone && w.records.ByteBuffer != nil {
		if !w.lease.end() {
			w.records = buffer{}
			return fmt.Errorf("a Builder was copied between Reset and Finish: %w", ErrInvalidRecord)
		}
		if err == nil {
			w.dst, err = Compress(w.dst, w.records.B, o.Codec, o.Level)
		}
		w.packed = len(w.records.B)
		w.records.release()
		w.records = buffer{}
	}
	if size := len(w.dst) - w.start; err == nil && size-OverheadSize > math.MaxInt32 {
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
