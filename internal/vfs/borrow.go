package vfs

import (
	"errors"
	"io"
	"io/fs"
)

// Borrow shows other processes that the caller reads a directory, until it closes the result or
// ends. It needs only the permission to read, never waits, and keeps no one out. Most systems return
// errors.ErrUnsupported.
func Borrow(fsys FS, dir string) (io.Closer, error) {
	if l, ok := fsys.(lender); ok {
		return l.Borrow(dir)
	}
	return nil, &fs.PathError{Op: "borrow", Path: dir, Err: errors.ErrUnsupported}
}

// Borrowed reports whether a directory is known to be borrowed.
func Borrowed(fsys FS, dir string) bool {
	l, ok := fsys.(lender)
	return ok && l.Borrowed(dir)
}

// Borrow implements lender.
func (r *Retry) Borrow(dir string) (loan io.Closer, err error) {
	err = r.again(func() error { loan, err = Borrow(r.FS, dir); return err })
	return loan, err
}

// Borrowed implements lender.
func (r *Retry) Borrowed(dir string) bool { return Borrowed(r.FS, dir) }
