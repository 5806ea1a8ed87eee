package log

import (
	"context"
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
	index    int           // in frontiers.waiting, while it is registered; guarded by waitMu
	queued   bool          // its offset was reached, and a wakeQueue has its channel; guarded by waitMu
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

// await waits for a token, or returns the error of ctx.
func (w *waiter) await(ctx context.Context) error {
	done := ctx.Done()
	if done == nil { // a receive costs less than a select
		<-w.ready
		return nil
	}
	select {
	case <-w.ready:
		return nil
	case <-done:
		return ctx.Err()
	}
}

func (f *frontiers) register(which Frontier, offset int64, leads bool, on WaitsFor) *waiter {
	w := f.waiters.Get().(*waiter)
	w.frontier, w.offset, w.leads, w.on, w.seen, w.queued = which, offset, leads, on, 0, false
	f.add(w)
	return w
}

func (f *frontiers) add(w *waiter) {
	if w.frontier == FrontierLogEnd {
		f.endAwaited.Store(true)
	}
	f.waitMu.Lock()
	w.index = len(f.waiting)
	f.waiting = append(f.waiting, w)
	f.waitingCount.Add(1)
	f.waitMu.Unlock()
}

// remove removes a waiter, and reports whether it was registered.
func (f *frontiers) remove(w *waiter) bool {
	f.waitMu.Lock()
	defer f.waitMu.Unlock()
	if w.index >= len(f.waiting) || f.waiting[w.index] != w {
		return false
	}
	f.removeLocked(w.index)
	return true
}

// removeLocked removes the i-th waiter. The last one takes its place.
func (f *frontiers) removeLocked(i int) {
	last := len(f.waiting) - 1
	f.waiting[last].index = i
	f.waiting[i], f.waiting[last] = f.waiting[last], nil
	f.waiting = f.waiting[:last]
	f.waitingCount.Add(-1)
}

// deregister removes the waiter. If it makes flushes, and leaves with an unused token or before its
// offset is durable, it may have been asked to make the next one. Another waiter is then asked instead.
func (f *frontiers) deregister(w *waiter) {
	f.remove(w)
	unused := false
	select {
	case <-w.ready:
		unused = true
	default:
	}
	if w.leads && (unused || w.offset > f.durable.Load()) {
		f.lead()
	}
	if !w.left {
		f.waiters.Put(w)
	}
}

// wake notifies the waiters whose frontier has reached their offset.
func (f *frontiers) wake() {
	if f.waitingCount.Load() == 0 {
		return
	}
	f.wakeReached(false)
}

// wakeAll makes every waiter check again: the log is closed, truncated or has failed.
func (f *frontiers) wakeAll() { f.wakeReached(true) }

// wakeReached notifies all waiters, or those whose offset is reached and that no queue has. It removes watches.
//
// Those that share a flush get their tokens after waitMu is unlocked, which they need next. So a token
// can reach a waiter that has returned, and is used again: every wait checks its condition itself.
func (f *frontiers) wakeReached(all bool) {
	var room [128]chan struct{}
	ready := room[:0]
	now := f.now()
	f.waitMu.Lock()
	for i := 0; i < len(f.waiting); i++ {
		switch w := f.waiting[i]; {
		case !all && (w.queued || now.Of(w.frontier) < w.offset):
		case w.changed != nil:
			w.notify()
			f.removeLocked(i)
			i-- // another waiter has taken its place
		case w.on == WaitsForFlush && len(ready) < len(room):
			ready = append(ready, w.ready)
		default:
			w.notify()
		}
	}
	f.waitMu.Unlock()
	for _, c := range ready {
		signal(c)
	}
}

// wakeInSteps is wake for a crowded journal. It leaves the waiters of the flush to a queue.
func (f *frontiers) wakeInSteps(q *wakeQueue) {
	var room [128]chan struct{}
	ready := room[:0]
	f.waitMu.Lock()
	// A queued waiter gets one token only, so the frontier must not be from before a truncation that the
	// waiter has followed.
	durable, others := f.durable.Load(), false
	for _, w := range f.waiting {
		switch {
		case w.on != WaitsForFlush || w.leads:
			others = true
		case !w.queued && w.offset <= durable:
			w.queued = true
			if ready = append(ready, w.ready); len(ready) == len(room) {
				q.add(ready)
				ready = room[:0]
			}
		}
	}
	f.waitMu.Unlock()
	if q.add(ready); others {
		f.wake()
	}
}

// isFlushAwaited reports whether a caller waits for a flush of the log's own files.
func (f *frontiers) isFlushAwaited() bool {
	f.waitMu.Lock()
	defer f.waitMu.Unlock()
	return slices.ContainsFunc(f.waiting, func(w *waiter) bool { return w.leads || w.on == WaitsForSeal })
}

// journalWaiters is the part of wal.Member that wakes the waiters of a log.
type journalWaiters struct {
	frontiers *frontiers
	of        *wal.Journal
	queue     *wakeQueue
}

// Wake wakes the waiters whose offsets the last run has reached.
func (j journalWaiters) Wake() {
	if j.of.IsCrowded() && !j.queue.isPaused() {
		j.frontiers.wakeInSteps(j.queue)
	} else {
		j.frontiers.wake()
	}
}

// Stuck wakes the waiters that wait for a flush, so that they return an error.
func (j journalWaiters) Stuck() {
	f := j.frontiers
	f.waitMu.Lock()
	defer f.waitMu.Unlock()
	for _, w := range f.waiting {
		if w.on == WaitsForFlush {
			w.notify()
		}
	}
}

// lead wakes one waiter to make the next flush. It chooses one that makes flushes, because
// others would ignore the request.
func (f *frontiers) lead() {
	if f.waitingCount.Load() == 0 {
		return
	}
	durable := f.durable.Load()
	f.waitMu.Lock()
	for _, w := range f.waiting {
		if w.leads && w.offset > durable {
			w.notify()
			break
		}
	}
	f.waitMu.Unlock()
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

// longestWait returns what the operation waits for that has waited longest, and since when; see
// held.Stalled.
func (f *frontiers) longestWait(now time.Duration) (on WaitsFor, since time.Duration) {
	if f.waitingCount.Load() == 0 {
		return WaitsForNothing, now
	}
	since = now
	f.waitMu.Lock()
	for _, w := range f.waiting {
		if w.on == WaitsForNothing {
			continue
		}
		if w.seen == 0 {
			w.seen = now
		}
		if on == WaitsForNothing || w.seen < since {
			on, since = w.on, w.seen
		}
	}
	f.waitMu.Unlock()
	return on, since
}
