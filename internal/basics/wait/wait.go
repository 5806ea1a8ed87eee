// Package wait has the ways in which a goroutine waits for another one, or for a device, until its context
// ends.
//
// To wait for a state, give it a Signal, call Notify after every change, and pass a check of the state to
// Until. A wake-up only means "check again": it carries no result and no duty, so a needless one does no
// harm, and a goroutine that stops waiting has nothing to pass on.
//
// The cost is some needless wake-ups. Without a journal, the end of a flush wakes every waiter, although only one can
// make the next flush. Handing that duty to a single waiter would save them, but every way of leaving the wait would
// have to hand it on. With a journal, a waiter is woken only for its own offset, and the journal's goroutine makes the
// flush that no caller has begun.
//
// The shared loops also make a writer's stack deeper. On x86-64 the loop therefore prefetches that stack after each
// wake-up. The library's BenchmarkAppendWriters with 1,024 writers shows the effect.
//
// # A failed attempt must be ordered
//
// In Go's memory model, a failed TryLock and a send that finds its channel full order nothing. On arm64 either can
// overtake the atomic store before it, and the wake-up is then lost. So a caller that leaves work to the holder of a
// lock uses Handover, and a wake-up that may be dropped uses Notify or Offer. No test on x86-64 can show such a fault,
// so a rule in internal/test/lint requires a reason for each other lock that is tried.
//
// # What waits differently
//
// The write path waits only in this way, with these exceptions:
//
//   - Whatever changes a state also signals it, except for a run of the journal. That run moves the frontiers of all
//     its logs before it wakes any waiter.
//   - The journal keeps its own hand-over between flushers and overlapping runs, which lets a single writer flush on
//     its own goroutine.
//   - A truncation that has begun cannot be postponed. It polls for a file descriptor for a while, and disables appends
//     if it gets none or if the journal runs out of space.
//   - The cleaner polls for the end of a backup before it replaces segments.
package wait

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"time"
)

// ErrBlocked is what an attempt returns, unwrapped, if it must be repeated after a wake-up.
var ErrBlocked = errors.New("blocked")

// signalsMax is the number of signals that one wait can listen to.
const signalsMax = 2

// Waiter is the reusable state of one waiting goroutine, for callers that must not allocate.
type Waiter struct {
	// Ready must have a capacity of 1. Calling Notify with it wakes the waiter, as a signal does.
	Ready chan struct{}

	listeners [signalsMax]listener
}

// Until repeats attempt after each wake-up for as long as it returns ErrBlocked, and returns its first other
// result, or the error of ctx. It takes at most two signals, and ignores those that are nil.
//
// No wake-up is lost, because Until listens before the first attempt. A change is either seen by an attempt,
// or leaves a token in Ready that causes the next one.
func (w *Waiter) Until(ctx context.Context, attempt func() error, signals ...*Signal) error {
	for i, s := range signals {
		if s != nil {
			s.add(&w.listeners[i], w.Ready)
		}
	}
	err := attempt()
	for err == ErrBlocked {
		pause()
		if done := ctx.Done(); done == nil { // A receive costs less than a select.
			<-w.Ready
		} else if !w.sleepUnless(done) {
			err = ctx.Err()
			break
		}
		prefetchStack()
		err = attempt()
	}
	for i, s := range signals {
		if s != nil {
			s.remove(&w.listeners[i])
		}
	}
	return err
}

// sleepUnless waits for a token, and returns false if done is closed first.
func (w *Waiter) sleepUnless(done <-chan struct{}) bool {
	select {
	case <-w.Ready:
		return true
	case <-done:
		return false
	}
}

// Until is Waiter.Until with a new Waiter, which it allocates only if the first attempt is blocked.
func Until(ctx context.Context, attempt func() error, signals ...*Signal) error {
	if err := attempt(); err != ErrBlocked {
		return err
	}
	w := Waiter{Ready: make(chan struct{}, 1)}
	return w.Until(ctx, attempt, signals...)
}

// Notify puts a token into a channel, unless the channel is full.
func Notify(ready chan<- struct{}) { Offer(ready, struct{}{}) }

// barrier is never written, so loading it causes no traffic between processors.
var barrier atomic.Int32

// Offer puts a value into a channel, unless the channel is full. The goroutine that empties a full channel then
// sees the caller's earlier atomic writes.
//
// A select alone does not ensure that, because the runtime finds a channel full with a plain load. On arm64 that load
// can overtake an atomic store, and see a token whose receiver has already checked the old state. An atomic load
// between the two keeps their order.
func Offer[T any](c chan<- T, value T) {
	barrier.Load()
	select {
	case c <- value:
	default:
	}
}

// Sleep waits for d. If ctx ends first, it returns the error of ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Limits of Yield, which are checked between two yields. The second one is for tests in which time stands still.
const (
	yieldTimeMax = 100 * time.Microsecond
	yieldsMax    = 1000
)

// Yield lets the goroutines that are ready run, at least once, and until isDone returns true or a moment has passed.
func Yield(isDone func() bool) {
	began := time.Now()
	for range yieldsMax {
		runtime.Gosched()
		if isDone() || time.Since(began) > yieldTimeMax {
			return
		}
	}
}
