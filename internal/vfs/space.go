package vfs

import "github.com/oncelog/oncelog/internal/basics/diskspace"

// Space returns how many bytes this user can still write to the device of a directory, and its
// size. Both are -1 if the file system has no limit, or does not say.
func Space(fsys FS, dir string) (free, total int64) {
	if s, ok := fsys.(spacer); ok {
		return s.Space(dir)
	}
	return underlyingSpace(fsys, dir)
}

// Space implements spacer.
func (m *Mem) Space(string) (free, total int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.space.limited {
		return -1, -1
	}
	return int64(max(m.space.capacity-m.space.used, 0)) * pageSize, int64(m.space.capacity) * pageSize
}

// Space implements spacer.
func (r *Retry) Space(dir string) (free, total int64) { return Space(r.FS, dir) }

// Space implements spacer.
func (portable) Space(dir string) (free, total int64) { return diskspace.Of(dir) }
