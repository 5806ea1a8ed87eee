package buffer

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/oncelog/oncelog/internal/vfs"
)

// keepBytes is how many of the newest bytes stay in memory after they were written directly. They are
// not in the page cache, so a reader at the end of the log would otherwise read them from the disk.
// A buffer keeps at most the free memory of its pool divided by keepDivisor.
const (
	keepBytes   = 4 << 20
	keepDivisor = 8
)

// ErrNotDirect is returned if bytes cannot be written directly now. They are still in memory, and
// the file has not failed.
var ErrNotDirect = errors.New("buffer: the bytes cannot be written directly")

// byteRange is the range [from, to) of a file.
type byteRange struct{ from, to int64 }

// WriteDirect writes the bytes [from, to), which must be in chunks, through direct, which is the
// file as vfs.OpenDirect returns it. It includes the unwritten bytes just before them. Then it calls
// sync, without a lock held. If that succeeds, WriteBack no longer writes these bytes. The chunks are
// still released only by WriteBack, so the caller can use them after any result.
//
// A direct write covers whole blocks. It writes the start of the first block again, and pads the last
// one with zeros. That block must end within the allocated bytes, and must not have a batch that went
// straight to the file. Otherwise, and on a full disk, the error is ErrNotDirect. Any other error is
// that of sync, or is final as for WriteBack. Only one call at a time is allowed, and no Cut may run.
func (b *Buffer) WriteDirect(direct vfs.File, from, to, allocated int64, sync func() error) error {
	written, err := b.writeBlocks(direct, byteRange{from, to}, allocated)
	if err == nil {
		err = sync()
	}
	if err != nil {
		return err
	}
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	if written.from == b.direct.to {
		written.from = b.direct.from
	}
	b.direct = written
	return nil
}

// writeBlocks makes the writes of WriteDirect, and returns the bytes that they cover.
func (b *Buffer) writeBlocks(direct vfs.File, s byteRange, allocated int64) (byteRange, error) {
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	b.straightMu.Lock()
	defer b.straightMu.Unlock()
	if b.failed != nil {
		return s, b.failed
	}
	followed := b.straightEnd > s.to
	if followed || alignUp(s.to) > allocated || s.from < b.direct.to {
		return s, ErrNotDirect
	}
	s.from = max(b.unwrittenBefore(s.from), b.direct.to)
	stage := vfs.TakeStage()
	defer stage.Release()
	for pos := s.from &^ (vfs.DirectAlign - 1); pos < s.to; pos += int64(len(stage)) {
		n := min(s.to-pos, int64(len(stage)))
		if _, err := b.ReadAt(stage[:n], pos); err != nil { // the start of the first block may be in the file only
			return s, fmt.Errorf("%w: %w", ErrNotDirect, err)
		}
		blocks := stage[:alignUp(n)]
		clear(blocks[n:])
		_, err := direct.WriteAt(blocks, pos)
		if vfs.IsFull(err) || errors.Is(err, syscall.EINVAL) { // EINVAL: the disk has larger blocks
			return s, fmt.Errorf("%w: %w", ErrNotDirect, err)
		}
		if err != nil {
			b.failed = fmt.Errorf("write %d bytes directly at %d: %w", len(blocks), pos, err)
			return s, b.failed
		}
	}
	return s, nil
}

func alignUp(n int64) int64 { return (n + vfs.DirectAlign - 1) &^ (vfs.DirectAlign - 1) }

// unwrittenBefore returns the first position from which all bytes below pos are in chunks and not
// written back.
func (b *Buffer) unwrittenBefore(pos int64) int64 {
	for _, c := range slices.Backward(*b.chunks.Load()) {
		if c.start < pos && pos <= c.end() {
			pos = min(pos, c.start+c.written.Load())
		}
	}
	return pos
}

// isKept reports whether a written chunk stays in memory after a WriteBack up to below. A buffer keeps
// less as the pool fills, so that kept bytes rarely make an append wait.
func isKept(c *Chunk, below int64) bool {
	pool, ok := c.recycler.(*Pool)
	if !ok || !c.direct.Load() {
		return false
	}
	s := pool.Stats()
	return c.end() > below-min(keepBytes, (s.Limit-s.InUse)/keepDivisor)
}

// IsKept reports whether memory has a part of the bytes [from, to) that bypassed the page cache. It is
// false for a nil Buffer. It takes no lock.
func (b *Buffer) IsKept(from, to int64) bool {
	return b != nil && slices.ContainsFunc(*b.chunks.Load(), func(c *Chunk) bool {
		return c.direct.Load() && c.start < to && from < c.end()
	})
}

// DropKept releases the written chunks that WriteBack has kept for readers.
func (b *Buffer) DropKept() {
	if b != nil {
		b.dropDrained()
	}
}
