package vfs

import "time"

// Space returns how many bytes are free on the device of a file, and its size. known is false if
// the file has no method of that name, or the file system does not say.
func Space(f File) (free, total int64, known bool) {
	if s, ok := f.(interface{ Space() (int64, int64, bool) }); ok {
		return s.Space()
	}
	return 0, 0, false
}

// SetModified sets the time of the last change of a file. It does nothing if the file has no method
// of that name.
func SetModified(f File, t time.Time) error {
	if s, ok := f.(interface{ SetModified(time.Time) error }); ok {
		return s.SetModified(t)
	}
	return nil
}

// SetModified implements the function SetModified.
func (f *memFile) SetModified(t time.Time) error {
	f.mem.mu.Lock()
	defer f.mem.mu.Unlock()
	err := f.check("utimes", f.writable)
	if err == nil {
		f.content.modified = t
	}
	return err
}
