package log

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// Wait waits until the frontier f has reached offset. To wait for the record at offset n, wait for
// FrontierHighWatermark to reach n+1. Wait starts no flush, and allocates nothing in steady state.
//
// It returns the error of ctx if that ends first, ErrClosed if the log is closed, and ErrInvalidOptions for an
// unknown frontier. Except for FrontierLogStart, it also returns ErrLatched once an I/O error has disabled
// appends.
func (l *Log) Wait(ctx context.Context, f Frontier, offset int64) error {
	if err := f.check(); err != nil {
		return err
	}
	return l.waitFor(ctx, f, frontier.Target{Offset: offset})
}

// Sync waits until all records that were appended before the call, and not truncated
// meanwhile, are on the disk.
func (l *Log) Sync(ctx context.Context) error {
	if err := l.writable(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	for {
		p := l.front.EndTarget()
		if l.front.Durable() >= p.Offset && l.unsyncedNames.Load() == 0 {
			return nil
		}
		err := l.waitDurable(ctx, p)
		if !errors.Is(err, ErrTruncated) { // after a truncation there is less to wait for
			return err
		}
	}
}

// Await waits until all records before the offset end are visible to readers, and as durable as
// Config.Durability requires. If level is stronger than that, Await waits for level. Call it after appends with
// NoWait. Unlike Wait, it starts a flush if no other goroutine does. If the appends went to several logs that
// share the journal of a store, the first call flushes all of them. Await allocates nothing in steady state.
//
// It returns ErrOutcomeUnknown if ctx ends first, or if the log fails or is closed. It returns ErrTruncated if a
// truncation has removed the records, but it cannot detect this if new records have reused their offsets before the
// call. It returns ErrInvalidOptions for an unknown level.
func (l *Log) Await(ctx context.Context, end int64, level Durability) error {
	if err := level.check(); err != nil {
		return err
	}
	p, flushes := l.front.EndTarget(), max(level, l.level()) == DurabilityFsync
	// At DurabilityOS a caller may wait for records that are not appended yet. After a truncation, that
	// looks the same as a wait for removed records, which must fail.
	if p.Offset < end && (flushes || l.front.WasTruncated()) {
		return ErrTruncated
	}
	p.Offset = end
	if l.front.HasReached(end, flushes) && !p.IsTruncated() {
		return nil
	}
	if flushes {
		if err := l.waitDurable(ctx, p); err != nil {
			return wrapOutcomeUnknown(err)
		}
	}
	return wrapOutcomeUnknown(l.waitFor(ctx, FrontierHighWatermark, p))
}

// checkReached returns nil if a frontier has reached the target, an error if it never will, and otherwise
// wait.ErrBlocked.
func (l *Log) checkReached(f Frontier, t frontier.Target) error {
	stopped := l.life.stopped(f) // It is read first, so that records which were in time do not get this error.
	reached := l.front.Now().Of(frontier.Kind(f)) >= t.Offset
	switch {
	case t.IsTruncated():
		return ErrTruncated
	case reached:
		return nil
	case stopped != nil:
		return stopped
	}
	return wait.ErrBlocked
}

// waitFor waits until other goroutines have moved a frontier to the target.
func (l *Log) waitFor(ctx context.Context, f Frontier, t frontier.Target) error {
	check := func() error { return l.checkReached(f, t) }
	if err := check(); err != wait.ErrBlocked {
		return err
	}
	return l.until(ctx, &condition{frontier: f, offset: t.Offset}, check)
}

// waitDurable waits until the target is on the disk, and flushes if no other goroutine is flushing. It returns
// ErrTruncated if the target was truncated.
func (l *Log) waitDurable(ctx context.Context, t frontier.Target) (err error) {
	if l.mustCatchUp() && l.front.Durable() < t.Offset {
		if err := l.catchUpContext(ctx); err != nil {
			return wrapOutcomeUnknown(err)
		}
	}
	switch j := l.journal(); {
	case l.front.Durable() >= t.Offset:
	case j != nil:
		err = l.waitJournal(ctx, j, t)
	default:
		err = l.waitFlush(ctx, t)
	}
	switch {
	case t.IsTruncated():
		return ErrTruncated
	case err == nil:
		return nil
	case errors.Is(err, ErrClosed) || err == ctx.Err():
		return wrapOutcomeUnknown(err)
	}
	return l.reportRefusal(err, 0)
}

// waitJournal is waitDurable for a log with a journal. A flusher that is running either has the target in its
// run, or sees through Journal.Waiting that another run must follow.
func (l *Log) waitJournal(ctx context.Context, j *wal.Journal, t frontier.Target) error {
	j.Waiting(1)
	defer j.Waiting(-1)
	durable := condition{waitsFor: storage.WaitsForFlush, frontier: FrontierDurable, offset: t.Offset, noSpace: errNotJournaled}
	return l.until(ctx, &durable, func() error {
		for {
			switch err := l.checkReached(FrontierDurable, t); {
			case err != wait.ErrBlocked:
				return err
			case j.StartFlush(ctx):
			case !j.IsOutOfSpace():
				return wait.ErrBlocked
			case l.checkReached(FrontierDurable, t) == wait.ErrBlocked && !l.freeJournalFor(ctx, t):
				return errNotJournaled
			}
		}
	})
}

// waitFlush is waitDurable for a log that flushes its own files.
func (l *Log) waitFlush(ctx context.Context, t frontier.Target) error {
	durable := condition{waitsFor: storage.WaitsForFlush, frontier: FrontierDurable, offset: t.Offset, signals: signals{&l.flushMu.released}}
	detached := false
	err := l.until(ctx, &durable, func() error {
		for {
			if err := l.checkReached(FrontierDurable, t); err != wait.ErrBlocked {
				return err
			}
			if err := l.tryFlush(ctx, &detached); err != nil && !errors.Is(err, ErrClosed) && !l.mayReopen(err) {
				return err
			}
		}
	})
	if err != nil { // The records are published, and no other caller may be waiting for them.
		l.flushIfDue(DurabilityFsync, 0)
	}
	return err
}

// FlushFor reports whether Await waits for a flush at a level, and returns the journal that makes it, or nil.
func (in inside) FlushFor(level Durability) (j *wal.Journal, flushes bool) {
	return in.Of.journal(), max(level, in.Of.level()) == DurabilityFsync
}
