package buffer

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/vfs"
)

// pageBytes is the size of a page in the kernel's cache.
const pageBytes = 4 << 10

// earlyStartBytesMin is the size from which the pieces of a WriteOnce start for the disk before its sync. A smaller
// one has too little left to copy meanwhile, and would only be split into two requests.
const earlyStartBytesMin = PieceBytes * 3 / 2

// ErrNotWritten is returned if WriteOnce lacks space or a descriptor. The bytes are still in memory, and
// the file has not failed.
var ErrNotWritten = errors.New("the bytes cannot be written now")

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
	list := b.chunks.load()
	reached, written, err := b.write(list, below, false)
	for _, c := range list {
		c.written.Store(max(c.written.Load(), min(c.end(), reached)-c.start))
	}
	if err != nil {
		return written, err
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
	if vfs.IsShortage(err) {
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
	_, _, err := b.write(b.chunks.load(), below, true)
	return err
}

// write writes what the chunks have below a position and the file lacks. It returns the position below which the
// file then has all their bytes, and the number of bytes that it wrote. The caller holds writeMu.
//
// If a sync follows, each piece but the last starts for the disk at once, so that the disk works while the next one is
// copied. The file must then be one of a vfs.Guard, for which no error of that start is a shortage.
func (b *Buffer) write(list []*Chunk, below int64, syncFollows bool) (reached, written int64, err error) {
	if len(list) == 0 {
		return 0, 0, nil
	}
	below = min(below, list[len(list)-1].end()) // Appends continue meanwhile.
	p := &b.piece
	defer p.release()
	for _, c := range list {
		from, to := b.unwritten(c, below)
		for from < to {
			if !p.continuesAt(from) {
				total := written + p.size + below - from
				starts := syncFollows && total >= earlyStartBytesMin
				if err := b.writePiece(&written, starts); err != nil {
					return p.from, written, err
				}
			}
			from = p.add(c, from, to)
		}
	}
	if err := b.writePiece(&written, false); err != nil {
		return p.from, written, err
	}
	return below, written, nil
}

// unwritten returns the positions [from, to) of a chunk that lie below a position and are not in the file. The range
// may be empty, and the file has all of the chunk before it. The caller holds writeMu.
func (b *Buffer) unwritten(c *Chunk, below int64) (from, to int64) {
	from = c.start + c.written.Load()
	to = max(from, min(c.end(), below))
	return max(from, min(b.syncedEnd, to)), to
}

// writePiece writes the piece that was gathered, if there is one, and adds its size to *written. With starts set,
// the piece also starts for the disk. The caller holds writeMu.
func (b *Buffer) writePiece(written *int64, starts bool) error {
	p := &b.piece
	err := p.writeTo(b.file)
	if err == nil && starts && p.size > 0 {
		err = b.StartSync(p.from, p.size)
	}
	if err != nil {
		err = fmt.Errorf("write back %d bytes at %d: %w", p.size, p.from, err)
		if !vfs.IsShortage(err) {
			b.failed = err
		}
		return err
	}
	*written += p.size
	p.release()
	return nil
}
