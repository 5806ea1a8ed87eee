package wait

import (
	"context"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/invariant"
)

// spins is how often a caller looks at a lock before it sleeps. That takes about as long as an append.
const spins = 4000

// Turn is a lock whose waiters give up when their context ends. A free turn goes to the first caller that
// runs, which need not be the one that has waited longest. Any goroutine may unlock it.
//
// It suits short sections that have many callers and sometimes wait for the disk. The function Lock would start
// a goroutine for each caller that has to wait. A channel would hand the lock to a goroutine that is not running
// yet, so that all later callers queue up behind it.
type Turn struct {
	held    atomic.Bool
	waiters atomic.Int32
	freed   chan struct{} // has a token if the turn may have become free since a waiter looked
}

// NewTurn returns a free turn.
func NewTurn() *Turn { return &Turn{freed: make(chan struct{}, 1)} }

// Lock takes the turn. If ctx ends first, it returns the error of ctx. It takes a free turn even then.
func (t *Turn) Lock(ctx context.Context) error {
	for range spins {
		if !t.held.Load() && !t.held.Swap(true) {
			return nil
		}
	}
	t.waiters.Add(1) // before the next look, so that Unlock either sees the waiter or has freed the turn
	defer t.waiters.Add(-1)
	for t.held.Swap(true) {
		select {
		case <-t.freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// TryLock takes the turn if it is free, and reports whether it did.
func (t *Turn) TryLock() bool { return !t.held.Swap(true) }

// Unlock frees the turn.
func (t *Turn) Unlock() {
	if t.held.Store(false); t.waiters.Load() > 0 {
		Notify(t.freed)
	}
}

// AssertHeld ends the process if the turn is free. Without the build tag "invariants" it does nothing.
func (t *Turn) AssertHeld() {
	if invariant.Enabled && !t.held.Load() {
		invariant.Check(false, "a function was called without the turn that it needs")
	}
}
