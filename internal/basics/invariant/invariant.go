// Package invariant states what must be true in the program itself: a broken
// invariant is a programmer's mistake, never a failing world or bad bytes, and
// panics. Checks that cost something stand behind Enabled, which the build tag
// "invariants" turns on; every test target of the Makefile sets it.
//
// A panic under a lock can make the cleanup of a test hang. The stacks that the
// test prints at its timeout then have a call of Check.
package invariant

import (
	"fmt"
	"sync"
)

// Check panics unless ok. The arguments are only formatted when it does.
func Check(ok bool, format string, args ...any) {
	if !ok {
		panic("oncelog: invariant broken: " + fmt.Sprintf(format, args...))
	}
}

// Held panics if Enabled is set and mu is not locked. A mutex does not know its holder, so Held misses a mistake
// while another goroutine holds mu. The simulators run one goroutine at a time, which makes that rare.
func Held(mu *sync.Mutex) {
	if Enabled && mu.TryLock() {
		mu.Unlock()
		Check(false, "a function was called without the lock that it needs")
	}
}

// HeldForReading is Held for a lock that the caller must hold for reading or for writing.
func HeldForReading(mu *sync.RWMutex) {
	if Enabled && mu.TryLock() {
		mu.Unlock()
		Check(false, "a function was called without the lock that it needs")
	}
}

// HeldForWriting is Held for a lock that the caller must hold for writing.
func HeldForWriting(mu *sync.RWMutex) {
	if Enabled && mu.TryRLock() {
		mu.RUnlock()
		Check(false, "a function was called without the lock that it needs for writing")
	}
}
