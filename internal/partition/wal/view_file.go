package wal

import (
	"io"
	"slices"

	"github.com/oncelog/oncelog/internal/vfs"
)

// file is a segment file with pieces in place.
type file struct {
	vfs.File // nil if there are only pieces
	name     string
	pieces   []Piece
	under    int64 // size of File
	size     int64
}

func (f *file) Name() string         { return f.name }
func (f *file) Size() (int64, error) { return f.size, nil }

// ReadAt reads the file, with the pieces in place. Bytes that are in neither are zero.
func (f *file) ReadAt(b []byte, pos int64) (int, error) {
	if pos >= f.size {
		return 0, io.EOF
	}
	n := int(min(int64(len(b)), f.size-pos))
	want, end := b[:n], pos+int64(n)
	if err := f.readUnder(want[:f.coveredFrom(pos, end)-pos], pos); err != nil {
		return 0, err
	}
	for _, p := range f.pieces {
		from, to := max(p.Pos, pos), min(p.Pos+p.Length, end)
		if from >= to {
			continue
		}
		if err := p.ReadAt(want[from-pos:to-pos], from-p.Pos); err != nil {
			return 0, err
		}
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// coveredFrom returns a position in [pos, end] from which on pieces have all bytes up to end.
func (f *file) coveredFrom(pos, end int64) int64 {
	for _, p := range slices.Backward(f.pieces) {
		if p.Pos < end && end <= p.Pos+p.Length {
			end = p.Pos
		}
	}
	return max(end, pos)
}

// readUnder reads the file without the pieces, and zeros after its end.
func (f *file) readUnder(b []byte, pos int64) error {
	under := min(max(f.under-pos, 0), int64(len(b)))
	if clear(b[under:]); under == 0 {
		return nil
	}
	if read, err := f.File.ReadAt(b[:under], pos); int64(read) < under && err != nil && err != io.EOF {
		return err
	}
	return nil
}

// OpenWindow implements vfs.OpenWindow. Bytes from the first piece on count as cold.
func (f *file) OpenWindow(pos, size int64) (vfs.Window, error) {
	under, err := vfs.OpenWindow(f.File, pos, size)
	if err != nil {
		return nil, err
	}
	w := window{Window: under, end: f.under}
	for _, p := range f.pieces {
		w.end = min(w.end, p.Pos)
	}
	return w, nil
}

// window is a window of the file under the pieces.
type window struct {
	vfs.Window
	end int64
}

func (w window) Load(pos, n int64) ([]byte, error) {
	if pos+n > w.end {
		return nil, vfs.ErrCold
	}
	return w.Window.Load(pos, n)
}

// DataEnd implements vfs.DataEnd.
func (f *file) DataEnd(size int64) int64 {
	data := end(f.pieces)
	if f.File != nil {
		data = max(data, vfs.DataEnd(f.File, f.under))
	}
	return min(data, size)
}

func (f *file) WriteAt([]byte, int64) (int, error)    { return 0, refuse("write", f.name) }
func (f *file) WriteVAt([][]byte, int64) (int, error) { return 0, refuse("write", f.name) }
func (f *file) Truncate(int64) error                  { return refuse("truncate", f.name) }
func (f *file) Allocate(int64) error                  { return refuse("allocate", f.name) }
func (f *file) Sync() error                           { return refuse("sync", f.name) }
func (f *file) Datasync() error                       { return refuse("sync", f.name) }
func (f *file) Map(int64, bool) (vfs.Mapping, error)  { return nil, refuse("map", f.name) }

func (f *file) Close() error {
	if f.File == nil {
		return nil
	}
	return f.File.Close()
}
