package segment

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/vfs"
)

// writableFile is the .log file of an unsealed segment. Files may close its descriptor
// while it is idle, and the next use opens it again. Without Files the descriptor stays
// open until Close.
//
// If the system fails to write data back to the device, it may report the error only to
// descriptors that were open at that time. Therefore a descriptor that was used for
// writing stays open until the next sync.
type writableFile struct {
	// Set by newWritable.
	segment *Segment
	write   bool // false in a read-only log

	open   atomic.Pointer[descriptor]
	used   atomic.Bool  // used since the last check of Files
	writes atomic.Int64 // completed
	synced atomic.Int64 // how many of them a sync has covered, at least

	mu     sync.Mutex // guards opening and closing the descriptor; held during I/O
	closed bool       // no more descriptors may be opened
}

// descriptor is an open file with a reference count for its users and its owner.
type descriptor struct {
	vfs.File
	refs atomic.Int32 // 0: closed
}

var _ vfs.File = (*writableFile)(nil)

func (s *Segment) openLog(write bool) (vfs.File, error) {
	if write {
		return s.env.FS.OpenFile(s.Path(KindLog), os.O_RDWR, 0)
	}
	f, err := s.env.FS.Open(s.Path(KindLog))
	if err != nil {
		return nil, err
	}
	if err := s.Unreplaced(); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// newWritable returns the file of s with the open file f. The caller must not use f afterwards, because
// Files may close it at any time.
func newWritable(s *Segment, f vfs.File, write bool) *writableFile {
	w := &writableFile{segment: s, write: write}
	d := &descriptor{File: f}
	d.refs.Store(1)
	w.open.Store(d)
	if files := s.env.Files; files != nil {
		files.active.add(w)
	}
	return w
}

// acquire returns the open descriptor. It takes a lock only if none is open. The caller
// must release the descriptor.
func (w *writableFile) acquire() (*descriptor, error) {
	if d := w.open.Load(); d != nil && tryRef(&d.refs) {
		if !w.used.Load() {
			w.used.Store(true)
		}
		return d, nil
	}
	d, opened, err := w.reopen()
	if opened {
		w.segment.env.Files.active.add(w)
	}
	return d, err
}

func (w *writableFile) reopen() (d *descriptor, opened bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.reopenLocked()
}

func (w *writableFile) reopenLocked() (d *descriptor, opened bool, err error) {
	if d := w.open.Load(); d != nil && tryRef(&d.refs) {
		return d, false, nil
	}
	if w.closed {
		return nil, false, ErrGone
	}
	f, err := w.segment.openLog(w.write)
	if err != nil {
		return nil, false, fmt.Errorf("open segment %d again: %w", w.segment.Base, err)
	}
	d = &descriptor{File: f}
	d.refs.Store(2)
	w.open.Store(d)
	return d, true, nil
}

func (d *descriptor) release() error {
	if d.refs.Add(-1) > 0 {
		return nil
	}
	return d.Close()
}

// recent implements evictable.
func (w *writableFile) recent() bool { return w.used.Swap(false) || w.dirty() }

// evict implements evictable.
func (w *writableFile) evict() bool {
	if !w.mu.TryLock() { // it is being opened
		return false
	}
	defer w.mu.Unlock()
	d := w.open.Load()
	if d == nil || w.closed {
		return true
	}
	if !d.refs.CompareAndSwap(1, 0) {
		return false
	}
	if w.dirty() { // written since the caller's check
		d.refs.Store(1)
		return false
	}
	_ = d.Close() // all data is synced, so an error loses nothing
	w.open.Store(nil)
	return true
}

// syncLog makes the log sync the file, so that it can be closed.
func (w *writableFile) syncLog(wait bool) {
	writes := w.writes.Load() // first, because the sync can miss a concurrent write
	if w.segment.env.SyncLog(wait) {
		w.synced.Store(writes)
	}
}

// dirty reports whether the file was written since the last sync.
func (w *writableFile) dirty() bool { return w.synced.Load() < w.writes.Load() }

// keep opens the file and keeps it open until Close, for readers that continue after its
// name may refer to another file. If it cannot be opened, readers get ErrGone.
func (w *writableFile) keep() {
	if files := w.segment.env.Files; files != nil {
		files.active.forget(w)
	}
	w.mu.Lock()
	d, _, err := w.reopenLocked()
	w.closed = true
	w.mu.Unlock()
	if err == nil {
		_ = d.release() // the reference of the file itself remains
	}
}

// Close implements vfs.File.
func (w *writableFile) Close() error {
	if files := w.segment.env.Files; files != nil {
		files.active.forget(w)
	}
	w.mu.Lock()
	w.closed = true
	d := w.open.Swap(nil)
	w.mu.Unlock()
	if d == nil {
		return nil
	}
	return d.release()
}

// wrote marks the file as dirty. It is called after the write and before the descriptor
// is released, so that neither a sync nor evict misses it.
func (w *writableFile) wrote() { w.writes.Add(1) }

// Name implements vfs.File.
func (w *writableFile) Name() string { return w.segment.Path(KindLog) }

// ReadAt implements vfs.File.
func (w *writableFile) ReadAt(p []byte, pos int64) (int, error) {
	d, err := w.acquire()
	if err != nil {
		return 0, err
	}
	n, err := d.ReadAt(p, pos)
	if e := d.release(); e != nil {
		err = errors.Join(err, e)
	}
	return n, err
}

// WriteAt implements vfs.File.
func (w *writableFile) WriteAt(p []byte, pos int64) (int, error) {
	d, err := w.acquire()
	if err != nil {
		return 0, err
	}
	n, err := d.WriteAt(p, pos)
	w.wrote()
	return n, errors.Join(err, d.release())
}

// WriteVAt implements vfs.File.
func (w *writableFile) WriteVAt(bufs [][]byte, pos int64) (int, error) {
	d, err := w.acquire()
	if err != nil {
		return 0, err
	}
	n, err := d.WriteVAt(bufs, pos)
	w.wrote()
	return n, errors.Join(err, d.release())
}

// Size implements vfs.File.
func (w *writableFile) Size() (int64, error) {
	d, err := w.acquire()
	if err != nil {
		return 0, err
	}
	size, err := d.Size()
	return size, errors.Join(err, d.release())
}

// Truncate implements vfs.File.
func (w *writableFile) Truncate(size int64) error {
	d, err := w.acquire()
	if err != nil {
		return err
	}
	err = d.Truncate(size)
	w.wrote()
	return errors.Join(err, d.release())
}

// Allocate implements vfs.File. It changes no data, so it does not mark the file as
// dirty.
func (w *writableFile) Allocate(size int64) error {
	d, err := w.acquire()
	if err != nil {
		return err
	}
	return errors.Join(d.Allocate(size), d.release())
}

// Sync implements vfs.File.
func (w *writableFile) Sync() error { return w.sync(vfs.File.Sync) }

// Datasync implements vfs.File.
func (w *writableFile) Datasync() error { return w.sync(vfs.File.Datasync) }

func (w *writableFile) sync(do func(vfs.File) error) error {
	d, err := w.acquire()
	if err != nil {
		return err
	}
	writes := w.writes.Load() // first, because the sync can miss a concurrent write
	err = do(d.File)
	w.synced.Store(writes)
	return errors.Join(err, d.release())
}

// StartSync implements vfs.StartSync.
func (w *writableFile) StartSync(pos, n int64) error { return w.writeOut(vfs.StartSync, pos, n) }

// SyncRange implements vfs.SyncRange.
func (w *writableFile) SyncRange(pos, n int64) error { return w.writeOut(vfs.SyncRange, pos, n) }

// writeOut calls do with the open descriptor. A file without one is synced or given up.
func (w *writableFile) writeOut(do func(f vfs.File, pos, n int64) error, pos, n int64) error {
	d := w.open.Load()
	if d == nil || !tryRef(&d.refs) {
		return nil
	}
	return errors.Join(do(d.File, pos, n), d.release())
}

// Map implements vfs.File. The mapping does not need the descriptor.
func (w *writableFile) Map(size int64, writable bool) (vfs.Mapping, error) {
	d, err := w.acquire()
	if err != nil {
		return nil, err
	}
	m, err := d.Map(size, writable)
	return m, errors.Join(err, d.release())
}

// OpenWindow implements vfs.OpenWindow. The window does not need the descriptor.
func (w *writableFile) OpenWindow(pos, size int64) (vfs.Window, error) {
	d, err := w.acquire()
	if err != nil {
		return nil, err
	}
	window, err := vfs.OpenWindow(d.File, pos, size)
	_ = d.release() // it closes only a file that is given up
	return window, err
}

// SendFile implements vfs.SendFile.
func (w *writableFile) SendFile(socket uintptr, pos int64, n int) (int, error) {
	d, err := w.acquire()
	if err != nil {
		return 0, err
	}
	sent, err := vfs.SendFile(d.File, socket, pos, n)
	_ = d.release() // it closes only a file that is given up
	return sent, err
}
