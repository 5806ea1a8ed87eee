package txn

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/hook"
	"github.com/oncelog/oncelog/log"
)

// completion is the work of completing one decided transaction. It is pooled.
type completion struct {
	entry *entry
	id    string
	n     int // partition of the transaction log that has id
	t     Transaction
	log   *log.Log          // log that has the decision
	left  []topic.Partition // partitions that have no marker yet
	ends  []position        // log positions of the published records
	// again is set if an earlier attempt, in this process or the last one, may have
	// written some of the markers.
	again   bool
	durable bool // see entry.durable
}

var completions = sync.Pool{New: func() any { return new(completion) }}

func (k *completion) release() {
	clear(k.ends)
	clear(k.left)
	*k = completion{left: k.left[:0], ends: k.ends[:0]}
	completions.Put(k)
}

// claim acquires the exclusive right to complete the decided transaction of id. It
// returns nil if there is none or another goroutine holds the right. complete releases it.
func (c *Coordinator) claim(id string, again bool) *completion {
	n := c.statePartitionOf(id)
	s, p := c.shard(id), &c.states[n]
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id]
	if e == nil || !e.t.State.decided() || e.completing {
		return nil
	}
	e.completing = true
	k := completions.Get().(*completion)
	k.entry, k.id, k.t, k.log, k.again = e, id, e.t, p.log.Load(), again
	k.n = n
	k.durable = e.durable
	k.left = append(k.left[:0], e.left...)
	return k
}

// complete writes the markers of a decided transaction to its partitions, and then its
// completion to the transaction log. Without wait it skips partitions that it would have
// to wait for, and busy is true then. If done is false, the caller must try again later.
//
// ctx ends the waits for flushes and for the transaction log, unless no goroutine could take over.
func (c *Coordinator) complete(ctx context.Context, k *completion, wait bool) (done, busy bool) {
	if c.o.Manual || ctx.Done() == nil || c.background.Err() != nil {
		ctx = c.background
	}
	if c.orderDecision(ctx, k) == nil {
		busy = c.markAll(k, wait)
		done = len(k.left) == 0 && c.logCompletion(ctx, k)
	}
	if done { // logCompletion released the claim
		return true, busy
	}
	c.haltIfFinal()
	s, p := c.shard(k.id), &c.states[k.n]
	s.mu.Lock()
	k.entry.completing = false
	if p.log.Load() == k.log { // otherwise the entry may have another decision
		k.entry.left = append([]topic.Partition(nil), k.left...)
	}
	s.mu.Unlock()
	return false, busy
}

// haltIfFinal ends all waits for completions if the store's journal has failed. Other failures can be repaired
// while the store runs, so those waits go on.
func (c *Coordinator) haltIfFinal() {
	store, hasJournal := c.p.(interface{ JournalErr() error })
	if !hasJournal {
		return
	}
	if err := store.JournalErr(); err != nil {
		c.halt(fmt.Errorf("%w: close the store and open it again: %w", ErrUnavailable, err))
	}
}

// markAll writes a marker to each partition that has none. Partitions that failed remain
// in k.left.
func (c *Coordinator) markAll(k *completion, wait bool) (busy bool) {
	m := batch.Marker{Producer: k.t.Producer, Commit: k.t.State == PrepareCommit, CoordinatorEpoch: epochOf(k.log), Timestamp: c.now()}
	left := k.left[:0]
	for _, tp := range k.left {
		at, err := c.mark(k, tp, m, wait)
		switch {
		case errors.Is(err, log.ErrBusy):
			busy, left = true, append(left, tp)
		case err != nil:
			left = append(left, tp)
			c.reportFailed(k, tp, err)
		case at.log != nil:
			k.ends = append(k.ends, at)
		}
	}
	k.left = left
	return busy
}

// reportFailed reports a marker that could not be written, once per decision.
func (c *Coordinator) reportFailed(k *completion, tp topic.Partition, err error) {
	s := c.shard(k.id)
	s.mu.Lock()
	reported := k.entry.reported
	k.entry.reported = true
	s.mu.Unlock()
	if !reported && termOf(c.p).Err() == nil { // the next leader writes it
		c.o.Events(Event{Kind: EventMarkerFailed, TransactionalID: k.id, Producer: k.t.Producer.ID, Partition: tp, Err: err})
	}
}

// mark ends the transaction of a producer in one partition. The returned position has no
// log if there is nothing to wait for.
func (c *Coordinator) mark(k *completion, tp topic.Partition, m batch.Marker, wait bool) (position, error) {
	l, err := c.p.Partition(tp)
	if errors.Is(err, ErrPartitionGone) {
		return position{}, nil
	}
	if err != nil {
		return position{}, err
	}
	tv2 := k.t.raised()
	if info, known := l.Producer(m.Producer.ID); known {
		m.CoordinatorEpoch = max(m.CoordinatorEpoch, info.CoordinatorEpoch)
		switch {
		case info.Producer.Epoch > m.Producer.Epoch:
			if !k.again {
				c.o.Events(Event{Kind: EventMarkerVoid, TransactionalID: k.id, Producer: m.Producer.ID, Partition: tp})
			}
			return position{}, nil
		case k.again && info.Producer.Epoch == m.Producer.Epoch && (info.TxnFirst < 0 || tv2):
			return position{}, nil // the ongoing transaction there is the next one
		case info.TxnFirst >= 0:
			m.Commit = k.t.commits(tp, info)
		}
	}
	a, err := l.AppendMarker(c.background, m, log.MarkerOptions{TV2: tv2, NoWait: true, Try: !wait})
	if err != nil {
		return position{}, err
	}
	if a.Duplicate { // the existing marker is somewhere below the log end
		return position{l, l.Frontiers().LogEnd}, nil
	}
	return position{l, a.LastOffset + 1}, nil
}

// logCompletion writes the completion of a transaction to the transaction log, and
// releases the claim if that succeeds.
func (c *Coordinator) logCompletion(ctx context.Context, k *completion) bool {
	if c.orderPartitions(ctx, k.n, k.t.Partitions, k.durable) != nil {
		return false
	}
	target := decideComplete(&k.t, c.now())
	at, err := c.write(ctx, k.id, k.n, k.log, &target, k.durable)
	if err != nil {
		return false
	}
	k.ends = append(k.ends, at)
	s, p := c.shard(k.id), &c.states[k.n]
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.log.Load() != k.log { // the log was read again meanwhile, and its state is newer
		return false
	}
	k.entry.apply(target, at.end-1)
	k.entry.hold(nil)
	k.entry.completing = false // under the same lock, because the next decision can follow at once
	k.entry.settle()
	return true
}

// epochOf returns the coordinator epoch of a partition of the transaction log, which is
// its leader epoch.
func epochOf(l *log.Log) int32 {
	return max(l.EpochFor(math.MaxInt64), 0)
}

// showDecided makes decided transactions visible in read-only partitions that lack their
// markers. Otherwise readers would see only a part of these transactions.
func (c *Coordinator) showDecided() (err error) {
	c.each(func(e *entry) {
		if !e.t.State.decided() {
			return
		}
		for _, tp := range e.t.Partitions {
			l, unavailable := c.p.Partition(tp)
			if unavailable != nil {
				continue // its readers get the error
			}
			info, known := l.Producer(e.t.Producer.ID)
			if !known || e.t.raised() && info.Producer.Epoch == e.t.Producer.Epoch {
				continue // an ongoing transaction there is the next one
			}
			m := batch.Marker{Producer: e.t.Producer, Commit: e.t.commits(tp, info), Timestamp: c.now()}
			if e := hook.Log(l).ShowEnded(m); e != nil && !errors.Is(e, log.ErrNotReadOnly) {
				err = errors.Join(err, fmt.Errorf("show the end of a transaction in %s: %w", tp, e))
			}
		}
	})
	return err
}
