package vfs

// Tuning makes a store take the paths that it otherwise takes only under a rare load or on other hardware. It is for
// tests, and its zero value changes nothing.
//
// The file system carries it, so that no public option is needed, and the stores of one process can differ. A journal
// or a cluster node reads it when it starts.
type Tuning struct {
	// PortionBytes is the size from which the journal leaves a portion of a run to its segment.
	PortionBytes int64
	// CutBytes makes the journal work as on a server with many cores, and cut a backlog into runs of this size.
	CutBytes int64
	// WindowBytes makes appends of over half this size wait while the journal has queued as much, as beside small ones.
	WindowBytes int64
	// Overlap makes flushes overlap as on a slow disk.
	Overlap bool

	simulatesDirect bool // OpenDirect works, because the file system is a Mem that models direct writes
}

// TuningOf returns the Tuning that a file system carries.
func TuningOf(fsys FS) Tuning {
	if t, ok := fsys.(tuner); ok {
		return t.Tuning()
	}
	return Tuning{}
}

// Tuning implements TuningOf.
func (r *Retry) Tuning() Tuning { return TuningOf(r.FS) }

// Tuning implements TuningOf.
func (m *Mem) Tuning() Tuning {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.tuning
}

// SetTuning replaces the Tuning of the Mem, which its clones inherit. OpenDirect works on a Mem only if
// t.PortionBytes is positive.
func (m *Mem) SetTuning(t Tuning) {
	t.simulatesDirect = t.PortionBytes > 0
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tuning = t
}

// Tuned gives a Tuning to a file system that is not a Mem. A program's wrapper hides the Tuning, so such a wrapper
// belongs below this one.
func Tuned(fsys FS, t Tuning) FS {
	if t == TuningOf(fsys) {
		return fsys
	}
	return tunedFS{Wrapper{fsys}, t}
}

type tunedFS struct {
	Wrapper
	tuning Tuning
}

func (t tunedFS) Tuning() Tuning { return t.tuning }
