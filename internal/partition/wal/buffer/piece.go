package buffer

import "github.com/oncelog/oncelog/internal/vfs"

// Sizes of the pieces in which a buffer is written back. No write crosses a multiple of PieceBytes in the file.
// Slots.PieceBytes says when smaller pieces are due.
const (
	PieceBytes    = 256 << 10
	PieceBytesMin = 64 << 10
)

// piece is one write: contiguous bytes of a segment, from one or more chunks, which it pins. The kernel caches an
// aligned write in large pages. A write for each chunk would be unaligned, which is slower the smaller the chunks are.
type piece struct {
	from, size int64
	parts      [][]byte
	pinned     []*Chunk // one for each part
}

// continuesAt reports whether the byte at pos can join the piece.
func (p *piece) continuesAt(pos int64) bool { return pos == p.from+p.size && pos%PieceBytes != 0 }

// add adds the positions [from, to) of a chunk, as far as they belong to one piece, and returns the position after
// them. The piece must be empty, or continue at from. A chunk that was released is left out.
func (p *piece) add(c *Chunk, from, to int64) int64 {
	if !c.pin() {
		return to
	}
	if p.size == 0 {
		p.from = from
	}
	to = min(to, from-from%PieceBytes+PieceBytes)
	p.pinned = append(p.pinned, c)
	p.parts = append(p.parts, c.mem[from-c.start:to-c.start])
	p.size += to - from
	return to
}

// writeTo writes the piece, unless it is empty.
func (p *piece) writeTo(f vfs.File) (err error) {
	switch {
	case len(p.parts) == 1:
		_, err = f.WriteAt(p.parts[0], p.from)
	case len(p.parts) > 1:
		_, err = f.WriteVAt(p.parts, p.from)
	}
	return err
}

// release unpins the chunks and empties the piece.
func (p *piece) release() {
	for _, c := range p.pinned {
		c.unpin()
	}
	clear(p.pinned)
	clear(p.parts)
	*p = piece{parts: p.parts[:0], pinned: p.pinned[:0]}
}
