package vfs

import "time"

// SetModified sets the time of the last change of a file. It does nothing if the file has no method
// of that name.
func SetModified(f File, t time.Time) error {
	if s, ok := f.(timeSetter); ok {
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
