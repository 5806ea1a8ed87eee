package costs

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
)

// disk is a file system in memory that counts its calls, its flushes and its bytes.
type disk struct {
	*oncelog.MemFS
	ignored []string // the names of files that are not counted
	// hasWindows lets segments be mapped, which MemFS does not offer.
	hasWindows bool

	calls, flushes, read, written atomic.Int64
	mapped                        atomic.Int64 // the memory that MemFS has allocated for mappings, which a real file system does not need
}

// addTo adds the counts since the disk was created.
func (d *disk) addTo(c *counts) {
	c[calls] += d.calls.Load()
	c[flushes] += d.flushes.Load()
	c[read] += d.read.Load()
	c[written] += d.written.Load()
}

// call counts a call, and returns the file system that serves it.
func (d *disk) call() *oncelog.MemFS {
	d.calls.Add(1)
	return d.MemFS
}

func (d *disk) flush() {
	d.calls.Add(1)
	d.flushes.Add(1)
}

func (d *disk) Open(name string) (oncelog.File, error) { return d.OpenFile(name, os.O_RDONLY, 0) }

func (d *disk) OpenFile(name string, flag int, perm fs.FileMode) (oncelog.File, error) {
	if slices.Contains(d.ignored, name) {
		return d.MemFS.OpenFile(name, flag, perm)
	}
	f, err := d.call().OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &file{f, d}, nil
}

func (d *disk) Remove(name string) error                   { return d.call().Remove(name) }
func (d *disk) Rename(from, to string) error               { return d.call().Rename(from, to) }
func (d *disk) Link(from, to string) error                 { return d.call().Link(from, to) }
func (d *disk) Mkdir(name string, perm fs.FileMode) error  { return d.call().Mkdir(name, perm) }
func (d *disk) ReadDir(name string) ([]fs.DirEntry, error) { return d.call().ReadDir(name) }
func (d *disk) Stat(name string) (fs.FileInfo, error)      { return d.call().Stat(name) }

func (d *disk) SyncDir(name string) error {
	d.flush()
	return d.MemFS.SyncDir(name)
}

// CanSyncAll offers one flush for many directories, as Linux does.
func (d *disk) CanSyncAll(string) bool { return true }

// SyncAll only counts, because no operation of this suite loses power.
func (d *disk) SyncAll([]string) error {
	d.flush()
	return nil
}

type file struct {
	oncelog.File
	disk *disk
}

// call counts a call, and returns the file that serves it.
func (f *file) call() oncelog.File {
	f.disk.calls.Add(1)
	return f.File
}

func (f *file) Unwrap() oncelog.File      { return f.File }
func (f *file) Size() (int64, error)      { return f.call().Size() }
func (f *file) Truncate(size int64) error { return f.call().Truncate(size) }
func (f *file) Allocate(size int64) error { return f.call().Allocate(size) }
func (f *file) Close() error              { return f.call().Close() }
func (f *file) Datasync() error           { return f.Sync() }

func (f *file) Sync() error {
	f.disk.flush()
	return f.File.Sync()
}

func (f *file) ReadAt(b []byte, pos int64) (int, error) {
	n, err := f.call().ReadAt(b, pos)
	f.disk.read.Add(int64(n))
	return n, err
}

func (f *file) WriteAt(b []byte, pos int64) (int, error) {
	n, err := f.call().WriteAt(b, pos)
	f.disk.written.Add(int64(n))
	return n, err
}

func (f *file) WriteVAt(buffers [][]byte, pos int64) (int, error) {
	n, err := f.call().WriteVAt(buffers, pos)
	f.disk.written.Add(int64(n))
	return n, err
}

func (f *file) Map(size int64, writable bool) (oncelog.Mapping, error) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	m, err := f.call().Map(size, writable)
	runtime.ReadMemStats(&after)
	f.disk.mapped.Add(int64(after.TotalAlloc - before.TotalAlloc))
	if err != nil {
		return nil, err
	}
	return &mapping{m, f.disk}, nil
}

func (f *file) OpenWindow(_, _ int64) (vfs.Window, error) {
	if !f.disk.hasWindows {
		return nil, errors.ErrUnsupported
	}
	return window{f}, nil
}

// window counts each question to the kernel as a call, which reads nothing.
type window struct{ file *file }

func (w window) Load(pos, n int64) ([]byte, error) {
	b := make([]byte, n)
	w.file.disk.mapped.Add(n)
	_, err := w.file.call().ReadAt(b, pos)
	return b, err
}

func (window) Close() error { return nil }

type mapping struct {
	oncelog.Mapping
	disk *disk
}

// Populate counts as a read of the whole mapping.
func (m *mapping) Populate() error {
	m.disk.calls.Add(1)
	m.disk.read.Add(int64(len(m.Bytes())))
	return m.Mapping.Populate()
}

func (m *mapping) Sync(pos, n int64) error {
	m.disk.flush()
	return m.Mapping.Sync(pos, n)
}
