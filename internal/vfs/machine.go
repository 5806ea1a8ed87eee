package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// ErrNotRegular: the name refers to a pipe, a device or the like instead of a file.
var ErrNotRegular = errors.New("not a regular file")

// checkRegular returns an error unless an open file is a regular one. A directory can be opened
// for reading, and would fail only at the first read.
func checkRegular(f *os.File, name string) error {
	info, err := f.Stat()
	switch {
	case err != nil:
		return err
	case info.IsDir():
		return &fs.PathError{Op: "open", Path: name, Err: syscall.EISDIR}
	case !info.Mode().IsRegular():
		return &fs.PathError{Op: "open", Path: name, Err: ErrNotRegular}
	}
	return nil
}

// stillNamed reports whether a name still refers to an open file.
func stillNamed(f *os.File, name string) (bool, error) {
	open, err := f.Stat()
	if err != nil {
		return false, err
	}
	named, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && os.SameFile(open, named), err
}
