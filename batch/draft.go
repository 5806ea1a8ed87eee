package batch

import (
	"encoding/binary"
	"math"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
)

// Draft is a batch that is not encoded yet. Encoding it gives the same bytes that a Builder produces from the same
// options and records. A log encodes a draft directly into the place where the batch is stored, which saves a copy, a
// checksum computation and the validation of the batch's structure.
//
// Start from Plain, as in Draft{BuilderOptions: Plain}, unless the batch has a producer.
type Draft struct {
	BuilderOptions // start from Plain, or set the producer
	Records        []DraftRecord
}

// DraftRecord has the arguments of Builder.Add.
type DraftRecord struct {
	// Timestamp is in ms since 1970, such as time.Now().UnixMilli(), or None. The value 0 means 1970, not the current
	// time. If no record of a draft has a later timestamp, and retention would therefore delete the records,
	// AppendDraft refuses the draft.
	Timestamp  int64
	Key, Value []byte // nil is null
	Headers    []RecordHeader
}

// Build appends the batch to dst. It returns the same as Builder.Finish.
func (d *Draft) Build(dst []byte) ([]byte, error) {
	var w Builder
	w.Reset(dst, d.BuilderOptions)
	for i := range d.Records {
		r := &d.Records[i]
		w.Add(r.Timestamp, r.Key, r.Value, r.Headers...)
	}
	return w.Finish()
}

// Measure reports whether d is uncompressed and follows the rules. If so, it fills in h except for the checksum, and
// Draft.Encode can write the batch. Otherwise call Draft.Build and then Validate, which return an error if the batch
// is invalid.
func (r *Rules) Measure(d *Draft, h *Header) bool {
	if d.Codec != CodecNone || d.Timestamps > LogAppendTime || d.BaseOffset != 0 || len(d.Records) == 0 {
		return false
	}
	low, high := r.window()
	base, greatest, total := d.Records[0].Timestamp, int64(None), int64(HeaderSize)
	for i := range d.Records {
		record := &d.Records[i]
		at := record.Timestamp
		if at < low || at > high || at|base < 0 {
			if overflows(at, base) || r.refusesTime(at, base, at-base) {
				return false
			}
		}
		if r.refusesKey(record.Key == nil) {
			return false
		}
		greatest = max(greatest, at)
		if len(record.Headers) == 0 && isBrief(at-base, i, len(record.Key), len(record.Value)) {
			_, size := briefSize(i, len(record.Key), len(record.Value))
			total += int64(size)
		} else {
			size := recordSize(zigzag(at-base), i, len(record.Key), len(record.Value)) + headersSize(record.Headers)
			total += int64(fieldSize(size))
		}
	}
	if total > int64(min(r.sizeMax(), math.MaxInt32)) {
		return false
	}
	h.Size = int(total)
	d.header(h, len(d.Records), base, greatest)
	return r.checkHeader(h) == nil
}

// Encode writes the batch into the first h.Size bytes of dst, and sets h.CRC. h must have been set by Rules.Measure,
// and d must not have changed since. The caller may have changed base offset, leader epoch, maximum timestamp and
// timestamp type in h.
func (d *Draft) Encode(dst []byte, h *Header) {
	dst = dst[:h.Size]
	putFields((*[HeaderSize]byte)(dst), h, h.Size)
	e := encoder{b: dst[:HeaderSize:h.Size], summed: posAttributes}
	for i := range d.Records {
		r := &d.Records[i]
		e.add(r.Timestamp, r.Key, r.Value, r.Headers)
	}
	if len(e.b) != h.Size {
		panic("batch: a Draft has changed between Rules.Measure and Encode")
	}
	h.CRC = crc32c.Update(e.crc, dst[e.summed:])
	binary.BigEndian.PutUint32(dst[posCRC:], h.CRC)
}
