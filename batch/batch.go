package batch

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/oncelog/oncelog/internal/basics/crc32c"
)

// lengthMinV2 is the smallest batchLength of magic 2: a header without records.
const lengthMinV2 = HeaderSize - OverheadSize

// Frame returns the size in bytes of the batch that begins with head. It needs only the
// first MagicEnd bytes, so a scanner can call it before it has read the batch.
//
// Frame returns ErrShort if head has fewer than MagicEnd bytes, and a *FormatError that wraps ErrCorrupt if head is
// not the start of a batch. For magic 0 and 1 it returns a *MagicError together with the size, so that a scanner can
// skip the message.
func Frame(head []byte) (size int64, err error) {
	if len(head) < MagicEnd {
		return 0, ErrShort
	}
	length := int32(binary.BigEndian.Uint32(head[posLength:]))
	magic := int8(head[posMagic])
	if magic == Magic && length >= lengthMinV2 {
		return OverheadSize + int64(length), nil
	}
	return frameRefused(length, magic)
}

func frameRefused(length int32, magic int8) (int64, error) {
	switch {
	case length < lengthMin:
		return 0, corrupt(posLength, "batch length %d, the smallest of any format is %d", length, lengthMin)
	case magic < 0 || magic > Magic:
		return 0, corrupt(posMagic, "magic %d", magic)
	case magic < Magic:
		return OverheadSize + int64(length), &MagicError{Magic: magic}
	}
	return 0, corrupt(posLength, "batch length %d, a header alone makes %d", length, lengthMinV2)
}

// Parse returns the first batch of b, which aliases b. It checks the framing only; Check
// and Rules.Validate check the rest.
//
// Parse returns ErrShort if b ends before the batch does, and otherwise the errors of Frame.
func Parse(b []byte) (Batch, error) {
	size, err := Frame(b)
	if err != nil {
		return nil, err
	}
	if size > int64(len(b)) {
		return nil, ErrShort
	}
	return Batch(b[:size:size]), nil
}

// CRC returns the CRC-32C of b from the attributes to the end. b must have at least
// HeaderSize bytes.
func CRC(b Batch) uint32 { return crc32c.Sum(b[posAttributes:]) }

// CheckCRC computes the checksum of b, which must come from Parse, and compares it with the checksum in the header.
// If they differ, it returns a *FormatError that wraps ErrCorrupt.
func (b Batch) CheckCRC() error {
	if got, want := CRC(b), b.CRC(); got != want {
		return corrupt(posCRC, "CRC is %08x, header says %08x", got, want)
	}
	return nil
}

// Check verifies what holds for every stored batch, even one that an older or less strict
// leader accepted: b is exactly one batch, its checksum is right, and base offset, last
// offset and record count are in range. It does not read the records. b may be any bytes.
//
// Check returns the errors of Parse, or a *FormatError that wraps ErrCorrupt.
func (b Batch) Check() error {
	size, err := Frame(b)
	if err != nil {
		return err
	}
	switch {
	case size > int64(len(b)):
		return ErrShort
	case size < int64(len(b)):
		return corrupt(int(size), "%d bytes behind the batch", int64(len(b))-size)
	}
	if err := b.CheckCRC(); err != nil {
		return err
	}
	base, delta := b.BaseOffset(), b.LastOffsetDelta()
	switch {
	case base < 0:
		return corrupt(posBaseOffset, "base offset %d", base)
	case delta < 0:
		return corrupt(posLastOffsetDelta, "last offset delta %d", delta)
	case base > math.MaxInt64-1-int64(delta):
		return corrupt(posBaseOffset, "base offset %d leaves no room for last offset delta %d", base, delta)
	case b.RecordCount() < 0:
		return corrupt(posRecordCount, "record count %d", b.RecordCount())
	}
	return nil
}

// SetMaxTimestamp sets the maximum timestamp and the timestamp type in place and
// recomputes the checksum. A leader does this for a topic with LogAppendTime, and when a
// producer's maximum was wrong. It leaves b unchanged if both values are already set.
// Check b first: a new checksum hides earlier damage.
func (b Batch) SetMaxTimestamp(t TimestampType, max int64) {
	if b.Timestamps() == t && b.MaxTimestamp() == max {
		return
	}
	low := b[posAttributes+1] &^ attrAppendTime
	if t == LogAppendTime {
		low |= attrAppendTime
	}
	b[posAttributes+1] = low
	binary.BigEndian.PutUint64(b[posMaxTimestamp:], uint64(max))
	binary.BigEndian.PutUint32(b[posCRC:], CRC(b))
}

// String returns a summary of the header for logs and test failures.
func (b Batch) String() string {
	if len(b) < HeaderSize {
		return fmt.Sprintf("batch of %d bytes", len(b))
	}
	return fmt.Sprintf("batch of %d bytes at offset %d, last offset delta %d, %d records, codec %v, attributes %#x",
		len(b), b.BaseOffset(), b.LastOffsetDelta(), b.RecordCount(), b.Codec(), b.Attributes())
}
