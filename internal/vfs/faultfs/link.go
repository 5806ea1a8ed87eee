package faultfs

import (
	"io"

	"github.com/oncelog/oncelog/internal/vfs"
)

// Link implements vfs.Link on the wrapped file system.
func (f *FS) Link(oldname, newname string) error {
	if err := f.fail(Op{Kind: Link, Name: oldname, To: newname}); err != nil {
		return err
	}
	return vfs.Link(f.inner, oldname, newname)
}

// Clone implements vfs.Clone on the wrapped file system.
func (f *FS) Clone(oldname, newname string) error {
	if err := f.fail(Op{Kind: Link, Name: oldname, To: newname}); err != nil {
		return err
	}
	return vfs.Clone(f.inner, oldname, newname)
}

// Borrow implements vfs.Borrow. It never fails by plan.
func (f *FS) Borrow(dir string) (io.Closer, error) { return vfs.Borrow(f.inner, dir) }

// Borrowed implements vfs.Borrowed.
func (f *FS) Borrowed(dir string) bool { return vfs.Borrowed(f.inner, dir) }

// Resolve implements vfs.Resolve. It is not counted as an operation.
func (f *FS) Resolve(name string) (string, error) { return vfs.Resolve(f.inner, name) }

// CanSyncAll implements vfs.CanSyncAll. It is not counted as an operation.
func (f *FS) CanSyncAll(dir string) bool { return vfs.CanSyncAll(f.inner, dir) }

// SyncAll implements vfs.SyncAll on the wrapped file system. It counts as one SyncDir, of the first
// directory.
func (f *FS) SyncAll(dirs []string) error {
	if len(dirs) == 0 {
		return nil
	}
	if err := f.fail(Op{Kind: SyncDir, Name: dirs[0]}); err != nil {
		return err
	}
	return vfs.SyncAll(f.inner, dirs)
}
