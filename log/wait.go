package log

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/wal"
)

// Wait returns once the frontier is at least offset. It fails when ctx ends, when the log
// is closed, and, for every frontier but the log start, when an I/O error has disabled
// appends. It allocates nothing in steady state.
func (l *Log) Wait(ctx context.Context, f Frontier, offset int64) error {
	return l.front.waitFor(ctx, &l.life, f, promise{offset: offset})
}

// waitFor waits until a frontier has reached the offset of p. If p has an era, it returns ErrTruncated
// once a truncation has removed the record below that offset.
func (f *frontiers) waitFor(ctx context.Context, life *lifecycle, which Frontier, p promise) error {
	if done, err := f.settled(which, p); done {
		return err
	}
	w := f.register(which, p.offset, false, WaitsForNothing)
	defer f.deregister(w)
	for {
		// Read the frontier again after registering: a goroutine that moves it later sees
		// the waiter, and an earlier move is seen here.
		if done, err := f.settled(which, p); done {
			return err
		}
		if err := life.stopped(which); err != nil {
			return err
		}
		if err := w.await(ctx); err != nil {
			return err
		}
	}
}

// settled reports whether waitFor is done, and its result. It checks the era last, because no other
// batch gets the offset before the era has ended.
func (f *frontiers) settled(which Frontier, p promise) (bool, error) {
	reached := f.now().Of(which) >= p.offset
	if p.era != nil && p.era.took(p.offset) {
		return true, ErrTruncated
	}
	return reached, nil
}

// Subscribe sends a token to ready once the frontier has reached offset, and when the log
// is closed. It never blocks on ready. A token can arrive at once, and sometimes without
// need. One channel of capacity 1 can serve many logs, so that a long poll over many
// partitions waits in one place. cancel ends the subscription and can be called repeatedly.
func (l *Log) Subscribe(f Frontier, offset int64, ready chan struct{}) (cancel func()) {
	w := &waiter{frontier: f, offset: offset, ready: ready}
	l.front.add(w)
	// Read the frontier again after registering, as in Wait.
	if l.Frontiers().Of(f) >= offset || l.life.is(stageClosed) {
		w.notify()
	}
	return func() { l.front.remove(w) }
}

// waitDurable waits until the promised append is on the disk, and flushes itself if no
// other goroutine is flushing. It returns ErrTruncated if the append was truncated: the
// frontier can reach its offset again later, with other batches below.
func (l *Log) waitDurable(ctx context.Context, p promise) error {
	if l.postponed.isOwed() && l.front.durable.Load() < p.offset {
		if err := l.catchUpContext(ctx); err != nil {
			return wrapOutcomeUnknown(err)
		}
	}
	var err error
	switch j := l.journal(); {
	case l.front.durable.Load() >= p.offset:
	case j != nil:
		err = l.waitJournal(ctx, j, p)
	default:
		err = l.waitFlush(ctx, p)
	}
	// Check this last: no other batch gets that offset before the era has ended.
	if p.era.took(p.offset) {
		return ErrTruncated
	}
	return err
}

// waitFlush does the same as waitDurable for a log that flushes its own files.
func (l *Log) waitFlush(ctx context.Context, p promise) error {
	w := l.front.register(FrontierDurable, p.offset, true, WaitsForFlush)
	defer l.front.deregister(w)
	for l.front.awaited(p) {
		if err := l.life.stopped(FrontierDurable); err != nil {
			if errors.Is(err, ErrClosed) { // abandoned after the append
				err = fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
			}
			return err
		}
		if l.flushMu.TryLock() {
			err := l.flushFor(ctx, w)
			if w.left {
				return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
			}
			if err != nil && !errors.Is(err, ErrClosed) && !l.mayReopen(err) {
				return l.reportError(err)
			}
			continue
		}
		select {
		case <-w.ready:
		case <-ctx.Done():
			// The flush in progress may have begun before this batch, and there may be no
			// other waiter to make the next one.
			l.flushIfDue(DurabilityFsync, 0)
			return fmt.Errorf("%w: %w", ErrOutcomeUnknown, ctx.Err())
		}
	}
	return nil
}

// flushFor makes one flush for a waiter that holds flushMu, and releases flushMu. If ctx
// can end and the disk was not fast lately, another goroutine makes the flush. The waiter
// then returns when ctx ends, and the flush continues.
func (l *Log) flushFor(ctx context.Context, w *waiter) error {
	if l.o.Workers != nil {
		l.o.Workers.flushes.Add(1)
	}
	if ctx.Done() == nil || l.o.Workers != nil && l.o.Workers.manual || l.pace.IsFast() {
		defer l.unlockFlush()
		return l.flushLocked()
	}
	if w.flush == nil {
		w.flushed = make(chan error, 1)
		w.flush = func() {
			err := l.flushLocked()
			l.unlockFlush()
			w.flushed <- err
		}
	}
	go w.flush()
	select {
	case err := <-w.flushed:
		return err
	case <-ctx.Done():
		w.left = true
		return ctx.Err()
	}
}

// errStuck is the error of a published append that becomes durable only once the disk has
// space.
var errStuck = fmt.Errorf("%w: the journal is full, and what would empty it finds no room: %w", ErrOutcomeUnknown, ErrNoSpace)

// errFull is the error of new appends while the journal is full and the disk has no space
// to empty it. They could not become durable until the store has emptied it.
var errFull = fmt.Errorf("%w: the journal is full, and what would empty it finds no room", ErrNoSpace)

// waitJournal waits until the journal holds the promised append, and flushes the journal if
// no other goroutine is flushing. It registers first, then reads the frontier again, then
// tries to flush. So a concurrent flusher either collects the append and wakes this waiter,
// or finds it waiting at the end and hands the next flush over to it.
//
// A journal that becomes stuck wakes the waiter too. Waiting on the channel of Journal.Stuck instead
// would make all waiters of a store contend for the lock of that channel.
func (l *Log) waitJournal(ctx context.Context, j *wal.Journal, p promise) error {
	w := l.front.register(FrontierDurable, p.offset, false, WaitsForFlush)
	defer l.front.deregister(w)
	j.Waiting(1)
	defer j.Waiting(-1)
	for l.front.awaited(p) {
		if err := l.life.stopped(FrontierDurable); err != nil {
			if errors.Is(err, ErrClosed) {
				err = fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
			}
			return l.reportError(err)
		}
		if j.StartFlush(ctx) {
			continue
		}
		if l.o.Workers.manual {
			before := j.Stats().Runs
			if l.o.Backing.Help(); l.front.awaited(p) && j.Stats().Runs == before && l.life.latched() == nil && !l.unstick(ctx, p) {
				return errStuck
			}
			continue
		}
		if j.IsStuck() {
			if l.front.awaited(p) && !l.unstick(ctx, p) {
				return l.reportError(errStuck)
			}
		} else if err := w.await(ctx); err != nil {
			return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
		}
	}
	return nil
}
