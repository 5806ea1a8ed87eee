package log

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
)

// Producers returns the state of every producer that the log remembers, in no particular order. Appends wait
// meanwhile, so it is meant for tools.
func (l *Log) Producers() []ProducerInfo {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return slices.Collect(l.table.All())
}

// Producer returns the state of the producer with this id. It returns false if the log does not know the id.
func (l *Log) Producer(id int64) (ProducerInfo, bool) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.table.Info(id)
}

// Ongoing returns the ongoing transactions, ordered by their first offsets. Appends wait meanwhile, which can
// take milliseconds if there are very many.
func (l *Log) Ongoing() []OngoingTxn {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return slices.Collect(l.table.Ongoing())
}

// FirstOngoing returns the ongoing transaction with the lowest first offset, which limits the
// last stable offset, or false if there is none. Its cost does not depend on the number of
// transactions.
func (in inside) FirstOngoing() (first OngoingTxn, open bool) {
	in.Of.appendMu.Lock()
	defer in.Of.appendMu.Unlock()
	for t := range in.Of.table.Ongoing() {
		return t, true
	}
	return first, false
}

// Guard returns the value for AppendOptions.Guard, which a transaction's first batch in this log needs. Get the
// guard, have the coordinator confirm that the partition belongs to the transaction, and then append. Any
// transactional batch or marker of the producer invalidates the guard, so the append fails if the transaction
// has ended in between. The coordinator's call is txn.Coordinator.Enlist with tv2, and otherwise Verify.
//
// needed is false if the transaction is already ongoing in this log. Set tv2 for a producer that uses version 2
// of Kafka's transaction protocol.
func (l *Log) Guard(p batch.Producer, baseSequence int32, tv2 bool) (g Guard, needed bool, err error) {
	if err := l.writable(); err != nil {
		return 0, false, err
	}
	now := l.steady()
	l.appendMu.Lock()
	if l.table.HasRoomFor(p.ID) {
		g, needed = l.table.Verify(p, baseSequence, tv2, now)
	} else {
		l.rememberOverLimitLocked(p, baseSequence)
		err = producerstate.ErrTooManyProducers
	}
	l.appendMu.Unlock()
	return g, needed, err
}

// ExpireProducers removes the state of the producers that have been idle for longer than
// Config.ProducerExpiration, and returns their number. A log from Open does this in the background. It works in
// small steps, so that appends wait only briefly.
func (l *Log) ExpireProducers() int {
	idle := l.config.Load().ProducerExpiration
	total := l.removeProducers(idle, l.o.host.Clock.SteadyAgo(idle), expiring)
	if total > 0 {
		l.event(Event{Kind: EventProducersExpired, Count: total})
	}
	return total
}

// LimitProducers makes the producers of the log count for the limit of its store, until the log is closed.
func (in inside) LimitProducers(limit *producerstate.Limit) {
	l := in.Of
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if !l.life.is(stageClosed) {
		l.table.SetLimit(limit)
		l.idle.limit.Store(limit)
	}
}

// ForgetProducers removes the producers that cannot retry a batch and have been idle for a time. before is
// Clock.SteadyAgo of that time. It returns their number.
func (in inside) ForgetProducers(idle time.Duration, before int64) int {
	return in.Of.removeProducers(idle, before, forgetting)
}

// ShedProducers removes the producers that have ended or expired, if the log collects producers. A store calls it after
// StopAppends, because its run may have been too short for ExpireProducers.
func (in inside) ShedProducers(hasEnded func(id int64) bool) {
	l := in.Of
	if !l.collectsProducers() {
		return
	}
	l.ExpireProducers()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.forgotten += l.table.ForgetEnded(hasEnded)
}

// ExpireRefusals forgets the refused batches that will not be sent again, and returns the number of the others.
func (in inside) ExpireRefusals() int {
	l := in.Of
	now := l.steady()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.refusals.Expire(now)
}

// producerRemoval is a way to remove idle producers from a table.
type producerRemoval struct {
	restored func(t *producerstate.Table, idle int64, n int) int           // those that were last seen in an earlier run
	others   func(t *producerstate.Table, now, olderThan int64, n int) int // all others
}

var (
	expiring   = producerRemoval{(*producerstate.Table).ExpireRestored, (*producerstate.Table).ExpireSome}
	forgetting = producerRemoval{(*producerstate.Table).ForgetRestored, (*producerstate.Table).Forget}
)

// removeProducers removes the producers that have been idle for a time. before is Clock.SteadyAgo of that time. It locks
// appends for a limited number of producers at a time, and returns how many it removed.
func (l *Log) removeProducers(idle time.Duration, before int64, remove producerRemoval) (total int) {
	const piece = 1024
	now := l.o.host.Clock.Steady()
	idleAtLoad := idle.Milliseconds() - l.lived()
	if l.idle.loadedAt <= before { // Gaps of the clock within this run count in part, as for all other producers.
		idleAtLoad = 0
	}
	for n := piece; n == piece; total += n {
		l.appendMu.Lock()
		n = remove.restored(l.table, idleAtLoad, piece)
		n += remove.others(l.table, now, now-before, piece-n)
		l.table.Shrink()
		l.forgotten += n
		l.opening.asLeft = l.opening.asLeft && n == 0 // the snapshot at the log end still has them
		l.appendMu.Unlock()
	}
	return total
}

// rememberOverLimitLocked records the batch of a producer for which the store has no room, so that its next batch
// cannot overtake it when there is room again.
func (l *Log) rememberOverLimitLocked(p batch.Producer, baseSequence int32) {
	l.appendMu.AssertHeld()
	l.refusals.AddWithin(l.table.Limit(), &batch.Header{Producer: p, BaseSequence: baseSequence}, l.steady())
}

// refusalsNow returns a copy of the refused batches that the log expects to be sent again, for
// the log that replaces it.
func (l *Log) refusalsNow() producerstate.Refusals {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.refusals.Clone()
}

// rememberRejected records a batch that is not in the log, if its producer will send it again. It returns
// err.
func (l *Log) rememberRejected(r *request, err error) error {
	if r.header.Size != 0 && isRetried(err) {
		l.appendMu.Lock()
		l.rememberRejectedLocked(&r.header)
		l.appendMu.Unlock()
	}
	return err
}

// rememberUncertain records a batch whose outcome is unknown: the log that replaces this one may not have
// it.
func (l *Log) rememberUncertain(r *request) {
	l.appendMu.Lock()
	l.refusals.Add(&r.header, l.steady())
	l.appendMu.Unlock()
}

// rememberRejectedLocked records a batch if the log does not know its producer yet.
func (l *Log) rememberRejectedLocked(h *batch.Header) {
	l.appendMu.AssertHeld()
	if _, known := l.table.Info(h.Producer.ID); !known {
		l.refusals.Add(h, l.steady())
	}
}

// isRetried reports whether admit or the producer tries the same batch again after an error.
func isRetried(err error) bool {
	_, isLack := err.(*lack)
	return isLack || errors.Is(err, ErrNoSpace) || errors.Is(err, ErrLatched) || errors.Is(err, batch.ErrCorrupt) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
