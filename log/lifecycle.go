package log

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
)

// lifecycle owns where a log is on its way: loaded, opened, closing, closed. It never goes back.
// A failure can come at any of these stages, and stays. It is read without a lock.
type lifecycle struct {
	stages  atomic.Uint32 // those that the log has entered; in one word, so that an append loads one
	failure atomic.Pointer[error]
}

const (
	stageOpened  uint32 = 1 << iota // Recover has finished: appends are accepted
	stageClosing                    // Close has begun: appends are refused
	stageClosed                     // entered with all three locks of the log held
	stageFailing                    // failure is set, or is about to be
)

// enter enters a stage, and reports whether the log had entered it before.
func (c *lifecycle) enter(stage uint32) (already bool) { return c.stages.Or(stage)&stage != 0 }

// is reports whether the log has entered a stage.
func (c *lifecycle) is(stage uint32) bool { return c.stages.Load()&stage != 0 }

// ended reports whether the log is closed, or refuses appends because it will be.
func (c *lifecycle) ended() bool { return c.is(stageClosing | stageClosed) }

// fail disables appends, and reports whether err is the first failure.
func (c *lifecycle) fail(err error) bool {
	c.enter(stageFailing)
	return c.failure.CompareAndSwap(nil, &err)
}

// latched returns the error that disabled appends, or nil.
func (c *lifecycle) latched() error {
	if p := c.failure.Load(); p != nil {
		return *p
	}
	return nil
}

// stopped returns the error after which a frontier does not move, or nil.
func (c *lifecycle) stopped(f Frontier) error {
	if c.is(stageClosed) {
		return ErrClosed
	}
	if f != FrontierLogStart {
		return c.latched()
	}
	return nil
}

// Failed returns the I/O error that disabled appends, or nil.
func (l *Log) Failed() error { return l.life.latched() }

// writable returns why the log takes no appends, or nil if it does.
func (l *Log) writable() error {
	if l.life.stages.Load() == stageOpened {
		return nil
	}
	return l.whyUnwritable()
}

// whyUnwritable is the part of writable that appends rarely need, and that is not inlined.
func (l *Log) whyUnwritable() error {
	switch {
	case l.life.ended():
		return ErrClosed
	case l.o.ReadOnly:
		return ErrReadOnly
	case !l.life.is(stageOpened):
		return errors.New("log: not recovered yet")
	}
	return l.life.latched()
}

// fail disables appends until the log is opened again, because the page cache may differ from
// the disk after an I/O error. It wakes all waiters with the error. If the log is closed, the
// error comes from its closed files, and fail returns ErrClosed.
func (l *Log) fail(op string, cause error) error {
	if l.life.is(stageClosed) {
		return fmt.Errorf("%w: %s %s: %w", ErrClosed, op, l.o.name(), cause)
	}
	advice := "reopen the partition"
	if !l.o.isInStore() {
		advice = "close the log and open it again"
	}
	if errors.Is(cause, vfs.ErrPathTaken) {
		advice = "put the store's directory back at its path"
	}
	if errors.Is(cause, wal.ErrFailed) { // Other logs have failed too.
		advice = "close the store and open it again"
	}
	err := fmt.Errorf("%w; %s: %s %s: %w", ErrLatched, advice, op, l.o.name(), cause)
	if errors.Is(cause, quorum.ErrNotLeader) { // no fault of the disk
		err = fmt.Errorf("%s: %w", l.o.name(), cause)
	}
	if !l.life.fail(err) {
		return l.life.latched()
	}
	l.front.WakeAll()
	l.o.Workers.requestMemoryIfAwaited()
	return err
}

// failAndReport disables appends after an error and emits an event. The caller must not hold
// appendMu.
func (l *Log) failAndReport(op string, cause error) error { return l.reportError(l.fail(op, cause)) }

// failInFlusher is fail for the journal's flusher, and for other callers that must not wait for the handler of an event.
// It leaves the report to the write-back job.
func (l *Log) failInFlusher(op string, cause error) {
	_ = l.fail(op, cause) // The waiters and later appends get the error.
	l.jobs.writeBack.Schedule()
}

// reportError emits an event for the failure of the log, and one for each shortage of space. It returns err, which
// may be nil. The caller must not hold appendMu.
func (l *Log) reportError(err error) error {
	if errors.Is(err, ErrNoSpace) {
		l.advance.set.giveBack() // Background work is repeated later, and then finds that space.
		l.noteNeed(err, 0)
		l.appendMu.Lock()
		first := !l.noSpace
		l.noSpace = true
		l.appendMu.Unlock()
		if first {
			l.copies.giveUpSpace()
			l.event(Event{Kind: EventNoSpace, Err: err})
		}
	} else if errors.Is(err, ErrLatched) && l.metrics.latched.CompareAndSwap(0, 1) {
		l.event(Event{Kind: EventLatched, Err: err})
	}
	return err
}

// reportRefusal is reportError for an error that a writer gets, which also counts in Metrics.NoSpace. size is that
// of the refused batch, or 0.
func (l *Log) reportRefusal(err error, size int) error {
	if errors.Is(err, ErrNoSpace) {
		l.noteNeed(err, size)
		l.metrics.noSpace.Add(1)
	}
	return l.reportError(err)
}

// isTemporary reports whether an error is a shortage after which the log still takes appends. Background jobs are
// repeated after exactly these errors.
func isTemporary(err error) bool {
	return vfs.IsShortage(err) && !errors.Is(err, ErrLatched) && !errors.Is(err, ErrClosed)
}

// mayReopen reports whether an operation failed because no descriptor was left, and can
// be repeated because idle files were synced and closed. The caller must not hold a lock
// of a log.
func (l *Log) mayReopen(err error) bool {
	return vfs.IsOutOfFiles(err) && l.o.host.Files.SyncAndClose(err)
}

// wrapOutcomeUnknown returns ErrOutcomeUnknown with the cause, for an append whose write or wait
// failed. It may be in the log, so sending it again can store it twice.
func wrapOutcomeUnknown(err error) error {
	if err == nil || errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrTruncated) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
}
