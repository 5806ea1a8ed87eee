package nvme

import (
	"sync"
	"time"
)

// inode is what the kernel knows about a file.
type inode struct {
	// writing is held during a write. Only direct writes share it.
	writing sync.RWMutex

	mu      sync.Mutex // guards the fields below, and is never held while time passes
	end     int64      // of the bytes that were ever written
	dirty   extents
	grown   bool      // the next sync needs a commit of the file system
	written time.Time // when the drive will have written all that was submitted
}

// cover records a write up to a position, and reports whether it needs new pages and blocks.
func (n *inode) cover(end int64) (extends bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if end <= n.end {
		return false
	}
	n.end = end
	n.grown = true
	return true
}

// cut forgets all bytes from a position on.
func (n *inode) cut(size int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dirty.remove(extent{size, wholeFile.to})
	n.end = min(n.end, size)
}

func (n *inode) markDirty(e extent) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dirty.add(e)
}

// submit sends the dirty bytes of an extent to the drive, and does not wait until they are written.
func (n *inode) submit(d *drive, e extent) {
	n.mu.Lock()
	size := n.dirty.remove(e)
	n.mu.Unlock()
	if size == 0 {
		return
	}
	written := d.send(size, d.costs.Submit)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.written = latest(n.written, written)
}

// sync waits until an extent is durable.
func (n *inode) sync(d *drive, e extent) {
	d.costs.Spend(d.costs.Sync)
	n.submit(d, e)
	n.mu.Lock()
	written := n.written
	needsCommit := n.grown
	if len(n.dirty) == 0 { // Otherwise some new blocks may still be unwritten.
		n.grown = false
	}
	n.mu.Unlock()
	d.costs.waitUntil(written)
	if needsCommit {
		d.commit()
	} else {
		d.flush()
	}
}
