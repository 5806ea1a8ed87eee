package wait

import (
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/invariant"
)

// Handover is a mutex for callers that leave their work to the holder if they cannot lock it. Such a caller records
// the work and calls LockOrHandOver, and every holder looks for work after Unlock. The record must be atomic or
// guarded by another lock. The zero value is ready to use, and any goroutine may unlock it.
//
// A sync.Mutex cannot do that, because in Go's memory model a failed TryLock orders nothing. On arm64 its plain load
// can overtake the caller's record, and then the caller and the holder both miss the work. Here only an atomic load
// makes an attempt fail, and all atomic operations have one order.
type Handover struct {
	mu    sync.Mutex
	users atomic.Int32 // the holder, and the callers of Lock that wait
}

// Lock waits until it has locked h.
func (h *Handover) Lock() {
	h.users.Add(1)
	h.mu.Lock()
}

// LockOrHandOver locks h if it is free, and reports whether it did. Otherwise a holder has yet to unlock it. That
// holder sees what earlier ones have done, and after its Unlock also what was recorded before this call.
func (h *Handover) LockOrHandOver() bool {
	for h.users.Load() == 0 {
		if h.mu.TryLock() {
			h.users.Add(1)
			return true
		}
		runtime.Gosched() // Another caller is about to count itself, or to unlock mu.
	}
	return false
}

// TryLock implements Mutex. Handovers call LockOrHandOver instead, so that they do not compile with a sync.Mutex.
func (h *Handover) TryLock() bool { return h.LockOrHandOver() }

// AssertHeld ends the process if h is not locked. Without the build tag "invariants" it does nothing.
func (h *Handover) AssertHeld() {
	if invariant.Enabled {
		invariant.Held(&h.mu)
	}
}

// Unlock unlocks h. The holder stops counting first, or it could still be handed work after a later holder has come and gone.
func (h *Handover) Unlock() {
	h.users.Add(-1)
	h.mu.Unlock()
}
