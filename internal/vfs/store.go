package vfs

import (
	"github.com/oncelog/oncelog/internal/basics/invariant"
)

// This file moves the content of files from the cache to the disk.

// isDirty reports whether the cache has changes of page i that were not stored yet. After
// a failed sync a page can be clean although it is not on disk.
func (c *content) isDirty(i int) bool {
	e := &c.cells[i]
	if e.dirty || i >= c.pinned {
		return e.dirty
	}
	if equalShared(e.cache, e.base) {
		return false
	}
	invariant.Check(c.writable, "page %d was written through a read-only mapping", i)
	return true
}

// freeze returns the current content of page i as a page that never changes.
func (c *content) freeze(i int) *page {
	e := &c.cells[i]
	if i < c.pinned {
		return copyPage(e.cache)
	}
	e.owned = false
	return e.cache
}

// markClean marks page i, which must be frozen, as stored.
func (c *content) markClean(i int, frozen *page) {
	e := &c.cells[i]
	e.dirty, e.uncached = false, false
	if i < c.pinned {
		e.base = frozen
	}
}

// sync stores all changes.
func (c *content) sync() {
	c.syncSize()
	c.syncPages(c.dirtyFrom, c.dirtyTo)
	c.syncPages(0, c.pinned)
	c.dirtyFrom, c.dirtyTo = 0, 0
	for n := len(c.cells); n > c.pinned && n > pages(c.size) && c.cells[n-1] == (cell{}); n-- {
		c.cells = c.cells[:n-1]
	}
}

// syncPages stores the pages [from, to).
func (c *content) syncPages(from, to int) {
	for i := from; i < to; i++ {
		if c.isDirty(i) {
			p := c.freeze(i)
			if !c.cells[i].stale {
				c.cells[i].disk = p
			}
			c.markClean(i, p)
		}
	}
}

// syncSize stores the length before any page, so that truncated content disappears even
// if a later page is not stored now. If only a failed sync covered the change of the
// length, the length on disk stays the same.
func (c *content) syncSize() {
	if !c.sizeDirty {
		return
	}
	for i := int(c.low / pageSize); c.low < c.diskSize && i < len(c.cells); i++ {
		c.cells[i].disk = cutPage(c.cells[i].disk, cutAt(c.low, i))
	}
	c.diskSize, c.sizeDirty = c.size, false
	c.low = c.size
}

// image is the content of a file after a power loss.
type image struct {
	pages []*page // missing pages are zeros
	size  int64
	// cut is set if a shorter length that the file had meanwhile is stored too.
	cut bool
}

// image returns a random valid state of the disk. A file that grew can have any length up
// to the current one, and its lost pages have their old content on disk or zeros. A file
// that was truncated has either its old length and content, or the shorter length and
// then any valid growth.
func (c *content) image(l *lottery) image {
	l.nextFile()
	m := image{size: c.diskSize}
	pending := c.sizeDirty && c.low < c.diskSize
	m.cut = pending && l.keeps()
	if c.sizeDirty && (m.cut || !pending) {
		m.size = l.between(c.low, c.size)
	}
	m.pages = make([]*page, min(pages(m.size), len(c.cells)))
	for i := range m.pages {
		old := c.cells[i].disk
		start := int64(i) * pageSize
		if m.cut {
			old = cutPage(old, cutAt(c.low, i))
		}
		m.pages[i] = old
		// Until a truncation is stored, its freed blocks belong to the old file and
		// cannot have new content.
		if pending && !m.cut && start+pageSize > c.low || start >= c.size || !c.isDirty(i) || c.cells[i].stale {
			continue
		}
		m.pages[i] = l.page(old, func() *page { return c.freeze(i) })
	}
	if last := len(m.pages) - 1; last >= 0 {
		m.pages[last] = cutPage(m.pages[last], cutAt(m.size, last))
	}
	return m
}

// become sets the state of the disk to an image. It does not change the cache.
func (c *content) become(m image) {
	c.grow(len(m.pages))
	for i := range c.cells {
		if i < len(m.pages) {
			c.cells[i].disk = m.pages[i]
		} else {
			c.cells[i].disk = nil
		}
	}
	c.diskSize = m.size
}

// failSync is a failed sync. It stores a part of the changes and marks all pages clean,
// so that no later sync stores the rest.
func (c *content) failSync(l *lottery) {
	c.become(c.image(l))
	for i := range c.cells {
		if e := &c.cells[i]; e.uncached && i >= c.pinned {
			e.cache, e.owned = e.disk, false
		}
		if e := &c.cells[i]; c.isDirty(i) {
			e.stale = e.disk == nil && !e.uncached && i < pages(c.size)
			c.markClean(i, c.freeze(i))
		}
	}
	c.dirtyFrom, c.dirtyTo = 0, 0
	c.low, c.sizeDirty = min(c.size, c.diskSize), false
}

// writeBack stores some pages, as a kernel can do at any time.
func (c *content) writeBack(l *lottery) {
	m := c.image(l)
	pending := c.sizeDirty && c.low < c.diskSize
	c.become(m)
	if !pending || m.cut {
		c.low = min(c.size, c.diskSize)
	}
}

// crashed returns the content after a power loss.
func (c *content) crashed(l *lottery) *content {
	m := c.image(l)
	d := &content{
		cells:    make([]cell, len(m.pages)),
		size:     m.size,
		diskSize: m.size,
		low:      m.size,
		modified: c.modified,
		reserved: min(c.reserved, pages(m.size)),
	}
	for i, p := range m.pages {
		d.cells[i] = cell{cache: p, disk: p, charged: p != nil}
	}
	d.recount()
	return d
}

// killed returns the content after the end of the process: it has the same cache, and
// unstored changes remain unstored. No sync reports an earlier error any more.
func (c *content) killed() *content {
	d := &content{
		cells:     make([]cell, len(c.cells)),
		dirtyFrom: c.dirtyFrom, dirtyTo: c.dirtyTo,
		size: c.size, diskSize: c.diskSize, low: c.low, sizeDirty: c.sizeDirty,
		modified: c.modified,
		reserved: c.reserved,
	}
	for i := range c.cells {
		e := &c.cells[i]
		dirty := c.isDirty(i)
		p := e.base
		if dirty || i >= c.pinned {
			p = c.freeze(i)
		}
		d.cells[i] = cell{cache: p, disk: e.disk, charged: e.charged, stale: e.stale}
		if dirty {
			d.markDirty(i)
		}
	}
	if c.errors.unseen {
		d.errors = c.errors
	}
	d.recount()
	return d
}

// recount computes charged again.
func (c *content) recount() {
	c.charged = c.reserved
	for i := c.reserved; i < len(c.cells); i++ {
		if c.cells[i].charged {
			c.charged++
		}
	}
}
