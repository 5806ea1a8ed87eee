package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
)

// A new store or log is closed to other users, which are those that are neither the owner nor in the group. Normally
// the mode of its directory does that alone. The files keep the usual modes, so one chmod opens or closes all of them,
// and the files that an open store of an earlier release adds stay readable.
//
// Some directories must keep their mode, because they have another owner or other files. There the lock file is closed
// instead, and on Linux each entry that is created beside it is closed too; see inheritClosed.

// OthersAccess has the permissions of other users.
const OthersAccess fs.FileMode = 0o007

// The names of the lock files of a store and of a log.
const (
	StoreLock = ".lock"
	LogLock   = "oncelog.lock"
)

// VolumeEntries are the entries that file systems put on a new volume.
var VolumeEntries = []string{"lost+found", ".snapshot", ".zfs"}

// IsClosed reports whether a file or directory with this mode admits only its owner and its group.
func IsClosed(mode fs.FileMode) bool { return mode&OthersAccess == 0 }

// MkdirClosed creates the directory of a store or a log. Its group gets access only if the parent is set up to be
// shared with a group, because on some systems all users have the same one.
func MkdirClosed(fsys FS, dir string) error {
	parent, err := fsys.Stat(filepath.Dir(filepath.Clean(dir)))
	if err != nil {
		return fsys.Mkdir(dir, 0o700) // It reports the cause with the right name.
	}
	mode := parent.Mode()
	groupWrites := mode&0o020 != 0 && mode&0o002 == 0
	if groupWrites || mode&fs.ModeSetgid != 0 {
		return fsys.Mkdir(dir, 0o750)
	}
	return fsys.Mkdir(dir, 0o700)
}

// CloseNew closes a directory to other users, unless isData reports that one of its entries belongs to a store or a
// log. The caller holds the lock file with the name lock. A file system without permissions is no error.
func CloseNew(fsys FS, dir, lock string, isData func(fs.DirEntry) bool) error {
	info, err := fsys.Stat(dir)
	if err != nil || IsClosed(info.Mode()) {
		return err
	}
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	isShared := info.Mode()&fs.ModeSticky != 0
	for _, e := range entries {
		if e.Name() == lock || slices.Contains(VolumeEntries, e.Name()) {
			continue
		}
		if isData(e) {
			return nil
		}
		isShared = true
	}
	if !isShared {
		err = closeEntry(fsys, dir)
	}
	if isShared || keepsMode(err) {
		err = closeEntry(fsys, filepath.Join(dir, lock))
	}
	if err != nil && !keepsMode(err) {
		return fmt.Errorf("close the directory to other users: %w", err)
	}
	return nil
}

func closeEntry(fsys FS, name string) error {
	info, err := fsys.Stat(name)
	if err != nil {
		return err
	}
	return Chmod(fsys, name, info.Mode()&^OthersAccess)
}

// keepsMode reports whether an error of Chmod means that this process can never change the mode.
func keepsMode(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL)
}
