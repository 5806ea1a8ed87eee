package batch

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/klauspost/compress/s2"
)

// Kafka frames snappy like the Java library of xerial:
//
//	82 "SNAPPY" 00   version   compatible   ( length   raw block )*
//	8 bytes          int32=1   int32=1        int32    length bytes
//
// Data without that header is one raw block.
const (
	xerialMagic      = "\x82SNAPPY\x00"
	xerialHeaderSize = 16
	xerialBlockSize  = 32 << 10 // uncompressed bytes in a block, as in the Java library

	// snappyRatioMax is the largest compression ratio: a copy of 64 bytes takes three
	// bytes, and no element of the format does better.
	snappyRatioMax = 22
)

var (
	errXerialVersion = errors.New("xerial stream of an unknown version")
	errSnappyBlock   = errors.New("invalid snappy block")
)

func snappyDecompress(dst, src []byte, limit int) ([]byte, error) {
	most := len(dst) + limit
	err := snappyBlocks(src, func(block []byte) (err error) {
		dst, err = snappyBlock(dst, block, most)
		return err
	})
	return dst, err
}

// snappySize returns the decompressed size of the blocks of src up to the first error.
func snappySize(src []byte) (size int64) {
	_ = snappyBlocks(src, func(block []byte) error { // snappyDecompress reports the error
		claim, _ := binary.Uvarint(block)
		size += int64(min(claim, uint64(len(block))*snappyRatioMax))
		return nil
	})
	return size
}

// snappyBlocks calls do for each raw block of src.
func snappyBlocks(src []byte, do func(block []byte) error) error {
	if len(src) < xerialHeaderSize || string(src[:len(xerialMagic)]) != xerialMagic {
		return do(src)
	}
	for len(src) > 0 {
		// In concatenated streams another header can follow in place of a length. Read as
		// a length it would be negative.
		if len(src) >= xerialHeaderSize && string(src[:len(xerialMagic)]) == xerialMagic {
			if int32(binary.BigEndian.Uint32(src[len(xerialMagic):])) < 1 {
				return errXerialVersion
			}
			src = src[xerialHeaderSize:]
			continue
		}
		if len(src) < 4 {
			return errTruncated
		}
		size := int64(int32(binary.BigEndian.Uint32(src)))
		src = src[4:]
		if size < 0 || size > int64(len(src)) {
			return errTruncated
		}
		if err := do(src[:size]); err != nil {
			return err
		}
		src = src[size:]
	}
	return nil
}

// snappyBlock decompresses one raw block and appends the result to dst. The block begins
// with its decompressed size, which is refused if the bytes that follow cannot produce
// it.
func snappyBlock(dst, src []byte, most int) ([]byte, error) {
	claim, n := binary.Uvarint(src)
	switch {
	case n <= 0 || n > 5 || claim > math.MaxUint32 || claim > uint64(len(src)-n)*snappyRatioMax:
		return dst, errSnappyBlock
	case claim > uint64(most-len(dst)):
		return dst, ErrDecompressedTooLarge
	}
	if !snappyStrict(src[n:]) {
		return dst, errSnappyBlock
	}
	dst = grow(dst, int(claim), most)
	if _, err := s2.Decode(dst[len(dst):len(dst):cap(dst)], src); err != nil {
		return dst, errSnappyBlock
	}
	return dst[:len(dst)+int(claim)], nil
}

// snappyStrict reports whether the block is free of copies with offset 0. In s2, whose
// fast decoder we use, such a copy repeats the last offset. In snappy it is an error, and
// a Java consumer would stop there. The decoder finds all other errors.
func snappyStrict(src []byte) bool {
	for s := 0; s < len(src); {
		tag := src[s]
		switch tag & 3 {
		case 0:
			size := int(tag >> 2)
			s++
			if extra := size - 59; extra > 0 {
				if s+extra > len(src) {
					return true
				}
				size = 0
				for i := extra - 1; i >= 0; i-- {
					size = size<<8 | int(src[s+i])
				}
				s += extra
			}
			if size < 0 || size >= len(src)-s {
				return true
			}
			s += size + 1
		case 1:
			if s+1 < len(src) && tag&0xe0 == 0 && src[s+1] == 0 {
				return false
			}
			s += 2
		case 2:
			if s+2 < len(src) && src[s+1]|src[s+2] == 0 {
				return false
			}
			s += 3
		default:
			if s+4 < len(src) && src[s+1]|src[s+2]|src[s+3]|src[s+4] == 0 {
				return false
			}
			s += 5
		}
	}
	return true
}

func snappyCompress(dst, src []byte) []byte {
	dst = append(dst, xerialMagic...)
	dst = append(dst, 0, 0, 0, 1, 0, 0, 0, 1)
	for len(src) > 0 {
		block := src[:min(len(src), xerialBlockSize)]
		src = src[len(block):]
		room := 4 + s2.MaxEncodedLen(len(block))
		dst = grow(dst, room, math.MaxInt)
		pos := len(dst)
		raw := s2.EncodeSnappy(dst[pos+4:pos+4:pos+room], block)
		dst = dst[:pos+4+len(raw)]
		binary.BigEndian.PutUint32(dst[pos:], uint32(len(raw)))
	}
	return dst
}
