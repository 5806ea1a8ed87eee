package buffer

import (
	"encoding/binary"
	"math/bits"

	"github.com/oncelog/oncelog/batch"
)

// A descriptor says of one batch in a slot what the checksum in the batch does
// not: that it belongs to this use of the slot, and where in it.
//
// It has four fields: a check value, and the batch's CRC, size and leader epoch. The
// check is 32 bits of a hash (see descriptorOf) of the generation of the slot, the
// number of the batch in it, the position of the batch in the segment, its base
// offset, and the other three. Descriptors grow down from the end of the slot.
const descriptorSize = 16

// place is the place of a batch.
type place struct {
	generation uint64
	index      int   // of the batch in the slot
	pos        int64 // of the batch in the segment
}

// descriptor has the bytes of a descriptor as two little-endian words.
type descriptor struct{ first, second uint64 }

// descriptorOf returns the descriptor of a batch at p. The generation is random, so for the check mixing
// well is enough: the other words cannot be chosen to match it. A checksum for streams would cost
// more than copying a small batch.
func descriptorOf(p place, offset int64, crc uint32, size int, epoch int32) descriptor {
	h := mix(p.generation^mixA, uint64(p.pos)^mixB)
	h = mix(h^uint64(offset), uint64(p.index)^mixC)
	h = mix(h^(uint64(crc)|uint64(size)<<32), uint64(uint32(epoch))^mixD)
	return descriptor{uint64(uint32(h^h>>32)) | uint64(crc)<<32, uint64(uint32(size)) | uint64(epoch)<<32}
}

func (d descriptor) put(b []byte) {
	binary.LittleEndian.PutUint64(b[8:], d.second)
	binary.LittleEndian.PutUint64(b, d.first)
}

// describes reports whether d is the descriptor of b at p.
func describes(d []byte, p place, b batch.Batch) bool {
	found := descriptor{binary.LittleEndian.Uint64(d), binary.LittleEndian.Uint64(d[8:])}
	return found == descriptorOf(p, b.BaseOffset(), b.CRC(), len(b), b.LeaderEpoch())
}

// Odd constants with about half of their bits set: the digits of pi.
const (
	mixA = 0x243f6a8885a308d3
	mixB = 0x13198a2e03707345
	mixC = 0xa4093822299f31d1
	mixD = 0x082efa98ec4e6c89
)

// mix folds the product of two words, so that each bit of the result depends on many bits of
// both.
func mix(a, b uint64) uint64 {
	high, low := bits.Mul64(a, b)
	return high ^ low
}

// descriptorAt returns the bytes of the descriptor of batch i. area is the slot without its
// first block.
func descriptorAt(area []byte, i int) []byte {
	end := len(area) - i*descriptorSize
	return area[end-descriptorSize : end : end]
}

// descriptorBytes returns the size of the batch that d describes.
func descriptorBytes(d []byte) int { return int(binary.LittleEndian.Uint32(d[8:])) }
