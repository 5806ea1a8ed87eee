package vfs

// SetCut makes a journal on the Mem and its clones work as on a server with many cores, and sets the size of the
// runs into which it cuts a backlog. 0, the default, leaves that to the journal.
func (m *Mem) SetCut(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cutBytes = bytes
}

// SimulatedCutBytes returns what Mem.SetCut has set for the Mem behind fsys, or 0.
func SimulatedCutBytes(fsys FS) int64 {
	if s, ok := fsys.(simulator); ok {
		return s.SimulatedCutBytes()
	}
	return 0
}

// SimulatedCutBytes implements the function SimulatedCutBytes.
func (m *Mem) SimulatedCutBytes() int64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.cutBytes
}

// SimulatedCutBytes implements the function SimulatedCutBytes.
func (r *Retry) SimulatedCutBytes() int64 { return SimulatedCutBytes(r.FS) }
