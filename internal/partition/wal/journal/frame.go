package journal

import "encoding/binary"

// Kind is the kind of a frame.
type Kind uint8

const (
	// KindBytes is followed by bytes of a segment.
	KindBytes Kind = 1 + iota
	// KindReference refers to a batch that was synced in its segment before. It has position,
	// length and CRC, and no bytes.
	KindReference
	// KindTruncation removes what earlier frames of the partition hold at or above its offset.
	KindTruncation
	// KindLost, in a rescue file only, records that frames of the partition are lost.
	KindLost
)

func (k Kind) String() string {
	switch k {
	case KindBytes:
		return "bytes"
	case KindReference:
		return "reference"
	case KindTruncation:
		return "truncation"
	case KindLost:
		return "lost"
	}
	return "unknown"
}

// Frame is one entry of a run.
type Frame struct {
	Topic     [16]byte
	Partition int32
	Kind      Kind
	Segment   int64  // base offset of the segment
	Pos       int64  // byte position in the segment; of a truncation: where the segment then ends
	Length    int64  // bytes in the segment; 0 for a truncation
	First     int64  // offset of the first record; of a truncation: the offset
	Next      int64  // offset after the last record; of a truncation: the offset
	CRC       uint32 // of a reference, as given to PublishLarge

	at int64 // where the frame's bytes begin in the file that it was read from
}

// Key identifies a partition.
type Key struct {
	Topic     [16]byte
	Partition int32
}

func (f *Frame) Key() Key { return Key{f.Topic, f.Partition} }

// dataBytes returns how many bytes of data the frame has in its run.
func (f *Frame) dataBytes() int64 {
	if f.Kind == KindBytes {
		return f.Length
	}
	return 0
}

// shorten removes what the frame has at or above an offset, which is at byte pos of the
// segment. It reports false, and changes nothing, if that position is not inside the frame.
func (f *Frame) shorten(offset, segment, pos int64) bool {
	if f.Kind != KindBytes || segment != f.Segment || pos <= f.Pos || pos >= f.Pos+f.Length {
		return false
	}
	f.Length, f.Next = pos-f.Pos, offset
	return true
}

const frameHeaderBytes = 72

// put encodes the frame's header into b.
func (f *Frame) put(b []byte) {
	_ = b[frameHeaderBytes-1]
	copy(b, f.Topic[:])
	binary.LittleEndian.PutUint32(b[16:], uint32(f.Partition))
	binary.LittleEndian.PutUint32(b[20:], uint32(f.Kind))
	binary.LittleEndian.PutUint64(b[24:], uint64(f.Segment))
	binary.LittleEndian.PutUint64(b[32:], uint64(f.Pos))
	binary.LittleEndian.PutUint64(b[40:], uint64(f.Length))
	binary.LittleEndian.PutUint64(b[48:], uint64(f.First))
	binary.LittleEndian.PutUint64(b[56:], uint64(f.Next))
	binary.LittleEndian.PutUint64(b[64:], uint64(f.CRC))
}

// parseFrame decodes the header of a frame, and reports whether its fields are possible.
func parseFrame(b []byte) (Frame, bool) {
	_ = b[frameHeaderBytes-1]
	f := Frame{
		Topic:     [16]byte(b[:16]),
		Partition: int32(binary.LittleEndian.Uint32(b[16:])),
		Kind:      Kind(b[20]),
		Segment:   int64(binary.LittleEndian.Uint64(b[24:])),
		Pos:       int64(binary.LittleEndian.Uint64(b[32:])),
		Length:    int64(binary.LittleEndian.Uint64(b[40:])),
		First:     int64(binary.LittleEndian.Uint64(b[48:])),
		Next:      int64(binary.LittleEndian.Uint64(b[56:])),
		CRC:       binary.LittleEndian.Uint32(b[64:]),
	}
	return f, f.valid()
}

// valid reports whether the fields are possible. It is checked before a frame is queued and
// after it is read.
func (f *Frame) valid() bool {
	if f.Partition < 0 || f.Segment < 0 || f.Pos < 0 || f.First < f.Segment || f.Length < 0 || f.Pos+f.Length < f.Pos {
		return false
	}
	switch f.Kind {
	case KindBytes, KindReference:
		return f.Length > 0 && f.Next > f.First
	case KindTruncation, KindLost:
		return f.Length == 0 && f.Next == f.First
	}
	return false
}
