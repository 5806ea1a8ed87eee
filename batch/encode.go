package batch

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
)

// encoder appends records to a buffer, for Builder and for Draft. A record is measured first, and then written by position:
//
//	length | attributes | timestamp delta | offset delta | key | value | header count | headers
//
// The length counts the bytes after it. A record counts only once it is complete, because its key or value may be mapped
// bytes that fault, and the encoder may be used again afterwards.
type encoder struct {
	b             []byte
	count         int
	baseTimestamp int64
	maxTimestamp  int64
	err           error // of the first record that is not valid

	// If summed is not 0, crc is the checksum of the batch up to that position of b.
	summed int
	crc    uint32
}

// fusedMin is the size from which a value is checksummed while it is copied. For shorter ones the
// additional calls cost more than the second pass.
const fusedMin = 96

// addAny appends any record with the next offset. The caller has set e.baseTimestamp.
func (e *encoder) addAny(timestamp int64, key, value []byte, headers []RecordHeader) {
	delta := zigzag(timestamp - e.baseTimestamp)
	size := recordSize(delta, e.count, len(key), len(value))
	if len(headers) > 0 {
		size += headersSize(headers)
	}
	if overflows(timestamp, e.baseTimestamp) {
		e.fail(fmt.Errorf("record %d has the timestamp %d, which is too far from %d for one batch: %w", e.count, timestamp, e.baseTimestamp, ErrInvalidTimestamp))
	}
	if size > math.MaxInt32 || e.count == math.MaxInt32 {
		e.fail(fmt.Errorf("record %d of %d bytes: %w", e.count, size, ErrTooLarge))
		return
	}
	total := fieldSize(size)
	if total > cap(e.b)-len(e.b) {
		e.b = slices.Grow(e.b, total)
	}
	b := e.b[:len(e.b)+total]
	pos := putNumber(b, len(e.b), zigzagLength(size))
	b[pos] = 0 // attributes
	pos = putNumber(b, pos+1, delta)
	pos = putNumber(b, pos, zigzagLength(e.count))
	pos = putNumber(b, pos, nullableLength(key))
	if len(key) > 0 {
		copy(b[pos:][:len(key)], key)
		pos += len(key)
	}
	pos = putNumber(b, pos, nullableLength(value))
	if len(headers) == 0 {
		b[len(b)-1] = 0
	} else {
		putHeaders(b[pos+len(value):], headers)
	}
	if e.sums(value) {
		e.copyAndSum(pos, value)
	} else {
		copy(b[pos:][:len(value)], value)
	}
	e.complete(len(b), timestamp)
}

// overflows reports whether the difference between a timestamp and the base of its batch needs more than 64 bits.
func overflows(timestamp, base int64) bool { return (timestamp < base) != (timestamp-base < 0) }

// complete counts the record that ends at a position.
func (e *encoder) complete(end int, timestamp int64) {
	e.b = e.b[:end]
	e.count++
	e.maxTimestamp = max(e.maxTimestamp, timestamp)
}

// fail keeps the first error.
func (e *encoder) fail(err error) {
	if e.err == nil {
		e.err = err
	}
}

// sums reports whether a value must be written with copyAndSum.
func (e *encoder) sums(value []byte) bool { return e.summed != 0 && len(value) >= fusedMin }

// copyAndSum writes a value at e.b[pos:], and continues the checksum up to its end.
func (e *encoder) copyAndSum(pos int, value []byte) {
	end := pos + len(value)
	crc := crc32c.Update(e.crc, e.b[e.summed:pos])
	e.crc = crc32c.Copy(crc, e.b[pos:end], value)
	e.summed = end
}

// recordSize returns the size of a record after its length, if it has no headers.
func recordSize(timestampDelta uint64, index, keySize, valueSize int) int {
	size := 2 + keySize + valueSize // with the attributes and the header count
	size += numberSize(timestampDelta) + numberSize(zigzagLength(index))
	return size + numberSize(zigzagLength(keySize)) + numberSize(zigzagLength(valueSize))
}

// fieldSize returns the size of a record, key or value of n bytes with its length.
func fieldSize(n int) int { return numberSize(zigzagLength(n)) + n }

// headersSize returns how many bytes headers add to recordSize.
func headersSize(headers []RecordHeader) int {
	size := numberSize(zigzagLength(len(headers))) - 1
	for i := range headers {
		h := &headers[i]
		size += fieldSize(len(h.Key)) + fieldSize(len(h.Value))
	}
	return size
}

// nullableLength returns the zig-zag form of the length that precedes a key or value, which is −1 for null.
func nullableLength(b []byte) uint64 {
	if b == nil {
		return 1
	}
	return zigzagLength(len(b))
}

// putHeaders writes the count of the headers and the headers at the start of b.
func putHeaders(b []byte, headers []RecordHeader) {
	pos := putNumber(b, 0, zigzagLength(len(headers)))
	for i := range headers {
		h := &headers[i]
		pos = putNumber(b, pos, zigzagLength(len(h.Key)))
		pos += copy(b[pos:], h.Key)
		pos = putNumber(b, pos, nullableLength(h.Value))
		pos += copy(b[pos:], h.Value)
	}
}

// putHeader writes the header of b, whose records are already in place. It computes size
// and checksum and ignores those of h.
func putHeader(b Batch, h *Header) {
	putFields((*[HeaderSize]byte)(b), h, len(b))
	binary.BigEndian.PutUint32(b[posCRC:], CRC(b))
}

// putFields writes the header of a batch of size bytes, except for the checksum.
func putFields(b *[HeaderSize]byte, h *Header, size int) {
	binary.BigEndian.PutUint64(b[posBaseOffset:], uint64(h.BaseOffset))
	binary.BigEndian.PutUint32(b[posLength:], uint32(size-OverheadSize))
	binary.BigEndian.PutUint32(b[posLeaderEpoch:], uint32(h.LeaderEpoch))
	b[posMagic] = Magic
	binary.BigEndian.PutUint16(b[posAttributes:], uint16(h.Attributes))
	binary.BigEndian.PutUint32(b[posLastOffsetDelta:], uint32(h.LastOffsetDelta))
	binary.BigEndian.PutUint64(b[posBaseTimestamp:], uint64(h.BaseTimestamp))
	binary.BigEndian.PutUint64(b[posMaxTimestamp:], uint64(h.MaxTimestamp))
	binary.BigEndian.PutUint64(b[posProducerID:], uint64(h.Producer.ID))
	binary.BigEndian.PutUint16(b[posProducerEpoch:], uint16(h.Producer.Epoch))
	binary.BigEndian.PutUint32(b[posBaseSequence:], uint32(h.BaseSequence))
	binary.BigEndian.PutUint32(b[posRecordCount:], uint32(h.RecordCount))
}
