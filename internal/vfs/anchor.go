package vfs

import (
	"io"
	"io/fs"
	"sync/atomic"
)

// Anchor is a file system for the holder of a locked data directory. Once its Tenure has ended, it refuses to open or
// change any file. A call that has passed the check just before that is not stopped.
type Anchor struct {
	Wrapper
	tenure atomic.Pointer[Tenure]
	route  route // set by Hold
}

// NewAnchor returns an Anchor that checks nothing before Hold.
func NewAnchor(fsys FS) *Anchor { return &Anchor{Wrapper: Wrapper{fsys}} }

// Hold begins the checks for the directory of a lock file that the caller has locked. It does nothing if that is
// not a file of the machine.
func (a *Anchor) Hold(lockPath string) error {
	t, err := BeginTenure(a.FS, lockPath)
	if t != nil && t.isOnMachine {
		a.route = routeTo(a.FS, lockPath)
		a.tenure.Store(t)
	}
	return err
}

func (a *Anchor) check() error { return a.tenure.Load().check(true) }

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
