package vfs

import (
	"errors"
	"io/fs"
	"os"
)

// Reserved is a file without meaningful content, which keeps space of a disk for later. It is not safe for concurrent
// use.
type Reserved struct {
	FS   FS
	Path string
	size int64
}

// Size returns how many bytes the file keeps. What an earlier process has left does not count.
func (r *Reserved) Size() int64 { return r.size }

// Grow extends the file to a size. It allocates in steps, because btrfs frees only what was allocated at once, and
// halves a step that does not fit, down to stepMin. After an error the file keeps the steps that have succeeded.
func (r *Reserved) Grow(size, step, stepMin int64) error {
	return r.change(func(f File) error {
		for r.size < size {
			next := min(r.size+step, size)
			err := f.Allocate(next)
			if err == nil {
				r.size = next
				continue
			}
			step /= 2
			if !IsFull(err) || step < stepMin {
				return errors.Join(err, f.Truncate(r.size)) // Some file systems keep a part of the step.
			}
		}
		return nil
	})
}

// Shrink frees all space beyond a size. It creates the file if that is missing.
func (r *Reserved) Shrink(size int64) error {
	err := r.change(func(f File) error { return f.Truncate(size) })
	if err == nil {
		r.size = size
	}
	return err
}

// Sync makes the size of the file durable. A failure loses no data.
func (r *Reserved) Sync() error { return SyncCause(r.change(File.Sync)) }

// Rename gives the file another path.
func (r *Reserved) Rename(path string) error {
	err := r.FS.Rename(r.Path, path)
	if err == nil {
		r.Path = path
	}
	return err
}

// Remove removes the file, if it exists. That may succeed on a disk that is too full for Shrink.
func (r *Reserved) Remove() error {
	if err := r.FS.Remove(r.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	r.size = 0
	return nil
}

func (r *Reserved) change(do func(File) error) error {
	f, err := r.FS.OpenFile(r.Path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(do(f), f.Close())
}
