package log

import (
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
)

// LimitProducers makes the producers of the log count for the limit of its store, until the log is closed.
func (h held) LimitProducers(limit *producerstate.Limit) {
	l := h.log
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if !l.life.is(stageClosed) {
		l.table.SetLimit(limit)
		l.idle.limit.Store(limit)
	}
}

// ForgetProducers removes the producers that cannot retry a batch and have been idle for a time. before is
// Clock.Ago of that time. It returns their number.
func (h held) ForgetProducers(idle time.Duration, before int64) int {
	return h.log.removeProducers(idle, before, forgetting)
}

// ExpireRefusals forgets the refused batches that will not be sent again, and returns the number of the others.
func (h held) ExpireRefusals() int {
	l := h.log
	now := l.coarse()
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

// removeProducers removes the producers that have been idle for a time. before is Clock.Ago of that time. It locks
// appends for a limited number of producers at a time, and returns how many it removed.
func (l *Log) removeProducers(idle time.Duration, before int64, remove producerRemoval) (total int) {
	const piece = 1024
	now := l.o.Now().UnixMilli()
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
func (l *Log) rememberOverLimitLocked(p batch.Producer, baseSequence int32, now int64) {
	l.refusals.AddWithin(l.table.Limit(), &batch.Header{Producer: p, BaseSequence: baseSequence}, now)
}
