package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// completion is the work of completing one decided transaction. It is pooled.
type completion struct {
	handle // has the entry that was claimed
	t      Transaction
	log    *log.Log // log that has the decision
	end    int64    // the offset after the decision
	// These two share their memory with the entry, so they must not be modified.
	all  partitionList
	left partitionList // all partitions before an attempt, and afterwards those that have no marker
	ends []position    // log positions of the published records
	now  int64         // the time of the markers and the completion
	// again is set if an earlier attempt, in this process or the last one, may have
	// written some of the markers.
	again   bool
	missing int         // the number of partitions that had no marker after the last attempt
	durable bool        // see entry.durable
	marker  batch.Batch // the batch that most partitions get
}

var completions = sync.Pool{New: func() any { return new(completion) }}

func (k *completion) release() {
	clear(k.ends)
	k.ends = k.ends[:0]
	k.handle, k.log = handle{}, nil // The pool must keep neither a coordinator nor a log.
	k.all.logs, k.left.logs = nil, nil
	completions.Put(k)
}

// claim acquires the exclusive right to complete the decided transaction of the id. It
// returns nil if there is none or another goroutine holds the right. complete releases it.
func (h *handle) claim(again bool) *completion {
	h.shard.mu.Lock()
	defer h.shard.mu.Unlock()
	e := h.entryLocked()
	if e == nil || !e.t.State.decided() || e.completing {
		return nil
	}
	e.completing = true
	k := completions.Get().(*completion)
	k.handle = *h
	k.t = e.t
	k.log = h.c.states[h.n].log.Load()
	k.end = e.at + 1
	k.again = again || e.left != nil
	k.durable = e.durable
	k.all = e.partitions()
	k.left = k.all // A log that was opened again may have lost the marker of an earlier attempt.
	k.missing = len(e.unmarked())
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
	decision := c.stageOf(k.n, &k.left)
	if c.orderDecision(ctx, k) == nil {
		decision.assertBeforeMarkers(k)
		busy = c.markAll(k, wait)
		done = len(k.left.names) == 0 && c.logCompletion(ctx, k)
	}
	if done { // logCompletion released the claim
		return true, busy
	}
	c.haltIfFinal()
	s, p := k.shard, &c.states[k.n]
	s.mu.Lock()
	k.entry.completing = false
	if p.log.Load() == k.log { // otherwise the entry may have another decision
		k.entry.left = new(k.left.names)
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
	k.now = k.t.UpdatedMs // The first attempt follows the decision at once.
	if k.again {
		k.now = c.now()
	}
	m := batch.Marker{Producer: k.t.Producer, Commit: k.t.State == PrepareCommit, CoordinatorEpoch: epochOf(k.log), Timestamp: k.now}
	k.marker = batch.AppendMarker(k.marker[:0], m)
	var left []topic.Partition
	for i := range k.left.names {
		at, err := c.mark(k, i, &m, wait)
		if err == nil {
			if at.log != nil {
				k.ends = append(k.ends, at)
			}
			continue
		}
		tp := k.left.names[i]
		left = append(left, tp)
		if errors.Is(err, log.ErrBusy) {
			busy = true
		} else {
			c.reportFailed(k, tp, err)
		}
	}
	k.left = partitionList{names: left}
	return busy
}

// reportFailed reports a marker that could not be written, once per decision.
func (c *Coordinator) reportFailed(k *completion, tp topic.Partition, err error) {
	s := k.shard
	s.mu.Lock()
	reported := k.entry.reported
	k.entry.reported = true
	s.mu.Unlock()
	if !reported && termOf(c.p).Err() == nil { // the next leader writes it
		c.o.Events(Event{Kind: EventMarkerFailed, TransactionalID: k.id, Producer: k.t.Producer.ID, Partition: tp, Err: err})
	}
}

// mark ends the transaction of a producer in partition i of k.left. The returned position has no
// log if there is nothing to wait for.
//
// Nearly always, the partition has the transaction's own records ongoing. The log checks that under the lock of the
// append, so all such partitions get the same batch, and none is asked first.
func (c *Coordinator) mark(k *completion, i int, m *batch.Marker, wait bool) (position, error) {
	l, err := c.logAt(&k.left, i)
	if err != nil {
		if errors.Is(err, ErrPartitionGone) {
			err = nil
		}
		return position{}, err
	}
	if !k.again && k.t.firsts == nil && l.Failed() == nil { // A failed log may need no marker.
		isPlain := !invariant.Enabled || k.needsPlainMarker(i, l, m)
		end, err := owner.Inside(l).EndOwnTransaction(c.background, k.marker, m, k.t.raised(), !wait)
		if !isPlain && err == nil {
			invariant.Check(false, "%s has taken the common marker of %q, but needs another one", k.left.names[i], k.id)
		}
		if err == nil || !errors.Is(err, producerstate.ErrNotOwnTxn) {
			return position{l, end}, err
		}
	}
	return c.markAsFound(k, k.left.names[i], l, *m, wait)
}

// markAsFound is mark for a partition in any state. It adapts the marker to that state, or leaves it out.
func (c *Coordinator) markAsFound(k *completion, tp topic.Partition, l *log.Log, m batch.Marker, wait bool) (position, error) {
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
			// The marker is somewhere below the log end, and an ongoing transaction there is the next one.
			return position{l, l.Frontiers().LogEnd}, nil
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
	if c.orderPartitions(ctx, k.n, &k.all, k.durable) != nil {
		return false
	}
	if slices.ContainsFunc(k.ends, position.mayBeLost) {
		return false
	}
	target := decideComplete(&k.t, k.now)
	at, err := k.write(ctx, k.log, &target, noPartitions, k.durable)
	if err != nil {
		return false
	}
	k.ends = append(k.ends, at)
	s, p := k.shard, &c.states[k.n]
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.log.Load() != k.log { // the log was read again meanwhile, and its state is newer
		return false
	}
	k.entry.advance(&target, at.end-1)
	k.entry.hold(nil)
	k.entry.completing = false // under the same lock, because the next decision can follow at once
	k.entry.settle()
	return true
}

// epochOf returns the coordinator epoch of a partition of the transaction log, which is
// its leader epoch.
func epochOf(l *log.Log) int32 {
	return max(owner.Inside(l).NextEpoch(), 0)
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
			if e := owner.Inside(l).ShowEnded(m); e != nil && !errors.Is(e, log.ErrNotReadOnly) {
				err = errors.Join(err, fmt.Errorf("show the end of a transaction in %s: %w", tp, e))
			}
		}
	})
	return err
}
