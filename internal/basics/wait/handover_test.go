package wait

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

func TestHandover_NoWorkIsLeft(t *testing.T) {
	const callers = 4
	for range 2000 {
		var h Handover
		var recorded atomic.Int32
		var done int32 // guarded by h
		work := func() {
			for again := true; again; again = recorded.Load() > 0 && h.LockOrHandOver() {
				done += recorded.Swap(0)
				runtime.Gosched()
				h.Unlock()
			}
		}
		var all sync.WaitGroup
		all.Go(func() {
			h.Lock()
			work()
		})
		for range callers {
			all.Go(func() {
				recorded.Add(1)
				if h.LockOrHandOver() {
					work()
				}
			})
		}
		all.Wait()
		if done != callers {
			t.Fatalf("the work of %d callers was done, want %d", done, callers)
		}
	}
}

// The inner mutex looks locked although no holder is left, as it can on arm64.
func TestHandover_FailedTryLockDecidesNothing(t *testing.T) {
	var h Handover
	h.mu.Lock()
	go h.mu.Unlock()
	if !h.LockOrHandOver() {
		t.Fatal("the work was handed over, although there is no holder")
	}
	if h.LockOrHandOver() {
		t.Error("there are two holders")
	}
}
