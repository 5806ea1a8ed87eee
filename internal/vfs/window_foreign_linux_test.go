package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestOpenWindow_FileOfAnotherUser checks that a window never takes a page that was never read for
// one in memory, also if the process may only read the file.
func TestOpenWindow_FileOfAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can act as another user")
	}
	name := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(name, nil, 0o644))
	must(t, os.Truncate(name, WindowAlign))
	f, err := Machine().Open(name)
	must(t, err)
	defer f.Close()
	if _, native := f.(*machineFile); !native {
		t.Skip("the portable file system has no windows")
	}
	load := func() error {
		w, err := OpenWindow(f, 0, WindowAlign)
		if err != nil {
			return err
		}
		_, err = w.Load(0, WindowAlign)
		return errors.Join(err, w.Close())
	}
	if err := load(); !errors.Is(err, ErrCold) {
		t.Fatalf("the owner gets %v, want ErrCold", err)
	}
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine, and its identity with it
		const nobody = 65534
		if err := unix.Setfsuid(nobody); err != nil {
			result <- err
			return
		}
		result <- load()
	}()
	if err := <-result; !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, ErrCold) {
		t.Errorf("another user gets %v, want ErrUnsupported or ErrCold", err)
	}
}
