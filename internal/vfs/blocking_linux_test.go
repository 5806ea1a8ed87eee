package vfs

import (
	"runtime"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// An ordinary system call that returns at once keeps the only processor, so another goroutine could not run during it.
func TestBlocking_FreesTheProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const rounds = 200
	freed := 0
	for range rounds {
		var hasRun atomic.Bool
		go hasRun.Store(true)
		if err := blocking(unix.SYS_GETPID, 0, 0, 0); err != nil {
			t.Fatal(err)
		}
		if hasRun.Load() {
			freed++
		}
		for !hasRun.Load() {
			runtime.Gosched()
		}
	}
	if freed < rounds/4 {
		t.Errorf("another goroutine ran during %d of %d calls", freed, rounds)
	}
}

func TestBlocking_ReturnsTheError(t *testing.T) {
	if err := blocking(unix.SYS_FDATASYNC, ^uintptr(0), 0, 0); err != unix.EBADF {
		t.Errorf("the sync of no file returns %v, want EBADF", err)
	}
}
