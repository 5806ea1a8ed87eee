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

// A holder decides by what it has seen under the lock whether the work that is handed over can be done. So no work may
// be handed to one that has unlocked before a later holder has made the work possible.
func TestHandover_NotToEarlierHolder(t *testing.T) {
	var h Handover
	round := 0 // guarded by h
	for round < 20_000 {
		handedOver := make(chan bool)
		h.Lock()
		go func() {
			h.Lock()
			round++
			h.Unlock()
			isLocked := h.LockOrHandOver()
			if isLocked {
				h.Unlock()
			}
			handedOver <- !isLocked
		}()
		for h.users.Load() < 2 {
			runtime.Gosched()
		}
		h.Unlock()
		if <-handedOver {
			t.Fatal("the work was handed to a holder that had unlocked before the last one")
		}
	}
}
