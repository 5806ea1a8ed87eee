package vfs

import (
	"errors"
	"io"
	"io/fs"
	"time"
)

// Wrapper is the base of the module's own wrappers of a file system. It passes on every method of FullFS, so
// a type that embeds it replaces only what it changes. Package vfstest checks such a type against the list.
//
// The optional methods do not call the replaced ones. So a wrapper that changes names or refuses writes has
// to replace the optional methods too.
type Wrapper struct{ FS }

var _ FullFS = Wrapper{}

// Space implements the function Space.
func (w Wrapper) Space(dir string) (free, total int64) { return Space(w.FS, dir) }

// Resolve implements the function Resolve.
func (w Wrapper) Resolve(name string) (string, error) { return Resolve(w.FS, name) }

// Chmod implements the function Chmod.
func (w Wrapper) Chmod(name string, mode fs.FileMode) error { return Chmod(w.FS, name, mode) }

// Holder implements the function Holder.
func (w Wrapper) Holder(name string) string { return Holder(w.FS, name) }

// Link implements the function Link.
func (w Wrapper) Link(oldname, newname string) error { return Link(w.FS, oldname, newname) }

// Clone implements the function Clone.
func (w Wrapper) Clone(oldname, newname string) error { return Clone(w.FS, oldname, newname) }

// Borrow implements the function Borrow.
func (w Wrapper) Borrow(dir string) (io.Closer, error) { return Borrow(w.FS, dir) }

// Borrowed implements the function Borrowed.
func (w Wrapper) Borrowed(dir string) bool { return Borrowed(w.FS, dir) }

// CanSyncAll implements the function CanSyncAll.
func (w Wrapper) CanSyncAll(dir string) bool { return CanSyncAll(w.FS, dir) }

// SyncAll implements the function SyncAll.
func (w Wrapper) SyncAll(dirs []string) error { return SyncAll(w.FS, dirs) }

// Tuning implements the function TuningOf.
func (w Wrapper) Tuning() Tuning { return TuningOf(w.FS) }

// FileWrapper is the same for a file, with the methods of FullFile. The wrapper must keep the bytes at
// their positions.
type FileWrapper struct{ File }

var _ FullFile = FileWrapper{}

// SamePositions marks a file of this module whose method Unwrap returns a file with the same bytes at the same
// positions. A wrapper that does not embed FileWrapper embeds this. A program's wrapper can do neither.
type SamePositions struct{}

func (SamePositions) keepsPositions() {}

func (FileWrapper) keepsPositions() {}

// Unwrap returns the wrapped file.
func (w FileWrapper) Unwrap() File { return w.File }

// StartSync implements the function StartSync.
func (w FileWrapper) StartSync(pos, n int64) error { return StartSync(w.File, pos, n) }

// SyncRange implements the function SyncRange.
func (w FileWrapper) SyncRange(pos, n int64) error { return SyncRange(w.File, pos, n) }

// DataEnd implements the function DataEnd.
func (w FileWrapper) DataEnd(size int64) int64 { return DataEnd(w.File, size) }

// SetModified implements the function SetModified.
func (w FileWrapper) SetModified(t time.Time) error { return SetModified(w.File, t) }

// OpenWindow implements the function OpenWindow.
func (w FileWrapper) OpenWindow(pos, size int64) (Window, error) {
	return OpenWindow(w.File, pos, size)
}

// SendFile implements the function SendFile.
func (w FileWrapper) SendFile(socket uintptr, pos int64, n int) (int, error) {
	return SendFile(w.File, socket, pos, n)
}

// CheckOrphan implements the function CheckOrphan.
func (w FileWrapper) CheckOrphan() error { return CheckOrphan(w.File) }

// ReadWrapper is a FileWrapper for a type whose ReadAt must see every read. It refuses the two optional methods
// that read without ReadAt.
type ReadWrapper struct{ FileWrapper }

// WrapReads returns the ReadWrapper of a file.
func WrapReads(f File) ReadWrapper { return ReadWrapper{FileWrapper{f}} }

// OpenWindow returns errors.ErrUnsupported.
func (ReadWrapper) OpenWindow(_, _ int64) (Window, error) { return nil, errors.ErrUnsupported }

// SendFile returns errors.ErrUnsupported.
func (ReadWrapper) SendFile(uintptr, int64, int) (int, error) { return 0, errors.ErrUnsupported }
