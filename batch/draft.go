package batch

import (
	"encoding/binary"
	"math"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
)

// Draft is a batch that is not encoded yet. It stands for the bytes that a Builder makes of its
// options and records. A log encodes it where the batch is stored, which spares a copy, a checksum
// and the check of the structure.
//
// Start from Plain, as in Draft{BuilderOptions: Plain}, unless the batch has a producer.
type Draft struct {
	BuilderOptions // start from Plain, or set the producer
	Records        []DraftRecord
}

// DraftRecord has the arguments of Builder.Add.
type DraftRecord struct {
	// Timestamp is in ms since 1970, such as time.Now().UnixMilli(), or None. The value 0 means 1970, and
	// not now. AppendDraft refuses a draft without a later timestamp if retention would delete it for that.
	Timestamp  int64
	Key, Value []byte // nil is null
	Headers    []RecordHeader
}

// size returns the size of the record without its length.
func (r *DraftRecord) size(baseTimestamp int64, index int) int {
	return bodySize(r.Timestamp-baseTimestamp, index) + fieldSize(r.Key) + fieldSize(r.Value) + headersSize(r.Headers)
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

// Measure reports whether d is uncompressed and follows the rules. If so it sets h, except for the
// checksum, and Encode can write the batch. Otherwise Build and Validate decide, and return what
// is wrong.
func (r *Rules) Measure(d *Draft, h *Header) bool {
	if d.Codec != CodecNone || d.Timestamps > LogAppendTime || d.BaseOffset != 0 || len(d.Records) == 0 {
		return false
	}
	low, high := r.window()
	base, greatest, total := d.Records[0].Timestamp, int64(None), int64(HeaderSize)
	for i := range d.Records {
		record := &d.Records[i]
		at := record.Timestamp
		if at < low || at > high || base < 0 {
			if at < None || r.refusesTime(at, base, at-base) {
				return false
			}
		}
		if r.refusesKey(record.Key == nil) {
			return false
		}
		size := briefSize(at-base, i, len(record.Key), len(record.Value), len(record.Headers))
		if size == 0 {
			size = record.size(base, i)
			size += varlongSize(int64(size))
		}
		greatest, total = max(greatest, at), total+int64(size)
	}
	if total > int64(min(r.sizeMax(), math.MaxInt32)) {
		return false
	}
	h.Size = int(total)
	d.header(h, len(d.Records), base, greatest)
	return r.checkHeader(h) == nil
}

// fusedMin is the size from which a value is checksummed while it is copied. For shorter ones the
// additional calls cost more than the second pass.
const fusedMin = 96

// Encode writes the batch into the first h.Size bytes of dst, and sets h.CRC. h is from
// Rules.Measure, and d must not have changed since. The caller may have changed base offset, leader
// epoch, maximum timestamp and timestamp type in h.
func (d *Draft) Encode(dst []byte, h *Header) {
	dst = dst[:h.Size]
	putFields((*[HeaderSize]byte)(dst), h, h.Size)
	crc, summed, pos := uint32(0), posAttributes, HeaderSize
	for i := range d.Records {
		r := &d.Records[i]
		delta := r.Timestamp - h.BaseTimestamp
		brief := briefSize(delta, i, len(r.Key), len(r.Value), len(r.Headers))
		if brief != 0 {
			pos += putBrief(dst[pos:pos+brief], delta, i, r.Key, lengthOf(r.Value))
		} else {
			pos = putStart(dst, pos, r.size(h.BaseTimestamp, i), delta, i, r.Key, r.Value)
		}
		if len(r.Value) < fusedMin {
			copy(dst[pos:], r.Value)
		} else {
			crc = crc32c.Copy(crc32c.Update(crc, dst[summed:pos]), dst[pos:], r.Value)
			summed = pos + len(r.Value)
		}
		if pos += len(r.Value); brief != 0 {
			pos++
		} else {
			pos = putHeaders(dst, pos, r.Headers)
		}
	}
	h.CRC = crc32c.Update(crc, dst[summed:])
	binary.BigEndian.PutUint32(dst[posCRC:], h.CRC)
}
