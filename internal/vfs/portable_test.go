package vfs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestPortable_MapIsACopy(t *testing.T) {
	f := create(t, portable{}, filepath.Join(t.TempDir(), "f"))
	writeAt(t, f, "index", 0)
	m, err := f.Map(4, false)
	must(t, err)
	must(t, f.Truncate(0))
	if got := string(m.Bytes()); got != "inde" {
		t.Errorf("the mapping has %q", got)
	}
	_, err = f.Map(1, false)
	wantErr(t, err, syscall.EINVAL)
	_, err = f.Map(0, true)
	wantErr(t, err, errors.ErrUnsupported)
}

// TestPortable_Holder: a process that has ended holds nothing, although the file still names it.
func TestPortable_Holder(t *testing.T) {
	p, name := portable{}, filepath.Join(t.TempDir(), "lock")
	lock, err := p.Lock(name)
	must(t, err)
	if got, want := Holder(p, name), fmt.Sprintf("process %d", os.Getpid()); got != want {
		t.Errorf("held by %q, want %q", got, want)
	}
	must(t, lock.Close())
	must(t, os.WriteFile(name, pidLine(1<<30), 0o644)) // above every process id
	if got := Holder(p, name); got != "" {
		t.Errorf("a free lock is held by %q", got)
	}
}
