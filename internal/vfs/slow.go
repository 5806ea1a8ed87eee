package vfs

import "runtime"

// SyncErrorsReachAll reports whether a failed write-back fails the next sync of every descriptor that
// was open at the time. Otherwise only one of several concurrent syncs of a file may get the error.
const SyncErrorsReachAll = runtime.GOOS == "linux"

// SetSlow makes the store treat the Mem and its clones as a slow disk, on which flushes overlap.
func (m *Mem) SetSlow(slow bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.slow = slow
}

// SimulatesSlowDisk returns what Mem.SetSlow has set for the Mem behind fsys, or false.
func SimulatesSlowDisk(fsys FS) bool {
	s, ok := fsys.(simulator)
	return ok && s.SimulatesSlowDisk()
}

// SimulatesSlowDisk implements the function SimulatesSlowDisk.
func (m *Mem) SimulatesSlowDisk() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.slow
}

// SimulatesSlowDisk implements the function SimulatesSlowDisk.
func (r *Retry) SimulatesSlowDisk() bool { return SimulatesSlowDisk(r.FS) }
