package object

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/log/bucket"
)

// compareBytes is the most that one request reads, unless a batch is larger.
const compareBytes = 8 << 20

// Contained reports whether other segments have an intact copy of every batch with records that the data object
// of a segment has from an offset on. The others are in order. It downloads all of them, and needs only the
// names and sizes.
//
// Errors: ErrDamaged if an object is missing, those of the bucket.
func Contained(ctx context.Context, b bucket.Bucket, info Info, from int64, others []Info) (bool, error) {
	own := &sequential{ctx: ctx, bucket: b, list: []Info{info}}
	copies := &sequential{ctx: ctx, bucket: b, list: others}
	scan, other := segment.NewScanner(own, 0, own.size(), true), segment.NewScanner(copies, 0, copies.size(), true)
	defer scan.Close()
	defer other.Close()
	for scan.Next() {
		want := scan.Batch()
		if want.BaseOffset() < from || want.RecordCount() == 0 {
			continue
		}
		found := other.Next()
		for found && other.Batch().BaseOffset() < want.BaseOffset() {
			found = other.Next()
		}
		if !found || other.Batch().BaseOffset() != want.BaseOffset() || other.Batch().CRC() != want.CRC() {
			return false, unlessTorn(other.Err())
		}
	}
	if scan.Err() == nil {
		return true, nil
	}
	// The object is damaged. Its rest has nothing of its own if the others are intact, and have as much.
	for other.Next() {
	}
	if err := errors.Join(unlessTorn(scan.Err()), unlessTorn(other.Err())); err != nil {
		return false, err
	}
	return other.Err() == nil && (from > info.Base || info.Size <= copies.size()), nil
}

func unlessTorn(err error) error {
	if _, torn := errors.AsType[*segment.TornError](err); torn {
		return nil
	}
	return err
}

// sequential reads the data objects of segments as one, in large requests.
type sequential struct {
	ctx    context.Context
	bucket bucket.Bucket
	list   []Info

	window []byte
	pos    int64 // of the window
}

func (s *sequential) size() (size int64) {
	for _, info := range s.list {
		size += info.Size
	}
	return size
}

// ReadAt implements io.ReaderAt.
func (s *sequential) ReadAt(b []byte, pos int64) (n int, err error) {
	for n < len(b) && err == nil {
		if at := pos + int64(n) - s.pos; at >= 0 && at < int64(len(s.window)) {
			n += copy(b[n:], s.window[at:])
		} else {
			err = s.load(pos + int64(n))
		}
	}
	return n, err
}

// load moves the window to a position.
func (s *sequential) load(pos int64) error {
	s.window, s.pos = s.window[:0], pos
	for _, info := range s.list {
		if pos >= info.Size {
			pos -= info.Size
			continue
		}
		size := int(min(info.Size-pos, compareBytes))
		window := slices.Grow(s.window, size)[:size]
		p := part{bucket: s.bucket, name: info.Name + DataSuffix, size: info.Size, pos: pos, base: info.Base, next: info.Next}
		if err := p.get(s.ctx, window); err != nil {
			return err
		}
		s.window = window
		return nil
	}
	return io.EOF
}
