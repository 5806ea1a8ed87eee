//go:build (amd64 || (arm64 && linux)) && !purego

package crc32c

import "hash/crc32"

// folds reports whether this processor has the instructions of fold and foldCopy.
var folds = canFold()

// fold is Update. A checksum is the remainder of a polynomial, so 16 bytes can be replaced by 16
// bytes further on that leave the same remainder: each half is multiplied by the power of x for that
// distance. Several such sums run side by side through the input, and are folded into one at its
// end. The processor's instruction for CRC-32C takes that one, and what is left of the input.
//
//go:noescape
func fold(crc uint32, p []byte) uint32

// foldCopy is fold that also stores each byte of src in dst.
//
//go:noescape
func foldCopy(crc uint32, dst, src []byte) uint32

// multipliers[n] moves the lower and the upper half of 16 bytes on by 16 n bytes.
//
//lint:ignore U1000 the assembly reads it
var multipliers = func() (m [17][2]uint64) {
	for n := 1; n < len(m); n++ {
		m[n] = [2]uint64{power(128*n + 31), power(128*n - 33)}
	}
	return m
}()

// power returns the remainder of xⁿ, with x⁰ in bit 31.
func power(n int) uint64 {
	r := uint32(1 << 31)
	for range n {
		r = r>>1 ^ -(r&1)&crc32.Castagnoli
	}
	return uint64(r)
}
