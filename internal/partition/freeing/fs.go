package freeing

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// smallBytes is the size up to which a file is freed when it is removed.
const smallBytes = 2 << 20

// openFiles counts the files that the Freers of this process hold.
var openFiles atomic.Int64

// openFilesMax limits openFiles. Beyond it, a file is freed when it is removed.
var openFilesMax = sync.OnceValue(func() int64 { return int64(min(vfs.DescriptorsMax()/16, 1024)) })

// deferringFS passes the large segments that are removed through it to a Freer, and follows their directories until
// each removal is durable.
type deferringFS struct {
	vfs.Retry
	freer    *Freer
	mayDefer func() bool
}

// Defer returns a file system that leaves the blocks of large segments to f, while mayDefer returns true. A caller
// that removes a segment through it must then sync through it too: the segment's directory, or the parent of that
// directory after removing it. Otherwise the segment is freed late, and in one piece.
func (f *Freer) Defer(fsys vfs.FS, mayDefer func() bool) vfs.FS {
	relieve := func(err error) bool { return vfs.IsOutOfFiles(err) && f.FreeAll() }
	return &deferringFS{FS: fsys, Relieve: relieve, freer: f, mayDefer: mayDefer}
}

// Remove implements vfs.FS.
func (d *deferringFS) Remove(name string) error {
	h := d.hold(name)
	if err := d.FS.Remove(name); err != nil {
		if h != nil {
			openFiles.Add(-1)
			return errors.Join(err, h.Close())
		}
		return err
	}
	if h != nil {
		d.freer.add(h)
	}
	d.move(name, filepath.Dir(name))
	return nil
}

// hold opens a large segment that is about to be removed. It returns nil for any other file, and after any error,
// because the removal does not depend on it.
func (d *deferringFS) hold(name string) *file {
	parsed, ok := segment.ParseName(filepath.Base(name))
	if !ok || parsed.Kind != segment.KindLog || !d.mayDefer() {
		return nil
	}
	dir := filepath.Dir(name)
	info, err := d.FS.Stat(name)
	if err != nil || info.Size() <= smallBytes || d.lacks(dir, 0) {
		return nil
	}
	if place, err := d.FS.Place(dir); err != nil || place.Kind == vfs.PlaceRemote { // There, an open file keeps a name.
		return nil
	}
	if openFiles.Add(1) <= openFilesMax() {
		if opened, err := d.open(name); err == nil {
			return &file{File: opened, from: d, deadline: time.Now().Add(patience), size: info.Size(), dir: dir}
		}
	}
	openFiles.Add(-1)
	return nil
}

// open opens a file for writing only if it can be shortened, because overlayfs would copy it.
func (d *deferringFS) open(name string) (vfs.File, error) {
	f, err := d.FS.Open(name)
	if err != nil || errors.Is(vfs.CheckOrphan(f), errors.ErrUnsupported) {
		return f, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	return d.FS.OpenFile(name, os.O_RDWR, 0)
}

// lacks reports whether a disk is known to have less than bytes free, apart from what is left to appends.
func (d *deferringFS) lacks(dir string, bytes int64) bool {
	return segment.Shortfall(&segment.Environment{FS: d.FS, Dir: dir}, segment.PieceBytesMax, bytes) > 0
}

// Rename implements vfs.FS.
func (d *deferringFS) Rename(oldname, newname string) error {
	err := d.Retry.Rename(oldname, newname)
	if err == nil {
		d.move(oldname, newname)
	}
	return err
}

// SyncDir implements vfs.FS.
func (d *deferringFS) SyncDir(dir string) error {
	var covered []*file
	d.eachUnsynced(dir, func(h *file) { covered = append(covered, h) })
	err := d.Retry.SyncDir(dir)
	if len(covered) == 0 {
		return err
	}
	outcome := durable
	if err != nil {
		outcome = inDoubt
	}
	d.freer.mu.Lock()
	defer d.freer.mu.Unlock()
	for _, h := range covered {
		h.removal = max(h.removal, outcome)
	}
	return err
}

// move records that the removals in the directory from become durable with a sync of the directory to.
func (d *deferringFS) move(from, to string) {
	d.eachUnsynced(from, func(h *file) { h.dir = filepath.Clean(to) })
}

// eachUnsynced calls do, with the lock of the Freer held, for the files whose removal waits for a sync of dir.
func (d *deferringFS) eachUnsynced(dir string, do func(*file)) {
	if d.freer.Backlog() == 0 {
		return
	}
	dir = filepath.Clean(dir)
	d.freer.mu.Lock()
	defer d.freer.mu.Unlock()
	for _, h := range d.freer.files {
		if h.from == d && h.removal == unsynced && h.dir == dir {
			do(h)
		}
	}
}
