package vfs

import (
	"bytes"
	"fmt"
	"io"
	"syscall"
	"time"
	"unsafe"

	"github.com/oncelog/oncelog/internal/basics/invariant"
)

// content is the content of a file of a Mem: each page as readers see it and as it is on
// disk, and both lengths. Mem.mu guards it, except for the memory of mappings, which is
// written without the lock.
type content struct {
	// cells can be shorter than the file, whose missing part is zeros. It can be longer
	// while truncated pages are still on disk.
	cells []cell
	// All cells with dirty set are in [dirtyFrom, dirtyTo).
	dirtyFrom, dirtyTo int

	size      int64
	diskSize  int64
	low       int64 // smallest length since it was last stored; ≤ diskSize, size
	sizeDirty bool  // size changed since it was last stored

	// The first reserved cells have blocks on the disk, written or not. charged is the
	// number of all blocks.
	reserved, charged int

	// The cache pages of the first pinned cells are in mapped, the memory that all open
	// mappings share. It never moves.
	mapped   []byte
	pinned   int
	mappings int
	writable bool // an open mapping is writable

	errors writeErrors

	modified time.Time
	links    int // number of names
	handles  int // number of open files and mappings
	locked   bool
}

// readAt implements io.ReaderAt.
func (c *content) readAt(p []byte, pos int64) (int, error) {
	n := 0
	for n < len(p) && pos < c.size {
		i, from := int(pos/pageSize), int(pos%pageSize)
		step := int(min(int64(len(p)-n), pageSize-int64(from), c.size-pos))
		dst := p[n : n+step]
		switch {
		case i >= len(c.cells) || c.cells[i].cache == nil:
			clear(dst)
		case i < c.pinned:
			copyShared(dst, c.cells[i].cache[from:])
		default:
			copy(dst, c.cells[i].cache[from:])
		}
		n, pos = n+step, pos+int64(step)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// writeAt writes p page by page until the disk is full.
func (c *content) writeAt(s *space, p []byte, pos int64) (int, error) {
	n := 0
	for n < len(p) {
		i, from := int(pos/pageSize), int(pos%pageSize)
		if err := c.charge(s, i); err != nil {
			return n, err
		}
		if err := c.changeable(s, i); err != nil {
			return n, err
		}
		step := min(len(p)-n, pageSize-from)
		switch src := p[n : n+step]; {
		case i < c.pinned:
			copyShared(c.open(i, step == pageSize)[from:], src)
		case bytes.Equal(src, zeroPage[:]):
			c.grow(i + 1)
			c.markDirty(i)
			c.cells[i].cache, c.cells[i].owned = zeroPage, false
		default:
			copy(c.open(i, step == pageSize)[from:], src)
		}
		n, pos = n+step, pos+int64(step)
		if pos > c.size {
			c.setSize(pos)
		}
	}
	return n, nil
}

// open returns page i for writing and marks it dirty. whole is set if the caller
// overwrites all of it.
func (c *content) open(i int, whole bool) *page {
	c.grow(i + 1)
	e := &c.cells[i]
	c.markDirty(i)
	if i < c.pinned || e.owned {
		return e.cache
	}
	if whole || e.cache == nil {
		e.cache = new(page)
	} else {
		e.cache = copyPage(e.cache)
	}
	e.owned = true
	return e.cache
}

func (c *content) grow(n int) {
	for len(c.cells) < n {
		c.cells = append(c.cells, cell{})
	}
}

func (c *content) markDirty(i int) {
	c.cells[i].dirty, c.cells[i].uncached = true, false
	if c.dirtyFrom == c.dirtyTo {
		c.dirtyFrom, c.dirtyTo = i, i+1
		return
	}
	c.dirtyFrom, c.dirtyTo = min(c.dirtyFrom, i), max(c.dirtyTo, i+1)
}

func (c *content) setSize(size int64) {
	c.low = min(c.low, c.size, size)
	c.size, c.sizeDirty = size, true
}

// truncate sets the length and frees the blocks after it.
func (c *content) truncate(s *space, size int64) {
	if size == c.size {
		return
	}
	if size < c.size {
		c.cut(size)
		c.uncharge(s, pages(size))
	}
	c.setSize(size)
}

// cut clears everything from size on in the cache.
func (c *content) cut(size int64) {
	if tail := int(size % pageSize); tail != 0 && pages(size) <= len(c.cells) && c.cells[pages(size)-1].cache != nil {
		clear(c.open(pages(size)-1, false)[tail:])
	}
	for i := pages(size); i < len(c.cells); i++ {
		e := &c.cells[i]
		if e.stale = false; i < c.pinned {
			clear(e.cache[:])
			c.markDirty(i)
			continue
		}
		e.cache, e.owned = nil, false
		if e.dirty || e.disk != nil {
			c.markDirty(i)
		}
	}
}

// allocate reserves blocks for [0, size).
func (c *content) allocate(s *space, size int64) error {
	total, more := pages(size), 0
	for i := c.reserved; i < total; i++ {
		if i >= len(c.cells) {
			more += total - i
			break
		}
		if !c.cells[i].charged {
			more++
		}
	}
	if err := s.take(more); err != nil {
		return err
	}
	c.reserved, c.charged = max(c.reserved, total), c.charged+more
	if size > c.size {
		c.setSize(size)
	}
	return nil
}

// charge takes a block of the disk for page i.
func (c *content) charge(s *space, i int) error {
	if i < c.reserved || i < len(c.cells) && c.cells[i].charged {
		return nil
	}
	if err := s.take(1); err != nil {
		return err
	}
	c.grow(i + 1)
	c.cells[i].charged = true
	c.charged++
	return nil
}

// changeable returns the error of changing page i on a copy-on-write disk without a free
// block. A dirty page already has its copy.
func (c *content) changeable(s *space, i int) error {
	if s.copies && s.full() && i < len(c.cells) && c.cells[i].disk != nil && !c.isDirty(i) {
		return syscall.ENOSPC
	}
	return nil
}

// uncharge frees the blocks from page i on.
func (c *content) uncharge(s *space, i int) {
	c.reserved = min(c.reserved, i)
	left := c.reserved
	for j := range c.cells {
		if j >= i {
			c.cells[j].charged = false
		}
		if j >= c.reserved && c.cells[j].charged {
			left++
		}
	}
	s.give(c.charged - left)
	c.charged = left
}

// mapHead returns memory with the first size bytes, which the file shares until unmap.
func (c *content) mapHead(s *space, size int64, writable bool) ([]byte, error) {
	if size < 0 || size > c.size {
		return nil, fmt.Errorf("%d bytes of a file of %d: %w", size, c.size, syscall.EINVAL)
	}
	if writable {
		// Allocate holes now: a later write to the mapping cannot return an error.
		for i := range pages(size) {
			if err := c.charge(s, i); err != nil {
				return nil, err
			}
		}
	}
	if c.mappings == 0 {
		c.pin(max(size, min(c.size, int64(len(c.cells))*pageSize), min(c.size, mapAheadBytes)))
	}
	if pages(size) > c.pinned {
		return nil, fmt.Errorf("a mapping from before the file was as long is still open: %w", syscall.ENOTSUP)
	}
	c.mappings++
	c.writable = c.writable || writable
	return c.mapped[:size:size], nil
}

// mapAheadBytes is the smallest part of a file that gets fixed memory at its first
// mapping.
const mapAheadBytes = 1 << 20

// pin moves the cache of the first size bytes to one piece of memory.
func (c *content) pin(size int64) {
	c.pinned = pages(size)
	c.mapped = make([]byte, c.pinned*pageSize)
	c.grow(c.pinned)
	for i := range c.pinned {
		e := &c.cells[i]
		p := (*page)(unsafe.Pointer(unsafe.SliceData(c.mapped[i*pageSize:])))
		if e.cache != nil && e.cache != zeroPage {
			*p = *e.cache // p is not shared yet
		}
		// base is not used while the cell is dirty.
		e.base, e.cache, e.owned = e.cache, p, true
	}
}

// unmap ends one mapping. The last one releases the memory.
func (c *content) unmap() {
	c.mappings--
	if c.mappings > 0 {
		return
	}
	for i := range c.pinned {
		e := &c.cells[i]
		if c.isDirty(i) {
			c.markDirty(i)
			e.cache = copyPage(e.cache)
		} else {
			e.cache, e.owned = e.base, false
		}
		e.base = nil
	}
	if invariant.Enabled {
		// A later read of the closed mapping finds wrong bytes.
		poison(c.mapped)
	}
	c.mapped, c.pinned, c.writable = nil, 0, false
}

// poisonByte fills the memory of closed mappings.
const poisonByte = 0xdb
