package buffer

import (
	"fmt"

	"github.com/oncelog/oncelog/internal/vfs"
)

// pieceBytes is the largest write of a WriteBack. Where possible, writes end at a multiple of
// it in the file.
const pieceBytes = 256 << 10

// pageBytes is the size of a page in the kernel's cache.
const pageBytes = 4 << 10

// WriteBack writes to the file what is below position below and not there yet. Then it releases
// the chunks that are closed and written completely, except the newest of those that WriteDirect
// wrote. On return the bytes are in the file, but may not be synced.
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
		n, err := b.writeChunk(c, below)
		written += n
		if err != nil {
			if !vfs.IsFull(err) && !vfs.IsOutOfFiles(err) {
				b.failed = err
			}
			return written, err
		}
	}
	b.dropIf(func(c *Chunk) bool { return c.drained() && !isKept(c, below) })
	return written, nil
}

// writeChunk writes the part of a chunk that is below a position.
func (b *Buffer) writeChunk(c *Chunk, below int64) (int64, error) {
	from, to := c.start+c.written.Load(), min(c.end(), below)
	if from >= to || !c.pin() {
		return 0, nil
	}
	defer c.unpin()
	var written int64
	for from < to {
		end := min(to, from-from%pieceBytes+pieceBytes)
		if b.direct.from <= from && from < b.direct.to {
			end = min(to, b.direct.to)
			c.direct.Store(true)
		} else if _, err := b.file.WriteAt(c.mem[from-c.start:end-c.start], from); err != nil {
			return written, fmt.Errorf("write back %d bytes at %d: %w", end-from, from, err)
		} else {
			written += end - from
		}
		from = end
		c.written.Store(from - c.start)
	}
	return written, nil
}
