package segment

import "github.com/oncelog/oncelog/internal/vfs"

// scanWindow is the mapping through which a Scanner reads. The zero value maps nothing.
type scanWindow struct {
	files  *Files
	file   vfs.File   // nil: the scan copies from here on
	window vfs.Window // or nil
	pos    int64      // of window
}

// InPlace makes a long scan read through a window, as long as the bytes are in the page cache and
// files has one free. No other process may change the file, which is the scanner's. Use the scanner
// and its batches under vfs.ExpectFault. files may be nil.
func (s *Scanner) InPlace(file vfs.File, files *Files) {
	if files != nil && files.limits.Count > 0 && s.end-s.pos >= displaceFactor*files.limits.ReadMin {
		s.mapped = scanWindow{files: files, file: file}
	}
}

// load returns bytes from pos on, at least size and none beyond end, or nil if they must be copied.
func (w *scanWindow) load(pos, size, end int64) []byte {
	if w.file == nil {
		return nil
	}
	stride := w.files.limits.Stride
	start := pos - pos%stride
	n := min(max(size, scanBytes), end-pos, start+2*stride-pos)
	if n < size {
		return nil
	}
	if w.moveTo(start) {
		if b, err := w.window.Load(pos, n); err == nil {
			return b
		}
	}
	w.end() // the kernel reads ahead for a copy, which also names the cause of an error
	return nil
}

// moveTo reports whether there is a window at pos.
func (w *scanWindow) moveTo(pos int64) bool {
	if w.window != nil && w.pos == pos {
		return true
	}
	if w.unmap(); !w.files.reserveWindow(0) {
		return false
	}
	window, err := vfs.OpenWindow(w.file, pos, 2*w.files.limits.Stride)
	if err != nil {
		w.files.mapped.Add(-1)
		return false
	}
	w.window, w.pos = window, pos
	return true
}

func (w *scanWindow) unmap() {
	if w.window != nil {
		_ = w.window.Close() // it was only read
		w.window = nil
		w.files.mapped.Add(-1)
	}
}

func (w *scanWindow) end() {
	w.unmap()
	w.file = nil
}
