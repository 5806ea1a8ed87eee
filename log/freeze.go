package log

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
)

// appendLock orders the appends of a log. An operation that would hold the mutex too long keeps
// appends out with a flag instead, for which they wait until their context ends.
type appendLock struct {
	sync.Mutex
	// Guarded by the mutex.
	busy    bool          // appends wait, because the log is frozen or writing is set
	writing bool          // an append is being written with the mutex released
	ended   bool          // the log is closed: appends wait no more, and get that error
	thawed  chan struct{} // closed when the wait ends; nil if no goroutine waits

	frozen atomic.Bool // by freeze; written with the mutex held

	// write is held while an append writes to its segment with the mutex released. It is locked with
	// the mutex held, and no lock of the log is taken under it.
	write sync.Mutex
}

// lockThawed locks the mutex, after waiting until no other goroutine keeps appends out or the
// log is closed. If it returns an error the lock is not held: the error of ctx, or errFull if
// stuck is closed first.
func (a *appendLock) lockThawed(ctx context.Context, stuck <-chan struct{}) error {
	a.Lock()
	for a.busy && !a.ended {
		if a.thawed == nil {
			a.thawed = make(chan struct{})
		}
		thawed := a.thawed
		a.Unlock()
		select {
		case <-thawed:
		case <-stuck:
			return errFull
		case <-ctx.Done():
			return ctx.Err()
		}
		a.Lock()
	}
	return nil
}

// freeze makes appends wait until Log.thaw. If another goroutine keeps appends out already, it
// waits for that first, unless ctx ends.
func (a *appendLock) freeze(ctx context.Context) error {
	if err := a.lockThawed(ctx, nil); err != nil {
		return err
	}
	a.busy = true
	a.frozen.Store(true)
	a.Unlock()
	return nil
}

// admitLocked stops keeping appends out.
func (a *appendLock) admitLocked() {
	a.busy = false
	a.wakeLocked()
}

// endLocked ends all waits, now and later, because the log is closed. It first waits for a running
// write, which could otherwise overwrite batches of the next log that is opened in the directory.
func (a *appendLock) endLocked() {
	a.write.Lock()
	defer a.write.Unlock()
	a.ended = true
	a.wakeLocked()
}

func (a *appendLock) wakeLocked() {
	if a.thawed != nil {
		close(a.thawed)
		a.thawed = nil
	}
}

// enterAppend locks appendMu for an append. With try it returns ErrBusy instead of waiting
// for the goroutine that keeps appends out.
func (l *Log) enterAppend(ctx context.Context, try bool) error {
	l.appendMu.Lock()
	if !l.appendMu.busy {
		return nil
	}
	l.appendMu.Unlock()
	if try {
		return ErrBusy
	}
	defer l.front.deregister(l.front.register(FrontierDurable, math.MaxInt64, false, WaitsForThaw))
	var stuck <-chan struct{}
	if j := l.journal(); j != nil { // the log may stay frozen until the journal has room
		stuck = j.Stuck()
	}
	return l.appendMu.lockThawed(ctx, stuck)
}

// thaw lets appends continue after freeze.
func (l *Log) thaw() {
	l.appendMu.Lock()
	l.appendMu.frozen.Store(false)
	l.thawLocked()
	l.appendMu.Unlock()
}

func (l *Log) thawLocked() {
	l.appendMu.admitLocked()
	if l.life.latched() != nil {
		l.o.Workers.releasable()
	}
}
