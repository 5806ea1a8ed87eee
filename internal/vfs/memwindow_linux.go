package vfs

import (
	"errors"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// memWindow is a window of a file of a Mem. It has memory of its own from the kernel, into which
// Load copies. So it faults like a mapped file: beyond the end of the file, after FailWindows, and
// after Close.
type memWindow struct {
	// Set by OpenWindow.
	file    *memFile
	pos     int64
	b       []byte
	cleanup runtime.Cleanup // unmaps the window of a store that a simulated crash has left open
}

// OpenWindow implements the function OpenWindow, after Mem.SetWindows.
func (f *memFile) OpenWindow(pos, size int64) (Window, error) {
	f.mem.mu.Lock()
	defer f.mem.mu.Unlock()
	if err := f.check("map", f.readable); err != nil {
		return nil, err
	}
	if f.mem.windows == nil {
		return nil, f.pathError("map", errors.ErrUnsupported)
	}
	b, err := unix.Mmap(-1, 0, int(size), unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return nil, f.pathError("map", err)
	}
	w := &memWindow{file: f, pos: pos, b: b}
	w.cleanup = runtime.AddCleanup(w, func(b []byte) { _ = unix.Munmap(b) }, b)
	f.mem.windows[w] = f.content
	f.content.handles++
	return w, nil
}

func (w *memWindow) Load(pos, n int64) ([]byte, error) {
	f, last := w.file, int64(os.Getpagesize()-1)
	f.mem.mu.Lock()
	defer f.mem.mu.Unlock()
	if pos+n > f.content.size {
		return nil, ErrCold
	}
	from, to := pos-w.pos, pos-w.pos+n
	pages := w.b[from&^last : to]
	if err := unix.Mprotect(pages, unix.PROT_READ|unix.PROT_WRITE); err != nil {
		return nil, f.pathError("populate", err)
	}
	// Pages that faulted are readable again, so they need all their bytes.
	_, _ = f.content.readAt(w.b[from&^last:(to+last)&^last], w.pos+from&^last) // the last page can reach beyond the file
	return w.b[from:to:to], nil
}

// cutLocked implements cuttable.
func (w *memWindow) cutLocked(size int64) {
	end, last := min(max(size-w.pos, 0), int64(len(w.b))), int64(os.Getpagesize()-1)
	if tail := w.b[end&^last : (end+last)&^last]; len(tail) > 0 && unix.Mprotect(tail, unix.PROT_READ|unix.PROT_WRITE) == nil {
		clear(tail[end&last:])
	}
	_ = unix.Mprotect(w.b[(end+last)&^last:], unix.PROT_NONE) // if it fails, the bytes stay readable
}

// path implements cuttable.
func (w *memWindow) path() string { return w.file.name }

func (w *memWindow) Close() error {
	m := w.file.mem
	m.mu.Lock()
	defer m.mu.Unlock()
	w.cleanup.Stop()
	delete(m.windows, w)
	m.closeLocked(w.file.content)
	return w.file.pathError("unmap", unix.Munmap(w.b))
}
