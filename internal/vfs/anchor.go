package vfs

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"sync/atomic"
)

// Anchor is a file system for the holder of a locked directory. Once the path of that directory leads somewhere
// else, it refuses to open or change any file. Someone may have moved or removed the directory and started another
// writer at its path, whose files have the same names.
//
// A call that has passed the check just before the move is not stopped.
type Anchor struct {
	Wrapper
	held atomic.Pointer[heldDir] // nil: nothing is checked
}

// heldDir is a directory and its lock file. No other file can get their identities while the lock is held.
type heldDir struct {
	path, lockPath string
	self, lock     Identity
}

var errMoved = errors.New("the directory was moved, removed or taken over while it was open: close it, and open it where it is now")

// NewAnchor returns an Anchor that checks nothing before Hold.
func NewAnchor(fsys FS) *Anchor { return &Anchor{Wrapper: Wrapper{fsys}} }

// Hold begins the checks for the directory of a lock file that the caller has locked. It does nothing if that is
// not a file of the machine.
func (a *Anchor) Hold(lockPath string) error {
	lock, err := a.FS.Stat(lockPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // The file system keeps its locks elsewhere.
	}
	if err != nil {
		return err
	}
	if _, onMachine := machineID(lock); !onMachine {
		return nil
	}
	path := filepath.Dir(lockPath)
	dir, err := a.FS.Stat(path)
	if err != nil {
		return err
	}
	a.held.Store(&heldDir{path: path, lockPath: lockPath, self: IdentityOf(dir), lock: IdentityOf(lock)})
	return nil
}

// check returns an error if the directory is no longer at its path, or if another writer has locked it. That
// error does not wrap fs.ErrNotExist, which callers take for a file that needs no removal.
func (a *Anchor) check() error {
	d := a.held.Load()
	if d == nil {
		return nil
	}
	want := d.lock
	info, err := a.FS.Stat(d.lockPath)
	if errors.Is(err, fs.ErrNotExist) { // The removal of the lock file alone does no harm.
		want = d.self
		info, err = a.FS.Stat(d.path)
	}
	if errors.Is(err, fs.ErrNotExist) || err == nil && IdentityOf(info) != want {
		return &fs.PathError{Op: "use", Path: d.path, Err: errMoved}
	}
	return err
}

// checked calls do unless check fails.
func (a *Anchor) checked(do func() error) error {
	if err := a.check(); err != nil {
		return err
	}
	return do()
}

// Open implements FS.
func (a *Anchor) Open(name string) (File, error) {
	if err := a.check(); err != nil {
		return nil, err
	}
	return a.FS.Open(name)
}

// OpenFile implements FS.
func (a *Anchor) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if err := a.check(); err != nil {
		return nil, err
	}
	return a.FS.OpenFile(name, flag, perm)
}

// Lock implements FS.
func (a *Anchor) Lock(name string) (io.Closer, error) {
	if err := a.check(); err != nil {
		return nil, err
	}
	return a.FS.Lock(name)
}

// Remove implements FS.
func (a *Anchor) Remove(name string) error {
	return a.checked(func() error { return a.FS.Remove(name) })
}

// Rename implements FS.
func (a *Anchor) Rename(oldname, newname string) error {
	return a.checked(func() error { return a.FS.Rename(oldname, newname) })
}

// Mkdir implements FS.
func (a *Anchor) Mkdir(name string, perm fs.FileMode) error {
	return a.checked(func() error { return a.FS.Mkdir(name, perm) })
}

// SyncDir implements FS.
func (a *Anchor) SyncDir(name string) error {
	return a.checked(func() error { return a.FS.SyncDir(name) })
}

// SyncAll implements allSyncer.
func (a *Anchor) SyncAll(dirs []string) error {
	return a.checked(func() error { return SyncAll(a.FS, dirs) })
}

// Link implements linker.
func (a *Anchor) Link(oldname, newname string) error {
	return a.checked(func() error { return Link(a.FS, oldname, newname) })
}

// Clone implements linker.
func (a *Anchor) Clone(oldname, newname string) error {
	return a.checked(func() error { return Clone(a.FS, oldname, newname) })
}

func (a *Anchor) readWhole(name string, limit int64) ([]byte, bool) {
	if inner, ok := a.FS.(wholeReader); ok && a.check() == nil {
		return inner.readWhole(name, limit)
	}
	return nil, false
}
