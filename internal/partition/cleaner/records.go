package cleaner

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
)

// record has the parts of a record that the cleaner decides on. Positions are in the decompressed
// records of its batch.
type record struct {
	digest           digest
	timestampDelta   int64
	start, end       int32
	timeStart        int32 // the attributes are the byte before it
	timeEnd          int32
	keyStart, keyEnd int32 // keyStart is -1 without a key
	offsetDelta      int32
	tombstone        bool
}

// recordReader reads the records of a batch, some at a time. Unlike batch.Records it gives their
// positions, so that they can be copied without encoding them, and passes over their headers.
type recordReader struct {
	body     []byte // the records, decompressed
	pos      int
	left     int32 // records that were not read yet
	due      int64 // the lowest offset delta that may follow
	deltaMax int64
	chunk    [64]record
	unpacked scratch
}

// reset begins with a batch whose checksum is right.
func (r *recordReader) reset(b batch.Batch) (err error) {
	body := b[batch.HeaderSize:]
	if c := b.Codec(); c != batch.CodecNone && len(body) > 0 {
		if body, err = r.decompress(body, c); err != nil {
			return err
		}
	}
	r.resetTo(body, b.RecordCount(), b.LastOffsetDelta())
	return nil
}

// resetTo begins with n records that are not compressed.
func (r *recordReader) resetTo(body []byte, n, lastOffsetDelta int32) {
	r.body, r.pos, r.left, r.due, r.deltaMax = body, 0, n, 0, int64(lastOffsetDelta)
}

func (r *recordReader) decompress(src []byte, c batch.Codec) (body []byte, err error) {
	for _, limit := range [...]int{scratchBytes, 4 * scratchBytes, batch.DefaultDecompressedMax} {
		var room []byte
		if room, err = r.unpacked.take(limit + codecSlack); err != nil {
			return nil, err
		}
		if body, err = batch.Decompress(room, src, c, limit); !errors.Is(err, batch.ErrDecompressedTooLarge) {
			break
		}
	}
	return body, err
}

// next returns the next records, which are valid until the next call, or none at the end.
func (r *recordReader) next() ([]record, error) {
	records := r.chunk[:min(int(r.left), len(r.chunk))]
	for i := range records {
		e := &records[i]
		if !e.parse(r.body, r.pos) || int64(e.offsetDelta) < r.due || int64(e.offsetDelta) > r.deltaMax {
			return nil, fmt.Errorf("%w: the record at byte %d of the batch is malformed, or its offset is out of order", batch.ErrInvalidRecord, r.pos)
		}
		r.pos, r.due = int(e.end), int64(e.offsetDelta)+1
	}
	if r.left -= int32(len(records)); r.left == 0 && r.pos != len(r.body) {
		return nil, fmt.Errorf("%w: bytes are left over behind the last record", batch.ErrInvalidRecord)
	}
	return records, nil
}

// parse reads the record at b[pos:], and reports whether it is well-formed up to its headers.
func (e *record) parse(b []byte, pos int) bool {
	e.start = int32(pos)
	n, pos := varint(b, pos)
	if n < 1 || n > int64(len(b)-pos) {
		return false
	}
	b = b[:pos+int(n)]
	e.end, e.timeStart = int32(len(b)), int32(pos+1)
	e.timestampDelta, pos = varint(b, pos+1)
	e.timeEnd = int32(pos)
	n, pos = varint(b, pos)
	if e.offsetDelta = int32(n); int64(e.offsetDelta) != n {
		return false
	}
	if n, pos = varint(b, pos); n > int64(len(b)-pos) {
		return false
	}
	if e.keyStart = -1; n >= 0 {
		e.keyStart, e.keyEnd = int32(pos), int32(pos)+int32(n)
		pos += int(n)
	}
	n, pos = varint(b, pos)
	e.tombstone = n < 0
	return max(n, 0) < int64(len(b)-pos) // the number of headers follows
}

// varint decodes the zig-zag number at b[pos:]. If there is none, next is len(b).
func varint(b []byte, pos int) (v int64, next int) {
	var u uint64
	for shift := uint(0); uint(pos) < uint(len(b)) && shift < 64; shift += 7 {
		c := b[pos]
		pos++
		if u |= uint64(c&0x7f) << (shift & 63); c < 0x80 {
			return int64(u>>1) ^ -int64(u&1), pos
		}
	}
	return 0, len(b)
}

// retimeGrowth is the most by which appendRetimed makes a record longer.
const retimeGrowth = binary.MaxVarintLen64

// appendRetimed appends the record with another timestamp delta.
func (e *record) appendRetimed(dst, body []byte, delta int64) []byte {
	var encoded [binary.MaxVarintLen64]byte
	n := binary.PutVarint(encoded[:], delta)
	dst = binary.AppendVarint(dst, int64(1+n)+int64(e.end-e.timeEnd))
	dst = append(append(dst, body[e.timeStart-1]), encoded[:n]...)
	return append(dst, body[e.timeEnd:e.end]...)
}
