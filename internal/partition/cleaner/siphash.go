package cleaner

import (
	"encoding/binary"
	"math/bits"
)

// digest is the keyed hash of a record's key.
type digest struct{ lo, hi uint64 }

// hashKey is the secret key of the hash.
type hashKey struct{ k0, k1 uint64 }

// sum returns SipHash-1-3 of b, with 128 bits of output.
func (k hashKey) sum(b []byte) digest {
	v0, v1 := k.k0^0x736f6d6570736575, k.k1^0x646f72616e646f6d^0xee
	v2, v3 := k.k0^0x6c7967656e657261, k.k1^0x7465646279746573
	last := uint64(len(b)) << 56
	if rest := len(b) & 7; len(b) >= 8 {
		last |= binary.LittleEndian.Uint64(b[len(b)-8:]) >> (64 - 8*rest)
	} else {
		for i, c := range b {
			last |= uint64(c) << (8 * i)
		}
	}
	for ; len(b) >= 8; b = b[8:] {
		m := binary.LittleEndian.Uint64(b)
		v0, v1, v2, v3 = sipRound(v0, v1, v2, v3^m)
		v0 ^= m
	}
	v0, v1, v2, v3 = sipRound(v0, v1, v2, v3^last)
	v0, v1, v2, v3 = sipRound(sipRound(sipRound(v0^last, v1, v2^0xee, v3)))
	lo := v0 ^ v1 ^ v2 ^ v3
	v0, v1, v2, v3 = sipRound(sipRound(sipRound(v0, v1^0xdd, v2, v3)))
	return digest{lo, v0 ^ v1 ^ v2 ^ v3}
}

func sipRound(v0, v1, v2, v3 uint64) (_, _, _, _ uint64) {
	v0 += v1
	v2 += v3
	v1 = bits.RotateLeft64(v1, 13) ^ v0
	v3 = bits.RotateLeft64(v3, 16) ^ v2
	v0 = bits.RotateLeft64(v0, 32) + v3
	v2 += v1
	return v0, bits.RotateLeft64(v1, 17) ^ v2, bits.RotateLeft64(v2, 32), bits.RotateLeft64(v3, 21) ^ v0
}
