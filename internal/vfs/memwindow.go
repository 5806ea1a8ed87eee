package vfs

import "strings"

// cuttable is an open window of a Mem.
type cuttable interface {
	// cutLocked gives the memory the state that it has in a file of size bytes.
	cutLocked(size int64)
	// path returns the path by which the file was opened.
	path() string
}

// SetWindows makes OpenWindow work on Linux, also in clones. It is for tests, because a window is
// a second copy of the bytes.
func (m *Mem) SetWindows() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.windows == nil {
		m.windows = map[cuttable]*content{}
	}
}

// Windows returns the number of open windows.
func (m *Mem) Windows() int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return len(m.windows)
}

// FailWindows makes the bytes of all windows fault until they are loaded again, as if the kernel
// had evicted them and the device failed to read them back.
func (m *Mem) FailWindows() { m.failWindows("") }

// FailWindowsIn does the same as FailWindows for the files that were opened below a directory.
func (m *Mem) FailWindowsIn(dir string) { m.failWindows(clean(dir) + "/") }

func (m *Mem) failWindows(prefix string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for w := range m.windows {
		if strings.HasPrefix(clean(w.path()), prefix) {
			w.cutLocked(0)
		}
	}
}

// cutWindowsLocked applies the truncation of a file to its windows.
func (m *Mem) cutWindowsLocked(c *content) {
	for w, of := range m.windows {
		if of == c {
			w.cutLocked(c.size)
		}
	}
}
