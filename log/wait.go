package log

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/wal"
)

// waiter waits for a frontier to reach an offset. Its channel holds one
// token at most and is reused.
type waiter struct {
	frontier Frontier
	offset   int64
	leads    bool // makes the next flush itself when it is woken for that
	on       WaitsFor
	seen     time.Duration // when Stalled first saw it, 0: not yet; guarded by waitMu
	ready    chan struct{}

	changed chan<- int // of a Watch, in place of ready: it gets id, and the waiter is removed
	id      int

	flush   func()     // makes one flush of the log with flushMu held, and sends its error to flushed
	flushed chan error // nil until the first flush
	left    bool       // the waiter returned while its flush was in progress
}

// newWaiter returns a waiter for the log's own pool. A shared pool would not work in tests
// with package synctest, which cannot use channels from outside their bubble.
func newWaiter() any { return &waiter{ready: make(chan struct{}, 1)} }

// Wait returns once the frontier is at least offset. It fails when ctx ends, when the log
// is closed, and, for every frontier but the log start, when an I/O error has disabled
// appends. It allocates nothing in steady state.
func (l *Log) Wait(ctx context.Context, f Frontier, offset int64) error {
	if l.Frontiers().Of(f) >= offset {
		return nil
	}
	w := l.register(f, offset, false, WaitsForNothing)
	defer l.deregister(w)
	for {
		// Read the frontier again after registering: a goroutine that moves it later sees
		// the waiter, and an earlier move is seen here.
		if l.Frontiers().Of(f) >= offset {
			return nil
		}
		if err := l.stopped(f); err != nil {
			return err
		}
		select {
		case <-w.ready:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// stopped returns the error after which the frontier no longer moves, or nil.
func (l *Log) stopped(f Frontier) error {
	if l.closed.Load() {
		return ErrClosed
	}
	if f != FrontierLogStart {
		return l.latched()
	}
	return nil
}

// Subscribe sends a token to ready once the frontier has reached offset, and when the log
// is closed. It never blocks on ready. A token can arrive at once, and sometimes without
// need. One channel of capacity 1 can serve many logs, so that a long poll over many
// partitions waits in one place. cancel ends the subscription and can be called repeatedly.
func (l *Log) Subscribe(f Frontier, offset int64, ready chan struct{}) (cancel func()) {
	w := &waiter{frontier: f, offset: offset, ready: ready}
	l.add(w)
	// Read the frontier again after registering, as in Wait.
	if l.Frontiers().Of(f) >= offset || l.closed.Load() {
		w.notify()
	}
	return func() { l.remove(w) }
}

func (l *Log) register(f Frontier, offset int64, leads bool, on WaitsFor) *waiter {
	w := l.waiters.Get().(*waiter)
	w.frontier, w.offset, w.leads, w.on, w.seen = f, offset, leads, on, 0
	l.add(w)
	return w
}

func (l *Log) add(w *waiter) {
	if w.frontier == FrontierLogEnd {
		l.endAwaited.Store(true)
	}
	l.waitMu.Lock()
	l.waiting = append(l.waiting, w)
	l.waitingCount.Add(1)
	l.waitMu.Unlock()
}

// remove removes a waiter, and reports whether it was registered.
func (l *Log) remove(w *waiter) bool {
	l.waitMu.Lock()
	defer l.waitMu.Unlock()
	for i, other := range l.waiting {
		if other == w {
			last := len(l.waiting) - 1
			l.waiting[i], l.waiting[last] = l.waiting[last], nil
			l.waiting = l.waiting[:last]
			l.waitingCount.Add(-1)
			return true
		}
	}
	return false
}

// deregister removes the waiter. An unused token may have been the request to make the next
// flush, so it is passed on to another waiter.
func (l *Log) deregister(w *waiter) {
	l.remove(w)
	select {
	case <-w.ready:
		l.lead()
	default:
	}
	if !w.left {
		l.waiters.Put(w)
	}
}

// wake notifies the waiters whose frontier has reached their offset.
func (l *Log) wake() {
	if l.waitingCount.Load() == 0 {
		return
	}
	l.wakeReached(false)
}

// wakeAll makes every waiter check again: the log is closed, truncated or has failed.
func (l *Log) wakeAll() { l.wakeReached(true) }

// wakeReached notifies the waiters whose offset is reached, or all. It removes those of watches.
func (l *Log) wakeReached(all bool) {
	f := l.Frontiers()
	l.waitMu.Lock()
	l.waiting = slices.DeleteFunc(l.waiting, func(w *waiter) bool {
		if !all && f.Of(w.frontier) < w.offset {
			return false
		}
		if w.notify(); w.changed == nil {
			return false
		}
		l.waitingCount.Add(-1)
		return true
	})
	l.waitMu.Unlock()
}

// lead wakes one waiter to make the next flush. It chooses one that makes flushes, because
// others would ignore the request.
func (l *Log) lead() {
	if l.waitingCount.Load() == 0 {
		return
	}
	durable := l.durable.Load()
	l.waitMu.Lock()
	for _, w := range l.waiting {
		if w.leads && w.offset > durable {
			w.notify()
			break
		}
	}
	l.waitMu.Unlock()
}

func (w *waiter) notify() {
	if w.changed != nil {
		select {
		case w.changed <- w.id:
		default:
		}
		return
	}
	select {
	case w.ready <- struct{}{}:
	default:
	}
}

// waitDurable waits until the promised append is on the device, and flushes itself if no
// other goroutine is flushing. It returns ErrTruncated if the append was truncated: the
// frontier can reach its offset again later, with other batches below.
func (l *Log) waitDurable(ctx context.Context, p promise) error {
	if l.postponed.any.Load() {
		if err := l.catchUpContext(ctx); err != nil {
			return unsure(err)
		}
	}
	var err error
	switch j := l.journal(); {
	case l.durable.Load() >= p.offset:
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

// awaited reports whether the promised offset is neither durable nor truncated yet.
func (l *Log) awaited(p promise) bool {
	return l.durable.Load() < p.offset && !p.era.took(p.offset)
}

// waitFlush does the same as waitDurable for a log that flushes its own files.
func (l *Log) waitFlush(ctx context.Context, p promise) error {
	w := l.register(FrontierDurable, p.offset, true, WaitsForFlush)
	defer l.deregister(w)
	for l.awaited(p) {
		if err := l.stopped(FrontierDurable); err != nil {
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
				return l.refused(err)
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
// can end and the device was not fast lately, another goroutine makes the flush. The waiter
// then returns when ctx ends, and the flush continues.
func (l *Log) flushFor(ctx context.Context, w *waiter) error {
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

// errStuck is the error of a published append that becomes durable only once the device has
// space.
var errStuck = fmt.Errorf("%w: the journal is full, and what would empty it finds no room: %w", ErrOutcomeUnknown, ErrNoSpace)

// errFull is the error of new appends while the journal is full and the device has no space
// to empty it. They could not become durable until the store has emptied it.
var errFull = fmt.Errorf("%w: the journal is full, and what would empty it finds no room", ErrNoSpace)

// waitJournal waits until the journal holds the promised append, and flushes the journal if
// no other goroutine is flushing. It registers first, then reads the frontier again, then
// tries to flush. So a concurrent flusher either collects the append and wakes this waiter,
// or finds it waiting at the end and hands the next flush over to it.
func (l *Log) waitJournal(ctx context.Context, j *wal.Journal, p promise) error {
	w := l.register(FrontierDurable, p.offset, false, WaitsForFlush)
	defer l.deregister(w)
	j.Waiting(1)
	defer j.Waiting(-1)
	for l.awaited(p) {
		if err := l.stopped(FrontierDurable); err != nil {
			if errors.Is(err, ErrClosed) {
				err = fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
			}
			return l.refused(err)
		}
		if j.StartFlush(ctx) {
			continue
		}
		if l.o.Workers.manual {
			before := j.Stats().Runs
			if l.o.Backing.Help(); l.awaited(p) && j.Stats().Runs == before && l.latched() == nil && !l.unstick(ctx, p) {
				return errStuck
			}
			continue
		}
		select {
		case <-w.ready:
		case <-j.Stuck():
			if l.awaited(p) && !l.unstick(ctx, p) {
				return l.refused(errStuck)
			}
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrOutcomeUnknown, ctx.Err())
		}
	}
	return nil
}
