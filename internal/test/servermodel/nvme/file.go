package nvme

import (
	"math"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
)

var wholeFile = extent{0, math.MaxInt64}

// file is an open file of an FS.
type file struct {
	vfs.File
	fs       *FS
	inode    *inode
	direct   bool
	hashed   bool // it is the journal
	discards bool // only its length is stored
}

func (f *file) WriteAt(p []byte, pos int64) (int, error) { return f.WriteVAt([][]byte{p}, pos) }

func (f *file) WriteVAt(bufs [][]byte, pos int64) (int, error) {
	size, err := f.store(bufs, pos)
	if err != nil {
		return size, err
	}
	if f.hashed {
		hashed := f.fs.hashes.reserve(f.fs.costs.Hash.Of(int64(size)))
		f.fs.costs.waitUntil(hashed)
	}
	e := extent{pos, pos + int64(size)}
	if f.direct {
		f.writeDirect(e)
	} else {
		f.writeCached(e)
	}
	return size, nil
}

// store changes the content of the file, which takes no time.
func (f *file) store(bufs [][]byte, pos int64) (size int, err error) {
	if !f.discards {
		return f.File.WriteVAt(bufs, pos)
	}
	for _, p := range bufs {
		size += len(p)
	}
	if err := f.File.Allocate(pos + int64(size)); err != nil {
		return 0, err
	}
	return size, nil
}

func (f *file) writeDirect(e extent) {
	f.inode.writing.RLock()
	defer f.inode.writing.RUnlock()
	f.inode.cover(e.to)
	written := f.fs.drive.send(e.to-e.from, f.fs.costs.Direct)
	f.fs.costs.waitUntil(written)
}

func (f *file) writeCached(e extent) {
	f.inode.writing.Lock()
	defer f.inode.writing.Unlock()
	cost := f.fs.costs.Overwrite
	if f.inode.cover(e.to) {
		cost = f.fs.costs.Extend
	}
	f.fs.costs.Spend(cost.Of(e.to - e.from))
	f.inode.markDirty(e)
}

// StartSync implements vfs.StartSync.
func (f *file) StartSync(pos, n int64) error {
	f.inode.submit(&f.fs.drive, extent{pos, pos + n})
	return nil
}

// SyncRange implements vfs.SyncRange.
func (f *file) SyncRange(pos, n int64) error {
	f.inode.sync(&f.fs.drive, extent{pos, pos + n})
	return nil
}

func (f *file) Sync() error {
	f.inode.sync(&f.fs.drive, wholeFile)
	return f.File.Sync()
}

func (f *file) Datasync() error { return f.Sync() }

func (f *file) Allocate(size int64) error {
	f.excludeWrites(f.fs.costs.Metadata)
	return f.File.Allocate(size)
}

func (f *file) excludeWrites(d time.Duration) {
	f.inode.writing.Lock()
	defer f.inode.writing.Unlock()
	f.fs.costs.Spend(d)
}

func (f *file) Truncate(size int64) error {
	f.inode.cut(size)
	return f.File.Truncate(size)
}
