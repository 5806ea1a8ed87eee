package vfs

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
)

// Renew is the last resort for a file whose stale pages Rewrite cannot replace, because a wrapper hides the file
// and prevents direct writes. It replaces such a file by a synced copy, whose pages and blocks are new, and
// reports whether it did. It leaves all other files alone.
//
// Rewrite cannot do this itself, because open descriptors would go on writing to the old file. The caller must
// have none that it writes to later. A file that cannot be read, or whose copy does not fit, stays as it is, so
// that it can still be recovered or repaired.
func Renew(fsys FS, name string) (renewed bool, err error) {
	from, err := fsys.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return false, err
	}
	isHidden := false
	err = withCache(fsys, name, from, func(c *cachedFile) error {
		isHidden = c.cache == unknownCache(blocksUnknown)
		return nil
	})
	if err != nil || !isHidden {
		return false, errors.Join(err, from.Close())
	}
	temp := name + ".tmp"
	direct, err := takesDirectWrites(fsys, temp)
	if err == nil && !direct {
		renewed, err = copyWhole(fsys, from, temp)
	}
	err = errors.Join(err, from.Close())
	if err == nil && renewed {
		if err = fsys.Rename(temp, name); err == nil {
			return true, fsys.SyncDir(filepath.Dir(name))
		}
	}
	_ = fsys.Remove(temp) // If it stays, the next recovery removes it.
	if IsFull(err) {
		return false, nil
	}
	return false, err
}

// takesDirectWrites finds out with a scratch file whether direct writes pass through fsys. They do if an aligned
// write is accepted, and a misaligned one is refused.
func takesDirectWrites(fsys FS, scratch string) (takes bool, err error) {
	created, err := fsys.OpenFile(scratch, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return false, err
	}
	if err := created.Close(); err != nil {
		return false, err
	}
	f, err := tryDirect(fsys, scratch)
	if f == nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	stage := TakeStage()
	defer stage.Release()
	block := stage[:DirectAlign]
	clear(block)
	for _, p := range [][]byte{block, block[:1]} {
		_, err := f.WriteAt(p, 0)
		if errors.Is(err, syscall.EINVAL) {
			return len(p) == 1, nil
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

// copyWhole writes the content of a file to a new one and syncs that. It reports false if the content cannot be read.
func copyWhole(fsys FS, from File, name string) (copied bool, err error) {
	to, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	stage := TakeStage()
	defer stage.Release()
	for pos := int64(0); ; pos += sectionBytes {
		n, readErr := from.ReadAt(stage[:], pos)
		if readErr != nil && readErr != io.EOF {
			return false, nil
		}
		if _, err := to.WriteAt(stage[:n], pos); err != nil {
			return false, err
		}
		if n < sectionBytes {
			return true, to.Sync()
		}
	}
}
