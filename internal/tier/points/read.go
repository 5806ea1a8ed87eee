package points

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log/bucket"
)

// firstReadBytes is the size of the first read of a description, which most fit into.
const firstReadBytes = 256 << 10

// load reads the description of a point. Errors: ErrDamaged, ErrNoPoint, wal.ErrNewerFormat, those
// of the bucket.
func load(ctx context.Context, b bucket.Bucket, n Name) (p *point, err error) {
	err = object.Reread(ErrDamaged, func() error {
		content, err := getWhole(ctx, b, n.object())
		if err == nil {
			p, err = decode(n.object(), content)
		}
		return err
	})
	if errors.Is(err, bucket.ErrNotFound) {
		return nil, fmt.Errorf("%w %s: it has just expired", ErrNoPoint, n.ID())
	}
	return p, err
}

func getWhole(ctx context.Context, b bucket.Bucket, name string) ([]byte, error) {
	object := make([]byte, firstReadBytes)
	n, size, err := b.Get(ctx, name, 0, object)
	switch {
	case err != nil:
		return nil, err
	case size > describedMax:
		return nil, fmt.Errorf("%w: %s has %d bytes", ErrDamaged, name, size)
	case int64(n) >= size:
		return object[:n], nil
	}
	object = slices.Grow(object[:n], int(size)-n)[:size]
	rest, _, err := b.Get(ctx, name, int64(n), object[n:])
	return object[:n+rest], err
}

// packReader reads extents into a buffer that it reuses. It is not safe for concurrent use.
type packReader struct {
	bucket  bucket.Bucket
	history tier.ID

	buffer []byte
	from   int64 // position of buffer in its pack
}

// read reads and checks some extents of one pack with one request. Errors: ErrDamaged, those of
// the bucket.
func (r *packReader) read(ctx context.Context, packSize int64, extents []extent) (err error) {
	name := tier.PacksPrefix(r.history) + extents[0].Pack
	from, to := packSize, int64(0)
	for _, e := range extents {
		from, to = min(from, e.Pos), max(to, e.Pos+e.Size)
	}
	if to-from > packBytes { // only the object itself justifies more memory
		if err := r.get(ctx, name, packSize, 0, 0); err != nil {
			return err
		}
	}
	for range object.ReadTries {
		if err := r.get(ctx, name, packSize, from, to); err != nil {
			return err
		}
		wrong := slices.IndexFunc(extents, func(e extent) bool { return xxhash.Sum64(r.bytes(e)) != e.Sum })
		if wrong < 0 {
			return nil
		}
		err = fmt.Errorf("%w: %s has changed in the %d bytes at position %d", ErrDamaged, name, extents[wrong].Size, extents[wrong].Pos)
	}
	return err
}

// get reads the bytes [from, to) of an object that must have a size.
func (r *packReader) get(ctx context.Context, name string, want, from, to int64) error {
	r.buffer, r.from = slices.Grow(r.buffer[:0], int(to-from))[:to-from], from
	n, size, err := r.bucket.Get(ctx, name, from, r.buffer)
	switch {
	case errors.Is(err, bucket.ErrNotFound):
		return fmt.Errorf("%w: %s is missing", ErrDamaged, name)
	case err == nil && (size != want || n != len(r.buffer)):
		return fmt.Errorf("%w: %s has %d bytes, and not %d", ErrDamaged, name, size, want)
	}
	return err
}

// bytes returns an extent of the last read.
func (r *packReader) bytes(e extent) []byte { return r.buffer[e.Pos-r.from:][:e.Size] }

// readersDefault is the number of concurrent reads of a restore or a check. Each has a buffer of
// the size of a pack.
const readersDefault = 8
