package vfs

import (
	"io"
	"io/fs"
)

// Retry is a file system that repeats a failed operation after Relieve has removed the
// cause. It never repeats the sync of a file.
type Retry struct {
	FS
	// Relieve tries to remove the cause of an error and reports whether it did. It is
	// called without a lock held, possibly by several goroutines, and again if the next
	// attempt fails too.
	Relieve func(error) bool
	// Writes enables retries for operations on open files too. They change files in
	// place, so a repeated operation completes the first one.
	Writes bool
}

// again repeats an operation until it succeeds or Relieve returns false.
func (r *Retry) again(do func() error) error {
	err := do()
	for err != nil && r.Relieve(err) {
		err = do()
	}
	return err
}

// Open implements FS.
func (r *Retry) Open(name string) (f File, err error) {
	err = r.again(func() error { f, err = r.FS.Open(name); return err })
	return f, err
}

// OpenFile implements FS.
func (r *Retry) OpenFile(name string, flag int, perm fs.FileMode) (f File, err error) {
	err = r.again(func() error { f, err = r.FS.OpenFile(name, flag, perm); return err })
	if err == nil && r.Writes {
		f = &retryFile{FileWrapper{f}, r}
	}
	return f, err
}

// Rename implements FS.
func (r *Retry) Rename(oldname, newname string) error {
	return r.again(func() error { return r.FS.Rename(oldname, newname) })
}

// Mkdir implements FS.
func (r *Retry) Mkdir(name string, perm fs.FileMode) error {
	return r.again(func() error { return r.FS.Mkdir(name, perm) })
}

// ReadDir implements FS.
func (r *Retry) ReadDir(name string) (list []fs.DirEntry, err error) {
	err = r.again(func() error { list, err = r.FS.ReadDir(name); return err })
	return list, err
}

// SyncDir implements FS. It is repeated only if the directory could not be opened, so
// that nothing was synced.
func (r *Retry) SyncDir(name string) error {
	err := r.FS.SyncDir(name)
	for IsOutOfFiles(err) && r.Relieve(err) {
		err = r.FS.SyncDir(name)
	}
	return err
}

// Link implements linker.
func (r *Retry) Link(oldname, newname string) error {
	return r.again(func() error { return Link(r.FS, oldname, newname) })
}

// Clone implements linker.
func (r *Retry) Clone(oldname, newname string) error {
	return r.again(func() error { return Clone(r.FS, oldname, newname) })
}

// Lock implements FS.
func (r *Retry) Lock(name string) (l io.Closer, err error) {
	err = r.again(func() error { l, err = r.FS.Lock(name); return err })
	return l, err
}

// retryFile is a file of a Retry with Writes set.
type retryFile struct {
	FileWrapper
	retry *Retry
}

func (f *retryFile) WriteAt(p []byte, pos int64) (n int, err error) {
	err = f.retry.again(func() error { n, err = f.File.WriteAt(p, pos); return err })
	return n, err
}

func (f *retryFile) WriteVAt(bufs [][]byte, pos int64) (n int, err error) {
	err = f.retry.again(func() error { n, err = f.File.WriteVAt(bufs, pos); return err })
	return n, err
}

func (f *retryFile) Truncate(size int64) error {
	return f.retry.again(func() error { return f.File.Truncate(size) })
}

func (f *retryFile) Allocate(size int64) error {
	return f.retry.again(func() error { return f.File.Allocate(size) })
}

// Resolve implements the function Resolve.
func (r *Retry) Resolve(name string) (string, error) { return Resolve(r.FS, name) }
