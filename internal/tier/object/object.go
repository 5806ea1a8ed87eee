// Package object writes and reads the two objects that hold one segment in a bucket.
//
// The data object has the batches as they are in a segment file. The index object divides them into
// blocks, each with a checksum, and lists every aborted transaction that overlaps the segment. The
// store records an Info with the checksum of the index. So every byte that is read is verified
// against the store's own record, including the offsets and leader epochs of the batches, which
// their own checksums do not cover.
//
// The index has no producer snapshot and no leader epochs, because a node needs the producer state only
// from its first local segment on, and keeps the epochs of the whole log on its disk.
//
// The functions of this package try each request once, and set no deadlines.
package object

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log/bucket"
)

// The names of the objects of a segment end with these suffixes.
const (
	DataSuffix  = ".log"
	IndexSuffix = ".index"
)

// Info describes a segment in a bucket.
type Info struct {
	Name         string // of both objects, without their suffixes
	Base, Next   int64  // every offset in [Base, Next) is in a batch
	MaxTimestamp int64  // of its records; -1: none
	Size         int64  // of the data object
	IndexSize    int32
	IndexCRC     uint32
}

var (
	// ErrDamaged reports that an object is missing or differs from what was uploaded. The error that
	// wraps it is a *storage.CorruptionError.
	ErrDamaged = errors.New("the object is not as it was uploaded")
	// ErrSource reports that the local batches of an upload are damaged.
	ErrSource = errors.New("the local segment cannot be uploaded")
)

// SegmentName returns the name of the segment to which an object belongs, and whether it has the
// suffix of one.
func SegmentName(object string) (name string, ok bool) {
	if name, ok = strings.CutSuffix(object, DataSuffix); ok {
		return name, true
	}
	return strings.CutSuffix(object, IndexSuffix)
}

// Delete removes both objects of a segment.
func Delete(ctx context.Context, b bucket.Bucket, name string) error {
	if err := b.Delete(ctx, name+DataSuffix); err != nil {
		return err
	}
	return b.Delete(ctx, name+IndexSuffix)
}

// part is a range of an object, with the offsets that cannot be read without it.
type part struct {
	bucket     bucket.Bucket
	name       string
	size       int64 // of the whole object
	pos        int64
	base, next int64
}

// get fills dst with the bytes of the part.
func (p *part) get(ctx context.Context, dst []byte) error {
	n, size, err := p.bucket.Get(ctx, p.name, p.pos, dst)
	switch {
	case errors.Is(err, bucket.ErrNotFound):
		return p.damaged(bucket.ErrNotFound)
	case err != nil:
		return err
	case size != p.size:
		return p.damaged(fmt.Errorf("it has %d bytes instead of %d", size, p.size))
	case n != len(dst):
		return fmt.Errorf("get %v/%s: the server returned %d of %d bytes", p.bucket, p.name, n, len(dst))
	}
	return nil
}

// damaged returns the error for a part that is not as it was uploaded.
func (p *part) damaged(cause error) error {
	return &storage.CorruptionError{File: fmt.Sprintf("%v/%s", p.bucket, p.name), Pos: p.pos, Offset: p.base, ReadableFrom: p.next,
		Err: fmt.Errorf("%w: %w", ErrDamaged, cause)}
}

// checksumError returns the cause of damage that a checksum shows.
func checksumError(got, want uint32) error {
	return fmt.Errorf("its CRC-32C is %08x instead of %08x", got, want)
}
