package batch

// A varint is a number in zig-zag form, written in groups of 7 bits. Zig-zag form has the sign in its lowest bit, so a
// length is null if that bit is set, and otherwise is half of the number.
//
// Like Kafka's, the decoders accept an encoding that is longer than necessary, and drop bits that do not fit in the last
// byte. They refuse only an encoding that continues after 5 bytes (10 for 64 bits) or past the end of b. They then return
// 0 and a position beyond the end of b, where the next call fails too. So a caller need not check each number.

const (
	varintMax  = 5  // bytes of a varint
	varlongMax = 10 // bytes of a varlong
)

// zigzag returns the zig-zag form of v.
func zigzag(v int64) uint64 { return uint64(v<<1 ^ v>>63) }

// zigzagLength is zigzag for a number that is not negative.
func zigzagLength(n int) uint64 { return 2 * uint64(n) }

// signed returns the number whose zig-zag form is u.
func signed(u uint64) int64 { return int64(u>>1) ^ -int64(u&1) }

// isNegative reports whether u is the zig-zag form of a negative number.
func isNegative(u uint64) bool { return u&1 != 0 }

// number returns the zig-zag form of the number at b[pos:], and the position after it. Nearly all numbers have one or two
// bytes, and it leaves the others to decode, which is varint or varlong. The compiler inlines it only because decode is
// a parameter.
func number(b []byte, pos uint, decode func([]byte, uint) (uint64, uint)) (u uint64, next uint) {
	if pos < uint(len(b)) {
		u = uint64(b[pos])
		next = pos + 1
		if u < 0x80 {
			return
		}
		if next < uint(len(b)) && b[next] < 0x80 {
			return u - 0x80 + uint64(b[next])<<7, pos + 2
		}
	}
	u, next = decode(b, pos)
	return
}

// varint is number for any number of 32 bits.
func varint(b []byte, pos uint) (u uint64, next uint) {
	u, next = uvarint(b, pos, varintMax)
	return uint64(uint32(u)), next
}

// varlong is number for any number of 64 bits.
func varlong(b []byte, pos uint) (u uint64, next uint) { return uvarint(b, pos, varlongMax) }

// uvarint decodes a number of up to sizeMax bytes. It stays out of line to keep the callers of number small.
//
//go:noinline
func uvarint(b []byte, pos, sizeMax uint) (u uint64, next uint) {
	for shift := uint(0); shift < 7*sizeMax && pos < uint(len(b)); shift += 7 {
		c := b[pos]
		pos++
		u |= uint64(c&0x7f) << shift
		if c < 0x80 {
			return u, pos
		}
	}
	return 0, uint(len(b)) + 1
}

// putNumber writes a number in zig-zag form at b[pos:], and returns the position after it.
func putNumber(b []byte, pos int, u uint64) int {
	for ; u >= 0x80; u >>= 7 {
		b[pos] = byte(u) | 0x80
		pos++
	}
	b[pos] = byte(u)
	return pos + 1
}

// numberSize returns the number of bytes that putNumber writes.
func numberSize(u uint64) int {
	size := 1
	for ; u >= 0x80; u >>= 7 {
		size++
	}
	return size
}
