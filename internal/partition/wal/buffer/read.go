package buffer

import (
	"fmt"
	"math"
)

// copyBytesMax is how much a reader copies under one pin, which limits how long released
// memory has to wait for readers.
const copyBytesMax = 64 << 10

// ReadAt implements io.ReaderAt, over memory and file. Below the position that was published
// before the call it returns what was put or written; above, whatever is there. It returns
// io.EOF after the last byte of both, and also at the end of the file if the next chunk does
// not follow directly. From the first evicted byte on, where there is no chunk, it returns the
// reason given to Evict. It takes no lock and allocates nothing.
func (b *Buffer) ReadAt(p []byte, pos int64) (int, error) {
	if len(p) == 0 || pos < 0 {
		return b.file.ReadAt(p, pos)
	}
	for n := 0; n < len(p); {
		at := pos + int64(n)
		c, next := find(b.chunks.load(), at)
		if c != nil {
			// 0 if the chunk was dropped just now. Then the list no longer has it, and its
			// bytes are in the file.
			step, err := c.read(p[n:], at)
			if n += step; err != nil {
				return n, fmt.Errorf("read the write buffer of %s at byte %d: %w", b.file.Name(), at, err)
			}
			continue
		}
		part := p[n:]
		part = part[:min(int64(len(part)), next-at)]
		if gone := b.evicted.Load(); gone != nil && at+int64(len(part)) > gone.from {
			if at >= gone.from {
				return n, gone.reason
			}
			part = part[:gone.from-at]
		}
		step, err := b.file.ReadAt(part, at)
		n += step
		if step < len(part) {
			return n, err
		}
	}
	return len(p), nil
}

// find returns the chunk that has the byte at pos. If there is none, next is the start of the
// first chunk behind pos.
func find(list []*Chunk, pos int64) (c *Chunk, next int64) {
	next = math.MaxInt64
	for i := len(list) - 1; i >= 0; i-- {
		c := list[i]
		if c.start > pos {
			next = c.start
			continue
		}
		if pos < c.end() {
			return c, next
		}
		break
	}
	return nil, next
}

// read copies the chunk's bytes from pos on, up to copyBytesMax. It returns 0 if the chunk was
// released or cut.
func (c *Chunk) read(p []byte, pos int64) (n int, err error) {
	if !c.pin() {
		return 0, nil
	}
	p = p[:min(len(p), copyBytesMax)]
	if from, to := pos-c.start, c.filled.Load(); from < to {
		if c.slot == nil {
			n = copy(p, c.mem[from:to])
		} else {
			n, err = c.readMapped(p, from, to)
		}
	}
	c.unpin()
	return n, err
}
