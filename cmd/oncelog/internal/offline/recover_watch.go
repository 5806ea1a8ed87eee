package offline

import (
	"context"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/vfs"
)

// InterruptibleFS is a file system that returns an error for opening and reading files after
// its context has ended. Then opening a store fails as after an I/O error. It is as safe for
// concurrent use as the FS it wraps.
type InterruptibleFS struct {
	vfs.Wrapper
	ctx      context.Context
	read     func(n int) // called for every read
	released atomic.Bool // the context is ignored
}

// Interruptible returns a file system that stops with ctx, and calls read for every read.
func Interruptible(ctx context.Context, fsys vfs.FS, read func(n int)) *InterruptibleFS {
	return &InterruptibleFS{FS: fsys, ctx: ctx, read: read}
}

// release makes the file system ignore the context from now on.
func (f *InterruptibleFS) release() { f.released.Store(true) }

func (f *InterruptibleFS) stopped(op, name string) error {
	if f.released.Load() || f.ctx.Err() == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: f.ctx.Err()}
}

// Open opens a file of the wrapped file system.
func (f *InterruptibleFS) Open(name string) (vfs.File, error) {
	if err := f.stopped("open", name); err != nil {
		return nil, err
	}
	return f.wrap(f.FS.Open(name))
}

// OpenFile is Open with flags.
func (f *InterruptibleFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if err := f.stopped("open", name); err != nil {
		return nil, err
	}
	return f.wrap(f.FS.OpenFile(name, flag, perm))
}

func (f *InterruptibleFS) wrap(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &interruptibleFile{ReadWrapper: vfs.WrapReads(file), fs: f}, nil
}

type interruptibleFile struct {
	vfs.ReadWrapper
	fs *InterruptibleFS
}

func (f *interruptibleFile) ReadAt(b []byte, pos int64) (int, error) {
	if err := f.fs.stopped("read", f.Name()); err != nil {
		return 0, err
	}
	n, err := f.File.ReadAt(b, pos)
	f.fs.read(n)
	return n, err
}

// recoveryWatch shows the progress of a recovery, in which many goroutines read. It is safe for
// concurrent use.
type recoveryWatch struct {
	mu       sync.Mutex // guards all below
	progress *ui.Progress
	name     string // the current stage and its progress
}

// stage sets the text for the current stage.
func (w *recoveryWatch) stage(name string) {
	w.mu.Lock()
	w.name = name
	w.mu.Unlock()
	w.read(0)
}

// read adds n read bytes.
func (w *recoveryWatch) read(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.progress.Add(w.name, int64(n))
}

// done clears the line of the progress.
func (w *recoveryWatch) done() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.progress.Done()
	w.progress = &ui.Progress{} // later calls show nothing
}
