package vfs

import "math"

// spacer is an FS that knows its free space.
type spacer interface {
	Free(dir string) (int64, error)
}

// Free returns how many bytes this user can still write to the device of a directory. A file
// system that does not know has no limit.
func Free(fsys FS, dir string) (int64, error) {
	if s, ok := fsys.(spacer); ok {
		return s.Free(dir)
	}
	return math.MaxInt64, nil
}

// Free implements spacer.
func (m *Mem) Free(string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.space.limited {
		return math.MaxInt64, nil
	}
	return int64(max(m.space.capacity-m.space.used, 0)) * pageSize, nil
}

// Free implements spacer.
func (r *Retry) Free(dir string) (int64, error) { return Free(r.FS, dir) }
