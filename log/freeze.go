package log

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/wal"
)

// appendLock orders the appends of a log. An operation that would hold the mutex too long keeps
// appends out with a flag instead, for which they wait until their context ends.
type appendLock struct {
	sync.Mutex
	// Guarded by the mutex.
	busy  bool     // appends wait, because the log is frozen or io is set
	io    appendIO // what an append or a roll is doing with the mutex released
	ended bool     // the log is closed: appends wait no more, and get that error
	// hasTurn is demand.hasTurn of the append that is being attempted.
	hasTurn bool
	// overtakes counts the unbuffered appends that have found callers waiting, since one last had its turn.
	overtakes int

	thawed wait.Signal // appends are no longer kept out
	frozen atomic.Bool // by freeze; written with the mutex held

	// write is held while that I/O changes a file. It is locked with the mutex held, and no lock of the log
	// is taken under it.
	write sync.Mutex
}

// appendIO is the I/O for which an append or a roll has released the mutex of an appendLock.
type appendIO uint8

const (
	ioNone  appendIO = iota
	ioRoll           // creates the next segment
	ioWrite          // writes a batch to the page cache, or allocates its blocks
	ioSync           // writes and syncs a large batch
)

// isBrief reports whether the I/O waits for neither a flush nor a lock, so that any caller may wait for it.
func (io appendIO) isBrief() bool { return io == ioRoll || io == ioWrite }

// lockAfterBriefIO locks the mutex once no roll or write is between its checks and its result.
func (a *appendLock) lockAfterBriefIO() {
	_ = wait.Until(context.Background(), func() error { // Only the context could fail it.
		if a.Lock(); a.io.isBrief() {
			a.Unlock()
			return wait.ErrBlocked
		}
		return nil
	}, &a.thawed)
}

// keepsOutLocked reports whether an append has to wait for another goroutine.
func (a *appendLock) keepsOutLocked() bool { return a.busy && !a.ended }

// overtakesMax is how many small writes in a row may overtake waiting callers. If none could, competing writers would
// sleep once for each append, which takes longer than the write.
const overtakesMax = 4

// mustYieldLocked reports whether an append of size bytes that is about to keep others out must first let in those that
// have waited longer. Otherwise, a stream of unbuffered batches could keep them out for ever.
func (a *appendLock) mustYieldLocked(size int) bool {
	if a.hasTurn || !a.thawed.IsAwaited() {
		a.overtakes = 0
		return false
	}
	a.overtakes++
	return size > wal.LargeBytes || a.overtakes > overtakesMax
}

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
	l.appendMu.thawed.Notify() // A marker that waits for its turn must not wait for the thaw.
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
func (l *Log) beginWritingLocked(io appendIO) { l.appendMu.busy, l.appendMu.io = true, io }

func (l *Log) endWritingLocked() {
	l.appendMu.io = ioNone
	l.thawLocked()
}

// unlockedIO calls do with the mutex released, and keeps other appends out meanwhile. do must take no lock of the
// log. The log may be closed when it returns.
func (l *Log) unlockedIO(io appendIO, do func()) {
	l.beginWritingLocked(io)
	l.appendMu.write.Lock()
	l.appendMu.Unlock()
	do()
	l.appendMu.write.Unlock()
	l.appendMu.Lock()
	l.endWritingLocked()
}

func (l *Log) thawLocked() {
	l.appendMu.busy = false
	l.appendMu.thawed.Notify()
	if l.life.latched() != nil {
		l.o.Workers.requestMemoryIfAwaited()
	}
}
