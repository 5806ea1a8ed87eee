package oncelog

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
)

// readerGuard refuses calls on a Reader that overlap. The zero value is that of an unused reader.
//
// A call holds the guard while it reads or changes the state of the reader. A loop releases it for
// each run of its body, so it does not matter who calls the reader meanwhile. Such a call gets the
// next records, and the loop continues after them. The record of the body is protected by a loan.
//
// The guard is not a mutex, because a read can wait for ever.
type readerGuard struct {
	taken      atomic.Bool
	overlapped atomic.Bool // a call was refused, so several goroutines use the reader
	closeMu    sync.Mutex  // held while Close has the guard
}

var (
	errConcurrentReader = errors.New("oncelog: concurrent use of a Reader: another goroutine is in one of its calls; " +
		"give each goroutine its own Reader, or use a Queue")
	errReaderClosed = fmt.Errorf("read: the reader: %w", ErrClosed)
)

// take takes the guard if it is free, and reports whether it did.
func (g *readerGuard) take() bool { return g.taken.CompareAndSwap(false, true) }

// takeAfterClose does the same as take, but first waits for a Close that has the guard.
func (g *readerGuard) takeAfterClose() bool {
	g.closeMu.Lock()
	defer g.closeMu.Unlock()
	return g.take()
}

// release frees the guard.
func (g *readerGuard) release() { g.taken.Store(false) }

// enter takes the guard of an open reader. Call leave unless it returns an error.
func (r *Reader) enter() error {
	if r.closed.Load() || !r.guard.take() {
		return r.refusal()
	}
	return nil
}

// refusal returns the error for a call that cannot have the guard.
func (r *Reader) refusal() error {
	if r.closed.Load() {
		r.releaseIfFree()
		return errReaderClosed
	}
	r.guard.overlapped.Store(true)
	return errConcurrentReader
}

// leave releases the guard, and completes a Close that has found the guard taken.
func (r *Reader) leave() {
	r.guard.release()
	if r.closed.Load() {
		r.releaseIfFree()
	}
}

// releaseIfFree releases the memory of a closed reader. If a call has the guard, that call does it.
func (r *Reader) releaseIfFree() {
	r.guard.closeMu.Lock()
	defer r.guard.closeMu.Unlock()
	if r.guard.take() {
		defer r.guard.release()
		r.release()
	}
}

// readerLoop is the state of one call of Scan, or of one loop over Records or Follow.
type readerLoop struct {
	loan
	running  atomic.Bool // it is atomic because a loop can end without the guard
	hasGuard bool        // false while the body runs; it changes only under the guard
	ends     loopEnds
}

// beginLoop takes the guard for a new loop. Call endLoop unless it returns an error.
func (r *Reader) beginLoop() (*readerLoop, error) {
	if err := r.enter(); err != nil {
		return nil, err
	}
	l := r.loans.unusedLoop()
	l.hasGuard = true
	l.ends = l.ends[:0]
	l.running.Store(true)
	return l, nil
}

// pause releases the guard before the body of a loop runs.
func (r *Reader) pause(l *readerLoop) {
	l.hasGuard = false
	r.guard.release()
}

// resume takes the guard again after the body. If it cannot, end the loop with the error of refusal.
func (r *Reader) resume(l *readerLoop) bool {
	if r.closed.Load() || !r.guard.take() {
		return false
	}
	l.hasGuard = true
	return true
}

// endLoop ends a loop, with or without the guard.
func (r *Reader) endLoop(l *readerLoop) {
	hasGuard := l.hasGuard
	l.running.Store(false)
	if hasGuard {
		r.leave()
	} else if r.closed.Load() {
		r.releaseIfFree()
	}
}
