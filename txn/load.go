package txn

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// load reads one partition of the transaction log to its end, including records that are
// not durable yet.
func (c *Coordinator) load(ctx context.Context, n int) error {
	l, err := c.p.Partition(c.states[n].Partition)
	if err != nil {
		return err
	}
	found, err := c.replay(ctx, n, l)
	if err != nil {
		return err
	}
	c.noteVersion(found)
	// Replace the log first, so that concurrent writes to the old one are recognised as
	// lost.
	if before := c.states[n].log.Swap(l); before != nil {
		c.forgetMissing(n, found)
	}
	c.install(found)
	return nil
}

// noteVersion stores the version of the newest record. New records are written in that
// version, because the programs that use the log can read it.
func (c *Coordinator) noteVersion(found *table) {
	for _, r := range found.records {
		version := min(max(r.UpdatedMs, 0), math.MaxInt64/2-1)*2 + 2
		if !r.V0 {
			version++
		}
		for before := c.newest.Load(); version > before && !c.newest.CompareAndSwap(before, version); before = c.newest.Load() {
		}
	}
}

// writesV0 reports whether ids without a record of a newer version get one of version 0.
func (c *Coordinator) writesV0() bool {
	newest := c.newest.Load()
	return newest > 0 && newest%2 == 0 || newest == 0 && c.o.host.Foreign
}

// record is the newest record of an id with its offset.
type record struct {
	Transaction
	at int64
}

// table has the newest record of each transactional id, or its summary.
type table struct {
	records   map[string]record
	summaries [shardCount]map[string]*summary // by shard
}

// replay returns the newest record of each id in a partition.
func (c *Coordinator) replay(ctx context.Context, n int, l *log.Log) (*table, error) {
	found := &table{records: map[string]record{}}
	var reader statetopic.Reader
	err := reader.ReadAll(ctx, l, l.Frontiers().LogStart, func(b batch.Batch, r *batch.Record) error {
		if b.IsControl() {
			return nil
		}
		err := c.applyRecord(found, r)
		if errors.Is(err, errVersion) {
			c.states[n].foreign.Store(true)
			c.o.Events(Event{Kind: EventSkipped, Partition: c.states[n].Partition, Err: fmt.Errorf("offset %d: %w", r.Offset, err)})
			return nil
		}
		return err
	})
	if bad, ok := errors.AsType[*statetopic.RecordError](err); ok {
		return nil, &RecordError{Partition: c.states[n].Partition, Offset: bad.Offset, Reason: bad.Err.Error()}
	}
	return found, err
}

// applyRecord replaces the record of an id in a table by a newer one, or deletes it.
func (c *Coordinator) applyRecord(t *table, r *batch.Record) error {
	id, err := ReadKey(r.Key)
	if err != nil {
		return err
	}
	i := c.shardIndex(id)
	if r.Value == nil {
		delete(t.records, id)
		delete(t.summaries[i], id)
		return nil
	}
	x, err := ReadValue(r.Value)
	if err == nil && x.State == PrepareCommit {
		x.firsts, err = readFirsts(r.Headers, len(x.Partitions))
	}
	if err != nil {
		return err
	}
	if !c.summarizes(&x) {
		t.records[id] = record{x, r.Offset}
		delete(t.summaries[i], id)
		return nil
	}
	if t.summaries[i] == nil {
		t.summaries[i] = map[string]*summary{}
	}
	t.summaries[i][id] = summaryOf(&x)
	delete(t.records, id)
	return nil
}

// forgetMissing removes the ids of a partition that are not in its log any more.
func (c *Coordinator) forgetMissing(n int, found *table) {
	for i := range c.shards {
		missing := func(id string) bool {
			_, there := found.records[id]
			return !there && found.summaries[i][id] == nil && c.statePartitionOf(id) == n
		}
		s := &c.shards[i]
		s.mu.Lock()
		for id, e := range s.entries {
			if missing(id) {
				s.forget(e)
			}
		}
		for id := range s.summaries {
			if missing(id) {
				s.dropSummary(id)
			}
		}
		s.mu.Unlock()
	}
}

// install replaces the state of the ids by the records that were read. Changes in
// progress fail afterwards, because they were written to the old log.
func (c *Coordinator) install(found *table) {
	for i := range c.shards {
		c.shards[i].installSummaries(found.summaries[i])
	}
	for id, r := range found.records {
		memory := c.findLogs(&r.Transaction)
		s := c.shard(id)
		s.mu.Lock()
		e := s.entries[id]
		if e == nil {
			e = &entry{id: id, pending: pendingNone}
			s.add(e)
		}
		e.memory = memory // The old list is not released, because another goroutine may still use it.
		r.due = c.dueOf(&r.Transaction)
		e.apply(&r.Transaction, r.at)
		e.durable = true
		c.schedule(e)
		e.settle()
		s.mu.Unlock()
	}
}

// reload reads a partition again after it was reopened, and completes its decided
// transactions. After a write with an unknown outcome, the content of the reopened log
// decides.
func (c *Coordinator) reload(ctx context.Context, n int) error {
	if invariant.Enabled && c.states[n].log.Load() != nil {
		c.states[n].isReread.Store(true)
	}
	read, err := c.readAgain(ctx, n)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if read && !c.o.ReadOnly {
		c.resume(c.in(n))
	}
	return nil
}

// readAgain reads a partition again if necessary, and reports whether it did.
func (c *Coordinator) readAgain(ctx context.Context, n int) (bool, error) {
	p := &c.states[n]
	p.mu.Lock()
	defer p.mu.Unlock()
	l, err := c.p.Partition(p.Partition)
	if err == nil {
		err = l.Failed()
	}
	if err != nil {
		return false, err
	}
	another, unread := p.log.Load() != l, p.unread.Load()
	if another && p.log.Load() != nil && c.store == nil && c.o.Torn(p.Partition) { // A store calls reopened instead.
		c.voidGuards()
		p.unread.Store(true)
		unread = true
	}
	if another {
		p.unsure.Store(true)
		if err := c.load(ctx, n); err != nil {
			return false, err
		}
	}
	// Otherwise another goroutine has read it already, or the failed write was refused
	// and is not in the log.
	p.unsure.Store(false)
	if unread && !c.o.ReadOnly {
		if _, err := c.endLost(ctx, c.in(n), false); err != nil {
			return false, err
		}
	}
	p.unread.Store(false)
	return another || unread, nil
}

// in returns a filter for the ids of one partition.
func (c *Coordinator) in(n int) func(*entry) bool {
	return func(e *entry) bool { return c.statePartitionOf(e.id) == n }
}

// resume completes the decided transactions of some ids, and returns the positions of
// their markers.
func (c *Coordinator) resume(of func(*entry) bool) (ends []position) {
	var ids []string
	c.each(func(e *entry) {
		if e.t.State.decided() && of(e) {
			ids = append(ids, e.id)
		}
	})
	for _, id := range ids {
		c.o.Events(Event{Kind: EventResumed, TransactionalID: id})
		ends = append(ends, c.completeUnattended(c.background, id, true)...)
	}
	return ends
}
