package batch

import (
	"bytes"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
)

const (
	gzipLevelDefault = 6
	gzipLevelMax     = 9
	// gzipRoomMin is the smallest free space, in bytes, with which the reader is called.
	// Less would cost a call for a few bytes.
	gzipRoomMin = 512
)

// gzipReader is a decompressor with its window and tables, about 40 KiB. It is pooled.
type gzipReader struct {
	src bytes.Reader
	z   gzip.Reader
}

var (
	gzipReaders = sync.Pool{New: func() any { return new(gzipReader) }}
	gzipWriters [gzipLevelMax + 1]sync.Pool // by level, of *gzipWriter
)

// gzipMembers calls read for each member of src.
func gzipMembers(src []byte, read func(*gzipReader) error) error {
	r := gzipReaders.Get().(*gzipReader)
	defer func() {
		r.src.Reset(nil)
		gzipReaders.Put(r)
	}()
	r.src.Reset(src)
	for first := true; first || r.src.Len() > 0; first = false {
		if err := r.z.Reset(&r.src); err != nil {
			switch {
			case !first: // no further member: ignored
				return nil
			case errors.Is(err, io.EOF):
				return errTruncated
			}
			return err
		}
		r.z.Multistream(false)
		if err := read(r); err != nil {
			return err
		}
	}
	return nil
}

// gzipDecompress decompresses all members of src.
func gzipDecompress(dst, src []byte, limit int) ([]byte, error) {
	most := len(dst) + limit
	// Most data is text, which compresses to half its size or less.
	dst = grow(dst, min(max(2*len(src), gzipRoomMin), limit+gzipRoomMin), most+gzipRoomMin)
	err := gzipMembers(src, func(r *gzipReader) (err error) {
		dst, err = r.member(dst, most)
		return err
	})
	return dst, err
}

// gzipMeasure returns the decompressed size of src, without keeping the output.
func gzipMeasure(src []byte, limit int) (int, error) {
	var size int64
	err := gzipMembers(src, func(r *gzipReader) error {
		n, err := io.Copy(io.Discard, io.LimitReader(&r.z, int64(limit)-size+1))
		if size += n; size > int64(limit) {
			return ErrDecompressedTooLarge
		}
		return err
	})
	return int(size), err
}

// member decompresses one member. It stops once dst is longer than most.
func (r *gzipReader) member(dst []byte, most int) ([]byte, error) {
	for {
		dst = grow(dst, gzipRoomMin, most+gzipRoomMin)
		n, err := r.z.Read(dst[len(dst):cap(dst)])
		dst = dst[:len(dst)+n]
		switch {
		case len(dst) > most:
			return dst, ErrDecompressedTooLarge
		case err == io.EOF:
			return dst, nil
		case err != nil:
			return dst, err
		}
	}
}

// gzipWriter is a compressor of some hundred KiB that appends to dst. It is pooled.
type gzipWriter struct {
	dst []byte
	z   *gzip.Writer
}

func (w *gzipWriter) Write(p []byte) (int, error) {
	w.dst = append(w.dst, p...)
	return len(p), nil
}

func gzipCompress(dst, src []byte, level int) ([]byte, error) {
	if level == 0 || level == -1 {
		level = gzipLevelDefault
	}
	level = min(max(level, 1), gzipLevelMax)
	w, _ := gzipWriters[level].Get().(*gzipWriter)
	if w == nil {
		w = new(gzipWriter)
		z, err := gzip.NewWriterLevel(w, level)
		if err != nil {
			return dst, err
		}
		w.z = z
	}
	w.dst = dst
	w.z.Reset(w)
	_, err := w.z.Write(src)
	if err == nil {
		err = w.z.Close()
	}
	out := w.dst
	w.dst = nil
	gzipWriters[level].Put(w)
	return out, err
}
