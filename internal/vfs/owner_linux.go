package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// tempSuffix is the suffix of a file that will replace the file without it.
const tempSuffix = ".tmp"

// createTries is the largest number of attempts to open or create a file while others
// create and remove it. The last attempt lets the system decide, because the name can be
// a broken symbolic link.
const createTries = 4

// openOrCreate opens or creates a file. A new file gets the owner, group and mode that
// the user of the directory needs. Otherwise a server could not open its files after root
// has repaired its directory.
func openOrCreate(name string, flag int, perm fs.FileMode) (*os.File, error) {
	if flag&os.O_CREATE == 0 {
		return os.OpenFile(name, flag, perm)
	}
	for try := range createTries {
		if flag&os.O_EXCL == 0 && (try > 0 || flag&os.O_TRUNC == 0) { // with O_TRUNC the file is usually new
			f, err := os.OpenFile(name, flag&^os.O_CREATE, perm)
			if !errors.Is(err, fs.ErrNotExist) {
				return f, err
			}
		}
		perm = inheritClosed(name, perm)
		f, err := os.OpenFile(name, flag|os.O_EXCL, perm)
		if err == nil {
			if err = handOver(f, name, perm); err == nil {
				return f, nil
			}
			return nil, errors.Join(err, f.Close())
		}
		if flag&os.O_EXCL != 0 || !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	return os.OpenFile(name, flag, perm)
}

// makeDir creates a directory with owner, group and mode in the same way.
func makeDir(name string, perm fs.FileMode) error {
	perm = inheritClosed(name, perm)
	if err := os.Mkdir(name, perm); err != nil {
		return err
	}
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0) // or package os sets it, and clears it again
	if err != nil {
		return err
	}
	return errors.Join(handOver(f, name, perm), f.Close())
}

// inheritClosed returns the permissions for a new entry. They leave out other users if a lock file beside it does.
func inheritClosed(name string, perm fs.FileMode) fs.FileMode {
	if IsClosed(perm) {
		return perm
	}
	for _, lock := range [...]string{StoreLock, LogLock} {
		var stat syscall.Stat_t
		err := syscall.Stat(filepath.Join(filepath.Dir(name), lock), &stat)
		if err == nil && IsClosed(fs.FileMode(stat.Mode)) {
			return perm &^ OthersAccess
		}
	}
	return perm
}

// handOver sets the owner, group and mode of a new file. They are those of the file that
// it will replace, or otherwise the owner and group of the directory, with access for the
// group if the group may write to the directory. Changes that the system does not allow
// to an unprivileged process are skipped. A file that was asked for as private stays so.
func handOver(f *os.File, name string, perm fs.FileMode) error {
	created, err := f.Stat()
	if err != nil {
		return err
	}
	mode := created.Mode()
	var model fs.FileInfo
	if replaced, ok := strings.CutSuffix(name, tempSuffix); ok {
		model, _ = os.Stat(replaced) // nil if there is none
	}
	if model != nil && model.Mode().IsRegular() {
		mode = model.Mode()
	} else if model, err = os.Stat(filepath.Dir(name)); err != nil {
		return err
	} else if model.Mode()&groupWrite != 0 {
		mode |= mode >> 3 & groupAll
	}
	if IsPrivate(perm) {
		mode &^= othersAll
	}
	have, want := created.Sys().(*syscall.Stat_t), model.Sys().(*syscall.Stat_t)
	if have.Uid != want.Uid || have.Gid != want.Gid {
		err := f.Chown(int(want.Uid), int(want.Gid))
		if errors.Is(err, fs.ErrPermission) {
			err = f.Chown(-1, int(want.Gid)) // allowed for members of the group
		}
		if err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	if mode == created.Mode() {
		return nil
	}
	return f.Chmod(mode)
}

const (
	groupWrite fs.FileMode = 0o020
	groupAll   fs.FileMode = 0o070
)
