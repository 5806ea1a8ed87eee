package vfs

import (
	"syscall"
	"unsafe"
)

// A Mem models direct writes as a disk with a volatile cache shows them. They must be aligned to
// sectors. Reads see them at once, but until the next sync a power loss keeps any subset of their
// sectors. Unlike other writes they are not in the page cache, so reads no longer see what a failed
// sync has lost of them. SetTuning enables them.

// writeDirect is writeAt for a file that was opened for direct writes.
func (c *content) writeDirect(s *space, p []byte, pos int64) (n int, err error) {
	if (int64(uintptr(unsafe.Pointer(unsafe.SliceData(p))))|pos|int64(len(p)))%sectorSize != 0 {
		return 0, syscall.EINVAL
	}
	for n < len(p) {
		at := pos + int64(n)
		i := int(at / pageSize)
		cached := i < c.pinned || i < len(c.cells) && c.cells[i].dirty && !c.cells[i].uncached
		step, err := c.writeAt(s, p[n:min(len(p), n+pageSize-int(at%pageSize))], at)
		if n += step; err != nil {
			return n, err
		}
		c.cells[i].uncached, c.cells[i].stale = !cached, false
	}
	return n, nil
}
