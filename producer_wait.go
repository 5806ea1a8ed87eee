package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/hook"
)

// SendAndWait sends records to a topic, and returns nil once all of them are visible and have their
// durability level. It neither waits for the records of other goroutines nor returns their errors. Concurrent calls share
// their batches and flushes.
//
// It returns an Ack for each message, whose Wait then gives the offset at once. The records are not
// stored atomically, so after an error, Wait of each Ack says what has become of its record. If
// Send refuses a record, the later ones are not sent, and their Acks return ErrNotSent.
//
// It returns the errors of Send and of Ack.Wait. Repeat the call only after an error of ClassRetriable,
// which means that no record was sent. After ErrOutcomeUnknown, call Wait of the Acks instead.
func (p *Producer) SendAndWait(ctx context.Context, topic string, messages ...Message) ([]Ack, error) {
	acks := make([]Ack, len(messages))
	var refusal error
	n := 0
	for ; n < len(messages); n++ {
		acks[n], refusal = p.Send(ctx, topic, messages[n])
		if refusal != nil {
			break
		}
	}
	if refusal == nil && n > 0 && !slices.ContainsFunc(acks, func(a Ack) bool { return a.sent != acks[0].sent }) {
		return acks, acks[0].waitTogether(ctx)
	}
	for _, a := range acks[:n] { // All batches are appended first, so that one flush serves them.
		_ = a.sent.append(ctx) // Wait tries again, and returns the error.
	}
	var loss, unknown error
	for _, a := range acks[:n] {
		if _, err := a.wait(ctx); errors.Is(err, ErrOutcomeUnknown) {
			unknown = cmp.Or(unknown, err)
		} else {
			loss = cmp.Or(loss, err)
		}
	}
	if refusal != nil && n > 0 {
		refusal = fmt.Errorf("%w: record %d of %d: %w", errPartlySent, n+1, len(messages), refusal)
	}
	return acks, errors.Join(refusal, loss, unknown)
}

// sharing has what the callers of a producer need to share batches and flushes.
type sharing struct {
	woken atomic.Int32 // callers whose gathering has ended, and that have not run since

	mu    sync.Mutex     // leaf
	async []*accumulator // that may have records of SendOnceAsync in their open batch
}

// sharers is the part of sharing in each accumulator.
type sharers struct {
	waiting  atomic.Int32 // calls of waitTogether
	hasAsync atomic.Bool  // SendOnceAsync has ever added a record
	isListed atomic.Bool  // in sharing.async
}

// gathering has the callers that sleep while the first one appends their batch and waits for it.
type gathering struct {
	journal  *wal.Journal
	ended    chan struct{}
	sleepers atomic.Int32 // negative once it has ended
}

// waitTogether does the same as Wait for a record that was just sent, and lets concurrent callers share its batch.
//
// One flush wakes many callers, and most of them send again at once. The journal puts off its next flush until they have
// run, so an append before that gets no record to the disk any sooner. The batch therefore stays open for just as long.
// Its first caller yields to those that were woken, and then appends it and waits for it, while the others sleep. That
// only delays them, because each then asks the batch for the outcome itself. A caller that needs no flush appends at
// once. So does one with at most one other in its partition, because waking that costs as much as its append.
//
// The journal does not see the sleepers as its waiters, so it gets their number. It would otherwise flush the first
// record that arrives, and the callers would fall into two groups that wait for each other's flushes. Keeping the batch
// open during a whole flush would prevent that too, but also the overlapping runs of slow disks and clusters.
func (a Ack) waitTogether(ctx context.Context) error {
	s, l := a.sent, a.sent.accumulator
	p := l.producer
	journal, flushes := hook.Log(l.tenure.Load().Log).FlushFor(p.o.Durability)
	if flushes && p.o.Linger >= 0 {
		others := l.sharers.waiting.Add(1) - 1
		defer l.sharers.waiting.Add(-1)
		isShared := others > 1 || s.gathering.Load() != nil
		if isShared && s.gather(ctx, journal) {
			defer s.gathering.Load().end(&p.sharing)
		}
	}
	_, err := a.wait(ctx)
	return err
}

// gather appends the batch after a while for its first caller, which must end the gathering. The others sleep until then.
func (s *sent) gather(ctx context.Context, journal *wal.Journal) (isFirst bool) {
	sharing := &s.accumulator.producer.sharing
	if s.gathering.Load() == nil {
		isFirst = s.gathering.CompareAndSwap(nil, &gathering{journal: journal, ended: make(chan struct{})})
	}
	if !isFirst {
		s.gathering.Load().sleep(ctx, sharing)
		return false
	}
	journal.Expect(1)
	defer journal.Expect(-1)
	wait.Yield(func() bool { return sharing.woken.Load() <= 0 })
	_ = s.append(ctx) // The wait tries again, and returns the error.
	return true
}

// sleep waits until the gathering or ctx has ended.
func (g *gathering) sleep(ctx context.Context, x *sharing) {
	if g.sleepers.Add(1) < 0 {
		return
	}
	if done := ctx.Done(); done == nil { // A receive costs less than a select.
		<-g.ended
	} else {
		select {
		case <-g.ended:
		case <-done:
		}
	}
	if wasCounted := g.sleepers.Add(-1) < 0; wasCounted {
		x.woken.Add(-1)
		g.journal.Expect(-1)
	}
}

// end counts the sleepers as woken, and wakes them.
func (g *gathering) end(x *sharing) {
	n := g.sleepers.Swap(math.MinInt32 / 2)
	g.journal.Expect(n)
	x.woken.Add(n)
	close(g.ended)
}

// noteAsync records that SendOnceAsync has added a record to an accumulator.
func (x *sharing) noteAsync(l *accumulator) {
	if l.sharers.isListed.Load() || l.sharers.isListed.Swap(true) {
		return
	}
	l.sharers.hasAsync.Store(true)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.async = append(x.async, l)
}

// removeRetired forgets the accumulators of deleted topics.
func (x *sharing) removeRetired() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.async = slices.DeleteFunc(x.async, func(l *accumulator) bool { return l.retired.Load() })
}

// appendAsync is called before a wait for a record of the accumulator. If that may be from SendOnceAsync, it appends
// the batches of that call in the other partitions, whose waits would otherwise cost a flush each.
func (l *accumulator) appendAsync(ctx context.Context) {
	if !l.sharers.hasAsync.Load() {
		return
	}
	x := &l.producer.sharing
	var few [16]*accumulator
	x.mu.Lock()
	listed := append(few[:0], x.async...)
	x.async = slices.Delete(x.async, 0, len(x.async))
	x.mu.Unlock()
	own := l
	for _, l := range listed {
		l.sharers.isListed.Store(false)
		if l != own && l.mu.TryLock() {
			_ = l.publish(ctx) // The Acks of its records return the error.
			l.mu.Unlock()
		}
	}
}
