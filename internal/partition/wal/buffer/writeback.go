package buffer

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/vfs"
)

// pieceBytes is the largest write of a WriteBack. Where possible, writes end at a multiple of
// it in the file.
const pieceBytes = 256 << 10

// pageBytes is the size of a page in the kernel's cache.
const pageBytes = 4 << 10

// ErrNotWritten is returned if WriteOnce lacks space or a descriptor. The bytes are still in memory, and
// the file has not failed.
var ErrNotWritten = errors.New("buffer: the bytes cannot be written now")

// WriteBack writes to the file what is below position below and not there yet. Then it releases
// the chunks that are closed and written completely. On return the bytes are in the file, but may
// not be synced.
//
// written is the number of bytes that it wrote. After an error of the file the bytes stay in
// memory. If the device is full, or no descriptor is left, a later call goes on; any other
// error is final: every later call returns it and writes nothing.
func (b *Buffer) WriteBack(below int64) (written int64, err error) {
	if b == nil {
		return 0, nil
	}
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	if b.failed != nil {
		return 0, b.failed
	}
	for _, c := range *b.chunks.Load() {
		from, to := b.unwritten(c, below)
		end, err := b.writeChunk(c, from, to)
		written += end - from
		c.written.Store(end - c.start)
		if err != nil {
			return written, err
		}
	}
	b.dropDrained()
	return written, nil
}

// WriteOnce writes and syncs what is below position below, so that the journal needs no copy of it. WriteBack
// does not write these bytes again. But only WriteBack releases them, so the journal can read them after any result.
//
// After any error but ErrNotWritten, the file has failed. Only one call at a time is allowed, and no Cut may run.
func (b *Buffer) WriteOnce(below int64) error {
	err := b.writeAndKeep(below)
	if isShortage(err) {
		return fmt.Errorf("%w: %w", ErrNotWritten, err)
	}
	if err == nil {
		err = b.Datasync()
	}
	if vfs.IsOutOfFiles(err) { // No sync was attempted.
		return fmt.Errorf("%w: %w", ErrNotWritten, err)
	}
	if err != nil {
		return err
	}
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	b.syncedEnd = max(b.syncedEnd, below)
	return nil
}

// writeAndKeep writes what is below a position, and does not count it as written back.
func (b *Buffer) writeAndKeep(below int64) error {
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	if b.failed != nil {
		return b.failed
	}
	for _, c := range *b.chunks.Load() {
		from, to := b.unwritten(c, below)
		if _, err := b.writeChunk(c, from, to); err != nil {
			return err
		}
	}
	return nil
}

// unwritten returns the positions [from, to) of a chunk that lie below a position and are not in the file. The range
// may be empty, and the file has all of the chunk before it. The caller holds writeMu.
func (b *Buffer) unwritten(c *Chunk, below int64) (from, to int64) {
	from = c.start + c.written.Load()
	to = max(from, min(c.end(), below))
	return max(from, min(b.syncedEnd, to)), to
}

// writeChunk writes the positions [from, to) of a chunk, and returns how far it got. The caller holds writeMu.
func (b *Buffer) writeChunk(c *Chunk, from, to int64) (int64, error) {
	if from == to || !c.pin() {
		return from, nil
	}
	defer c.unpin()
	for from < to {
		end := min(to, from-from%pieceBytes+pieceBytes)
		if _, err := b.file.WriteAt(c.mem[from-c.start:end-c.start], from); err != nil {
			if err = fmt.Errorf("write back %d bytes at %d: %w", end-from, from, err); !isShortage(err) {
				b.failed = err
			}
			return from, err
		}
		from = end
	}
	return from, nil
}

// isShortage reports whether a write has failed for lack of space or of a descriptor.
func isShortage(err error) bool { return vfs.IsFull(err) || vfs.IsOutOfFiles(err) }
