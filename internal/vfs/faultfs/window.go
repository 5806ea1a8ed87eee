package faultfs

import "github.com/oncelog/oncelog/internal/vfs"

// window is an open window of an FS. Closing it is no operation.
type window struct {
	// Set by OpenWindow.
	vfs.Window
	file *file
}

// OpenWindow implements vfs.OpenWindow.
func (f *file) OpenWindow(pos, size int64) (vfs.Window, error) {
	inner, err := vfs.OpenWindow(f.inner, pos, size)
	if err != nil {
		return nil, err
	}
	if err := f.fs.fail(f.op(Map, pos, int(size))); err != nil {
		_ = inner.Close() // it was not used
		return nil, err
	}
	return &window{inner, f}, nil
}

// Load is an operation of the kind Read, so that a device that fails reads fails it too.
func (w *window) Load(pos, n int64) ([]byte, error) {
	if err := w.file.fs.fail(w.file.op(Read, pos, int(n))); err != nil {
		return nil, err
	}
	return w.Window.Load(pos, n)
}

// SendFile implements vfs.SendFile. It is an operation of the kind Read.
func (f *file) SendFile(socket uintptr, pos int64, n int) (int, error) {
	if err := f.fs.fail(f.op(Read, pos, n)); err != nil {
		return 0, err
	}
	return vfs.SendFile(f.inner, socket, pos, n)
}
