// Package crc32c computes CRC-32C (Castagnoli), the checksum of Kafka's record batches.
//
// Where the processor can, it folds the input by carry-less multiplication: VPCLMULQDQ or
// PCLMULQDQ on amd64, and PMULL on arm64. That is chosen at run time. Other processors, and builds
// with the tag purego, use package hash/crc32.
package crc32c

import "hash/crc32"

var table = crc32.MakeTable(crc32.Castagnoli)

// Sum returns the checksum of p.
func Sum(p []byte) uint32 { return Update(0, p) }

// Update returns the checksum of the bytes whose checksum is crc, followed by p.
func Update(crc uint32, p []byte) uint32 {
	if folds {
		return fold(crc, p)
	}
	return crc32.Update(crc, table, p)
}

// Copy copies src to the start of dst, which must be long enough and not overlap it, and returns
// Update(crc, src), in one pass.
func Copy(crc uint32, dst, src []byte) uint32 {
	dst = dst[:len(src)]
	if folds && !raceDetector { // which sees no stores of assembly
		return foldCopy(crc, dst, src)
	}
	copy(dst, src)
	return Update(crc, dst)
}
