package logdir

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/oncelog/oncelog/internal/partition/layout"
	"github.com/oncelog/oncelog/internal/vfs"
)

// LockName is the name of the lock file in the directory of a log.
const LockName = layout.LogLock

// Lock is the lock on the directory of a log.
type Lock struct {
	fs     vfs.FS
	path   string
	held   io.Closer
	tenure *vfs.Tenure
}

// TakeLock locks the directory of a log. It never waits. An error that wraps vfs.ErrLocked names the
// process that has the lock.
func TakeLock(fsys vfs.FS, dir string) (*Lock, error) {
	path := filepath.Join(dir, LockName)
	held, err := fsys.Lock(path)
	if err != nil {
		return nil, err
	}
	tenure, err := vfs.BeginTenure(fsys, path)
	if err != nil {
		return nil, errors.Join(err, held.Close())
	}
	return &Lock{fs: fsys, path: path, held: held, tenure: tenure}, nil
}

// Check returns an error if the path of the directory no longer leads to the locked file. Another log may be at
// that path then, and a writer that goes on would change its files. A nil Lock has nothing to check.
func (l *Lock) Check() error {
	if l == nil {
		return nil
	}
	return l.tenure.Check()
}

// Release unlocks the directory. It removes the file first, so that it cannot remove that of the next writer.
func (l *Lock) Release() error {
	if l.Check() == nil {
		_ = l.fs.Remove(l.path) // A file that stays does no harm, as after a crash.
	}
	return l.held.Close()
}

// CheckUnlocked returns an error that wraps vfs.ErrLocked if a log on its own is writing to dir.
func CheckUnlocked(fsys vfs.FS, dir string) error {
	return tryLock(fsys, filepath.Join(dir, LockName))
}

// tryMu keeps the attempts of one process from refusing each other.
var tryMu sync.Mutex

// tryLock takes and releases the lock on a file, if that file exists. This is the only test of a lock that
// every file system offers.
func tryLock(fsys vfs.FS, path string) error {
	found, err := exists(fsys, path)
	if !found {
		return err
	}
	tryMu.Lock()
	defer tryMu.Unlock()
	held, err := fsys.Lock(path)
	if err != nil {
		return err
	}
	return held.Close()
}

// exists reports whether there is a file. One in a directory that this user cannot enter counts as missing.
func exists(fsys vfs.FS, path string) (bool, error) {
	_, err := fsys.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
		return false, nil
	}
	return err == nil, err
}
