package vfs

import (
	"errors"
	"io/fs"
	"path/filepath"
)

// Tenure shows whether the path of a locked directory still leads to that directory. Someone may have moved or
// removed it, or put another volume or a snapshot at its path, whose files have the same names.
//
// Snapshots keep the numbers of inodes, so the device counts too. Its number cannot change or pass to another volume
// while the lock is held, but it can at a reboot, so it is never stored. A nil Tenure has nothing to check.
type Tenure struct {
	fs            FS
	dir, lockPath string
	self, lock    location
	isOnMachine   bool
}

// location distinguishes a file from all others that exist at the same time.
type location struct {
	Identity
	device uint64
}

func locationOf(info fs.FileInfo) location {
	id, _ := machineID(info)
	return location{IdentityOf(info), id.device}
}

var errMoved = errors.New("the directory was moved, removed or taken over while it was open, or another volume has taken its path: " +
	"put it back, or close it and open it where it is now")

// BeginTenure returns the Tenure of the directory of a lock file that the caller has locked. It returns nil if the
// file system keeps its locks elsewhere.
func BeginTenure(fsys FS, lockPath string) (*Tenure, error) {
	lock, err := fsys.Stat(lockPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	t := &Tenure{fs: fsys, dir: filepath.Dir(lockPath), lockPath: lockPath, lock: locationOf(lock)}
	dir, err := fsys.Stat(t.dir)
	if err != nil {
		return nil, err
	}
	t.self = locationOf(dir)
	_, t.isOnMachine = machineID(lock)
	return t, nil
}

// Check returns an error unless the path leads to the locked file. That error does not wrap fs.ErrNotExist, which
// callers take for a file that needs no removal.
func (t *Tenure) Check() error { return t.check(false) }

// check is Check. With lockMayGo, it accepts the directory without a lock file. That is safe only if other writers
// leave their lock files behind.
func (t *Tenure) check(lockMayGo bool) error {
	if t == nil {
		return nil
	}
	want := t.lock
	info, err := t.fs.Stat(t.lockPath)
	if lockMayGo && errors.Is(err, fs.ErrNotExist) {
		want = t.self
		info, err = t.fs.Stat(t.dir)
	}
	if errors.Is(err, fs.ErrNotExist) || (err == nil && locationOf(info) != want) {
		return &fs.PathError{Op: "use", Path: t.dir, Err: errMoved}
	}
	return err
}
