package vfs

import (
	"errors"
	"os"
	"path/filepath"
)

// allSyncer is implemented by file systems that can sync many files with a few flushes.
type allSyncer interface {
	CanSyncAll(dir string) bool
	SyncAll(dirs []string) error
}

// CanSyncAll reports whether SyncAll works on the file system of a directory.
func CanSyncAll(fsys FS, dir string) bool {
	s, ok := fsys.(allSyncer)
	return ok && s.CanSyncAll(dir)
}

// SyncAll makes the names in some directories durable, and what was written to their files, with
// a number of flushes that does not depend on how many there are. It may wait for other files too.
//
// It returns errors.ErrUnsupported if the file system cannot do that. Any other error may be that
// of another file. After either, nothing is known: write again, and sync file by file.
func SyncAll(fsys FS, dirs []string) error {
	if s, ok := fsys.(allSyncer); ok {
		return s.SyncAll(dirs)
	}
	return errors.ErrUnsupported
}

// CanSyncAll implements allSyncer.
func (r *Retry) CanSyncAll(dir string) bool { return CanSyncAll(r.FS, dir) }

// SyncAll implements allSyncer.
func (r *Retry) SyncAll(dirs []string) error { return SyncAll(r.FS, dirs) }

// CanSyncAll implements allSyncer.
func (m *Mem) CanSyncAll(string) bool { return true }

// SyncAll implements allSyncer. It syncs no more than it must.
func (m *Mem) SyncAll(dirs []string) error {
	for _, dir := range dirs {
		entries, err := m.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.IsDir() {
				continue
			}
			f, err := m.OpenFile(filepath.Join(dir, e.Name()), os.O_RDWR, 0)
			if err != nil {
				return err
			}
			if err := errors.Join(f.Sync(), f.Close()); err != nil {
				return err
			}
		}
		if err := m.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}
