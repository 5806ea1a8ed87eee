package batch

import (
	"errors"
	"fmt"
	"math"
)

// Codec is the compression of the records of a batch. Ids 5 to 7 fit in the attributes
// but are not assigned.
type Codec uint8

const (
	CodecNone Codec = iota
	CodecGzip
	CodecSnappy
	CodecLZ4
	CodecZstd
)

var codecNames = [...]string{"none", "gzip", "snappy", "lz4", "zstd"}

// String returns Kafka's name of the codec.
func (c Codec) String() string {
	if int(c) < len(codecNames) {
		return codecNames[c]
	}
	return fmt.Sprintf("codec %d", uint8(c))
}

// DefaultDecompressedMax is the default limit for the decompressed records of one batch,
// in bytes.
const DefaultDecompressedMax = 128 << 20

// errTruncated is wrapped in ErrCorrupt, like the errors in the file of each codec.
var errTruncated = errors.New("data ends too early")

// Compress compresses src and appends the result to dst, in the framing that Kafka
// expects for records of magic 2. level has Kafka's meaning for the codec, and 0 is
// Kafka's default. gzip has the levels 1 to 9, and −1 selects its default, which is 6. lz4 has the levels 1 to 17,
// and its default, 9, selects the fast compressor. The levels of zstd range from negative values to 22, and its
// default is 3. CodecSnappy and CodecNone ignore level. A level out of range is replaced by the nearest valid one.
// Compress is safe for concurrent use.
//
// It returns a wrapped ErrUnsupportedCodec for an unassigned codec id.
func Compress(dst, src []byte, c Codec, level int) ([]byte, error) {
	switch c {
	case CodecNone:
		return append(dst, src...), nil
	case CodecGzip:
		return gzipCompress(dst, src, level)
	case CodecSnappy:
		return snappyCompress(dst, src), nil
	case CodecLZ4:
		return lz4Compress(dst, src, level)
	case CodecZstd:
		return zstdCompress(dst, src, level), nil
	}
	return dst, fmt.Errorf("%v: %w", c, ErrUnsupportedCodec)
}

// Decompress decompresses src and appends the result to dst. limit is the maximum size of the decompressed data, in
// bytes. A limit of 0 means DefaultDecompressedMax, and a limit above 2 GiB is reduced to 2 GiB. Memory grows with
// the actual output, not with a size that src claims. Memory use can exceed the limit by one block of the codec
// before Decompress notices the excess. The zstd decoder can double that for blocks that consist of literals only.
// Like Kafka's reader, Decompress ignores bytes after an LZ4 frame, and after a gzip member unless they are another
// member. On error it returns dst with its old length. Decompress is safe for concurrent use.
//
// The error wraps ErrDecompressedTooLarge, ErrCorrupt or ErrUnsupportedCodec.
func Decompress(dst, src []byte, c Codec, limit int) ([]byte, error) {
	if limit <= 0 {
		limit = DefaultDecompressedMax
	}
	limit = min(limit, math.MaxInt32)
	start := len(dst)
	var err error
	switch c {
	case CodecNone:
		if len(src) > limit {
			return dst, fmt.Errorf("%d bytes: %w", len(src), ErrDecompressedTooLarge)
		}
		return append(dst, src...), nil
	case CodecGzip:
		dst, err = gzipDecompress(dst, src, limit)
	case CodecSnappy:
		dst, err = snappyDecompress(dst, src, limit)
	case CodecLZ4:
		dst, err = lz4Decompress(dst, src, limit)
	case CodecZstd:
		dst, err = zstdDecompress(dst, src, limit)
	default:
		return dst, fmt.Errorf("%v: %w", c, ErrUnsupportedCodec)
	}
	if err == nil && len(dst)-start > limit {
		err = ErrDecompressedTooLarge
	}
	if err != nil {
		return dst[:start], codecError(c, err)
	}
	return dst, nil
}

// codecError wraps an error of a codec in one of this package.
func codecError(c Codec, err error) error {
	if errors.Is(err, ErrDecompressedTooLarge) {
		return fmt.Errorf("%v: %w", c, err)
	}
	return fmt.Errorf("%v: %w: %w", c, ErrCorrupt, err)
}
