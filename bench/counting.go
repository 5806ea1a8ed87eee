package bench

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
)

// fileCounts has what a store did with its file system. Accesses to mapped memory are not
// counted.
type fileCounts struct {
	read    atomic.Int64 // bytes of files, and of the names in listed directories
	written atomic.Int64 // bytes
	calls   atomic.Int64
	flushes atomic.Int64 // the calls that make something durable
}

// countingFS counts the operations on another file system. It is safe for concurrent use.
type countingFS struct {
	vfs.Wrapper
	*fileCounts
}

func newCountingFS(inner oncelog.FS) countingFS {
	return countingFS{vfs.Wrapper{FS: inner}, &fileCounts{}}
}

func (c countingFS) Open(name string) (oncelog.File, error) {
	c.calls.Add(1)
	return c.wrap(c.FS.Open(name))
}

func (c countingFS) OpenFile(name string, flag int, perm fs.FileMode) (oncelog.File, error) {
	c.calls.Add(1)
	return c.wrap(c.FS.OpenFile(name, flag, perm))
}

func (c countingFS) wrap(f oncelog.File, err error) (oncelog.File, error) {
	if err != nil {
		return nil, err
	}
	return countingFile{vfs.WrapReads(f), c.fileCounts}, nil
}

func (c countingFS) Remove(name string) error {
	c.calls.Add(1)
	return c.FS.Remove(name)
}

func (c countingFS) Rename(from, to string) error {
	c.calls.Add(1)
	return c.FS.Rename(from, to)
}

func (c countingFS) Mkdir(name string, perm fs.FileMode) error {
	c.calls.Add(1)
	return c.FS.Mkdir(name, perm)
}

func (c countingFS) ReadDir(name string) ([]fs.DirEntry, error) {
	c.calls.Add(1)
	entries, err := c.FS.ReadDir(name)
	for _, e := range entries {
		c.read.Add(int64(len(e.Name())))
	}
	return entries, err
}

func (c countingFS) Stat(name string) (fs.FileInfo, error) {
	c.calls.Add(1)
	return c.FS.Stat(name)
}

func (c countingFS) SyncDir(name string) error {
	c.calls.Add(1)
	c.flushes.Add(1)
	return c.FS.SyncDir(name)
}

func (c countingFS) Lock(name string) (io.Closer, error) {
	c.calls.Add(1)
	return c.FS.Lock(name)
}

// SyncAll counts as the two flushes that it is on the machine.
func (c countingFS) SyncAll(dirs []string) error {
	err := vfs.SyncAll(c.FS, dirs)
	if !errors.Is(err, errors.ErrUnsupported) {
		c.calls.Add(int64(len(dirs)))
		c.flushes.Add(2)
	}
	return err
}

// Link adds a name to a file, if the other file system can.
func (c countingFS) Link(oldname, newname string) error {
	err := vfs.Link(c.FS, oldname, newname)
	if !errors.Is(err, errors.ErrUnsupported) {
		c.calls.Add(1)
	}
	return err
}

// Clone is not supported, so that the bytes of a copy are counted.
func (countingFS) Clone(string, string) error { return errors.ErrUnsupported }

// countingFile counts the operations on a file.
type countingFile struct {
	vfs.ReadWrapper
	*fileCounts
}

func (f countingFile) ReadAt(b []byte, pos int64) (int, error) {
	n, err := f.File.ReadAt(b, pos)
	f.calls.Add(1)
	f.read.Add(int64(n))
	return n, err
}

func (f countingFile) WriteAt(b []byte, pos int64) (int, error) {
	n, err := f.File.WriteAt(b, pos)
	f.calls.Add(1)
	f.written.Add(int64(n))
	return n, err
}

func (f countingFile) WriteVAt(bufs [][]byte, pos int64) (int, error) {
	n, err := f.File.WriteVAt(bufs, pos)
	f.calls.Add(1)
	f.written.Add(int64(n))
	return n, err
}

func (f countingFile) Size() (int64, error) {
	f.calls.Add(1)
	return f.File.Size()
}

func (f countingFile) Truncate(size int64) error {
	f.calls.Add(1)
	return f.File.Truncate(size)
}

func (f countingFile) Allocate(size int64) error {
	f.calls.Add(1)
	return f.File.Allocate(size)
}

func (f countingFile) Sync() error { return f.flush(f.File.Sync) }

func (f countingFile) Datasync() error { return f.flush(f.File.Datasync) }

func (f countingFile) flush(do func() error) error {
	f.calls.Add(1)
	f.flushes.Add(1)
	return do()
}

func (f countingFile) Map(size int64, writable bool) (oncelog.Mapping, error) {
	f.calls.Add(1)
	m, err := f.File.Map(size, writable)
	if err != nil {
		return nil, err
	}
	return countingMapping{m, f.fileCounts}, nil
}

// countingMapping counts the flushes of a mapping.
type countingMapping struct {
	oncelog.Mapping
	*fileCounts
}

func (m countingMapping) Sync(pos, n int64) error {
	m.calls.Add(1)
	m.flushes.Add(1)
	return m.Mapping.Sync(pos, n)
}

// makeDirs creates a directory with its parents.
func makeDirs(fsys oncelog.FS, dir string) error {
	info, err := fsys.Stat(dir)
	switch {
	case err == nil && !info.IsDir():
		return &fs.PathError{Op: "mkdir", Path: dir, Err: fs.ErrExist}
	case err == nil || !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if err := makeDirs(fsys, filepath.Dir(dir)); err != nil {
		return err
	}
	return fsys.Mkdir(dir, 0o755)
}
