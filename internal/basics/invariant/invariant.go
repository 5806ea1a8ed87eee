// Package invariant states what must be true in the program itself: a broken
// invariant is a programmer's mistake, never a failing world or bad bytes, and
// ends the process. Checks that cost something stand behind Enabled, which the
// build tag "invariants" turns on; every test target of the Makefile sets it.
//
// An ordinary panic would not always end the process. Most checks run under a
// lock, which a deferred function would wait for. A caller may also recover, as
// a worker does for its handler, and go on with the lock held for ever.
package invariant

import (
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
)

// Check ends the process unless ok. The arguments are only formatted when it does.
func Check(ok bool, format string, args ...any) {
	if !ok {
		fail(format, args)
	}
}

// fail panics on a new goroutine, so that no deferred function of the caller runs.
func fail(format string, args []any) {
	text := "oncelog: invariant broken: " + fmt.Sprintf(format, args...)
	if recoverers.Load() > 0 {
		panic(text)
	}
	go panic(text + "\n\n" + string(debug.Stack()))
	select {}
}

// recoverers counts the calls of AllowRecover that have not ended.
var recoverers atomic.Int32

// AllowRecover makes a broken invariant an ordinary panic on all goroutines, until end is called. It is for tests that
// expect one, and for simulators, which report their seed and end a history that is stuck.
func AllowRecover() (end func()) {
	recoverers.Add(1)
	return func() { recoverers.Add(-1) }
}

// Held fails if Enabled is set and mu is not locked. A mutex does not know its holder, so Held misses a mistake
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
