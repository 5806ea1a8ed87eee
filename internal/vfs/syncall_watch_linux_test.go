package vfs

import (
	"errors"
	"path/filepath"
	"testing"
)

// TestWriteWatch_Machine checks that the lock of the machine vouches for its own file system only.
func TestWriteWatch_Machine(t *testing.T) {
	dir := t.TempDir()
	if !CanSyncAll(Machine(), dir) {
		t.Skip("the file system of temporary files has no usable syncfs")
	}
	lock, err := Machine().Lock(filepath.Join(dir, "lock"))
	must(t, err)
	defer lock.Close()
	w := WatchWrites(lock)
	if err := w.Check([]string{dir, "/proc"}); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("with another file system Check returned %v, want ErrUnsupported", err)
	}
	must(t, w.Check([]string{dir}))
}
