package log

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/wait"
)

// appendLock orders the appends of a log. An operation that would hold the mutex too long keeps
// appends out with a flag instead, for which they wait until their context ends.
type appendLock struct {
	sync.Mutex
	// Guarded by the mutex.
	busy    bool // appends wait, because the log is frozen or writing is set
	writing bool // an append or a roll is doing I/O with the mutex released
	rolling bool // that I/O is the creation of the next segment
	ended   bool // the log is closed: appends wait no more, and get that error

	thawed wait.Signal // appends are no longer kept out
	frozen atomic.Bool // by freeze; written with the mutex held

	// write is held while that I/O changes a file. It is locked with the mutex held, and no lock of the log
	// is taken under it.
	write sync.Mutex
}

// keepsOutLocked reports whether an append has to wait for another goroutine.
func (a *appendLock) keepsOutLocked() bool { return a.busy && !a.ended }

// endLocked ends all waits, now and later, because the log is closed. It first waits for a running
// write, which could otherwise overwrite batches of the next log that is opened in the directory.
func (a *appendLock) endLocked() {
	a.write.Lock()
	defer a.write.Unlock()
	a.ended = true
	a.thawed.Notify()
}

// lockThawed locks appendMu once no other goroutine keeps appends out, or the log is closed. If ctx ends first, it
// returns the error of ctx, and the lock is not held.
func (l *Log) lockThawed(ctx context.Context) error {
	return l.until(ctx, &condition{signals: signals{&l.appendMu.thawed}}, func() error {
		if l.appendMu.Lock(); l.appendMu.keepsOutLocked() {
			l.appendMu.Unlock()
			return wait.ErrBlocked
		}
		return nil
	})
}

// freeze makes appends wait until thaw. If another goroutine keeps appends out already, it
// waits for that first, unless ctx ends.
func (l *Log) freeze(ctx context.Context) error {
	if err := l.lockThawed(ctx); err != nil {
		return err
	}
	l.appendMu.busy = true
	l.appendMu.frozen.Store(true)
	l.appendMu.Unlock()
	return nil
}

// thaw lets appends continue after freeze.
func (l *Log) thaw() {
	l.appendMu.Lock()
	l.appendMu.frozen.Store(false)
	l.thawLocked()
	l.appendMu.Unlock()
}

// beginWritingLocked keeps other appends out until endWritingLocked, so that the caller can release the mutex for I/O.
func (l *Log) beginWritingLocked() { l.appendMu.busy, l.appendMu.writing = true, true }

func (l *Log) endWritingLocked() {
	l.appendMu.writing, l.appendMu.rolling = false, false
	l.thawLocked()
}

func (l *Log) thawLocked() {
	l.appendMu.busy = false
	l.appendMu.thawed.Notify()
	if l.life.latched() != nil {
		l.o.Workers.requestMemoryIfAwaited()
	}
}
