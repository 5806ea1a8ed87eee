package batch

import "encoding/binary"

// The encoder of Builder and Draft. A record is measured first, and then written by position:
//
//	length | attributes | timestamp delta | offset delta | key | value | header count | headers
//
// The length counts the bytes after it. The value is copied by the caller, between putStart and
// putHeaders.

// bodySize returns the size of the attributes and the two deltas of a record.
func bodySize(timestampDelta int64, index int) int {
	return 1 + varlongSize(timestampDelta) + varlongSize(int64(index))
}

// fieldSize returns the size of a key or value with its length.
func fieldSize(b []byte) int {
	if len(b) < 0x40 {
		return 1 + len(b)
	}
	return varlongSize(int64(len(b))) + len(b)
}

// headersSize returns the number of bytes that putHeaders writes.
func headersSize(headers []RecordHeader) int {
	if len(headers) == 0 {
		return 1
	}
	return someHeadersSize(headers)
}

func someHeadersSize(headers []RecordHeader) int {
	size := varlongSize(int64(len(headers)))
	for i := range headers {
		h := &headers[i]
		size += varlongSize(int64(len(h.Key))) + len(h.Key) + fieldSize(h.Value)
	}
	return size
}

// lengthOf returns the length that precedes a key or value: −1 for null.
func lengthOf(b []byte) int64 {
	if b == nil {
		return -1
	}
	return int64(len(b))
}

// putStart writes a record at b[pos:] up to the bytes of its value, and returns their position.
func putStart(b []byte, pos, size int, timestampDelta int64, index int, key, value []byte) int {
	length := lengthOf(value)
	pos = putVarlong(b, pos, int64(size))
	b[pos] = 0 // attributes
	pos = putVarlong(b, pos+1, timestampDelta)
	pos = putVarlong(b, pos, int64(index))
	pos = putVarlong(b, pos, lengthOf(key))
	if len(key) > 0 {
		pos += copy(b[pos:], key)
	}
	return putVarlong(b, pos, length)
}

// putHeaders writes the end of a record at b[pos:], and returns the position after it.
func putHeaders(b []byte, pos int, headers []RecordHeader) int {
	pos = putVarlong(b, pos, int64(len(headers)))
	for i := range headers {
		h := &headers[i]
		pos = putVarlong(b, pos, int64(len(h.Key)))
		pos += copy(b[pos:], h.Key)
		pos = putVarlong(b, pos, lengthOf(h.Value))
		pos += copy(b[pos:], h.Value)
	}
	return pos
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

// A brief record has no headers, a timestamp delta and a key length of one byte, and other numbers of
// one or two. Most records are brief, and they are encoded without a loop.

// briefSize returns the size of a record with its length, or 0 if it is not brief.
func briefSize(timestampDelta int64, index, keySize, valueSize, headers int) int {
	if uint64(timestampDelta)|uint64(index>>7|keySize|valueSize>>6) >= 0x40 || headers != 0 {
		return 0
	}
	size := 6 + keySize + valueSize
	if index >= 0x40 {
		size++
	}
	if valueSize >= 0x40 {
		size++
	}
	if size >= 0x40 {
		size++
	}
	return size + 1
}

// putBrief writes a brief record, which fills b, except for the bytes of its value. It returns their
// position.
func putBrief(b []byte, timestampDelta int64, index int, key []byte, valueLength int64) int {
	pos := 1
	if len(b) <= 0x40 {
		b[0] = byte(len(b)-1) << 1
	} else {
		binary.LittleEndian.PutUint16(b, twoBytes(len(b)-2))
		pos = 2
	}
	keyLength := uint32(len(key)) << 1
	if key == nil {
		keyLength = 1
	}
	if start := uint32(timestampDelta) << 9; index < 0x40 { // after the attributes, which are 0
		binary.LittleEndian.PutUint32(b[pos:], start|uint32(index)<<17|keyLength<<24)
		pos += 4
	} else {
		binary.LittleEndian.PutUint32(b[pos:], start|uint32(twoBytes(index))<<16)
		b[pos+4] = byte(keyLength)
		pos += 5
	}
	if len(key) > 0 {
		pos += copy(b[pos:], key)
	}
	b[len(b)-1] = 0 // headers
	if valueLength < 0x40 {
		b[pos] = byte(valueLength<<1 ^ valueLength>>63)
		return pos + 1
	}
	binary.LittleEndian.PutUint16(b[pos:], twoBytes(int(valueLength)))
	return pos + 2
}

// twoBytes returns the varint of a number from 64 to 8191, as a little-endian word.
func twoBytes(n int) uint16 { return uint16(n<<1&0x7f | 0x80 | n>>6<<8) }
