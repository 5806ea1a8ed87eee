package batch

// Zig-zag varints. Like Kafka's, the decoders accept an encoding that is longer than
// necessary, and drop bits that do not fit in the last byte. They refuse only an encoding
// that continues after 5 bytes (10 for 64 bits) or past the end of b. The returned
// position is −1 then.

const (
	varintMax  = 5  // bytes of a varint
	varlongMax = 10 // bytes of a varlong
)

// short decodes the one-byte number at b[pos:]. Nearly all fields are one byte long.
// Unlike varint, short is small enough to be inlined.
func short(b []byte, pos int) (v int32, ok bool) {
	if uint(pos) < uint(len(b)) && b[pos] < 0x80 {
		return unzig(b[pos]), true
	}
	return 0, false
}

// unzig returns the number that is encoded as one byte.
func unzig(c byte) int32 { return int32(c>>1) ^ -int32(c&1) }

// double decodes the two-byte number at b[pos:], after short has failed there. Two bytes hold
// lengths from 64 to 8191. It is inlined too.
func double(b []byte, pos int) (v int32, ok bool) {
	if uint(pos+1) < uint(len(b)) && b[pos+1] < 0x80 {
		u := int32(b[pos]&0x7f) | int32(b[pos+1])<<7
		return u>>1 ^ -(u & 1), true
	}
	return 0, false
}

// varint decodes the 32-bit number at b[pos:].
func varint(b []byte, pos int) (v int32, next int) {
	if v, ok := short(b, pos); ok {
		return v, pos + 1
	}
	if v, ok := double(b, pos); ok {
		return v, pos + 2
	}
	var u uint32
	for i := range varintMax {
		if pos+i >= len(b) {
			break
		}
		c := b[pos+i]
		u |= uint32(c&0x7f) << (7 * i)
		if c < 0x80 {
			return int32(u>>1) ^ -int32(u&1), pos + i + 1
		}
	}
	return 0, -1
}

// varlong decodes the 64-bit number at b[pos:].
func varlong(b []byte, pos int) (int64, int) {
	var u uint64
	for i := range varlongMax {
		if pos+i >= len(b) {
			break
		}
		c := b[pos+i]
		u |= uint64(c&0x7f) << (7 * i)
		if c < 0x80 {
			return int64(u>>1) ^ -int64(u&1), pos + i + 1
		}
	}
	return 0, -1
}

// putVarlong writes v at b[pos:], and returns the position after it. For numbers of 32 bits the
// bytes are the same as those of a varint.
func putVarlong(b []byte, pos int, v int64) int {
	u := uint64(v<<1 ^ v>>63)
	for ; u >= 0x80; u >>= 7 {
		b[pos] = byte(u) | 0x80
		pos++
	}
	b[pos] = byte(u)
	return pos + 1
}

// varlongSize returns the number of bytes that putVarlong writes.
func varlongSize(v int64) int {
	n := 1
	for u := uint64(v<<1 ^ v>>63); u >= 0x80; u >>= 7 {
		n++
	}
	return n
}
