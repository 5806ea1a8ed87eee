package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// shardCount is the number of locks. It is large enough that contention between ids is
// rare.
const shardCount = 64

// shard has the transactional ids of one lock. The lock is held only to access state,
// never during I/O or while waiting. The pending state of an id guards a change in
// progress.
type shard struct {
	mu      sync.Mutex
	entries map[string]*entry
	// summaries has the ids that have no entry; see Coordinator.summarizes.
	summaries map[string]*summary
	idBytes   *atomic.Int64 // of the coordinator

	_ [128]byte // keeps the next shard's lock off this cache line, which has up to 128 bytes
}

// add adds the entry of an id that has none. The caller must hold the lock.
func (s *shard) add(e *entry) {
	s.dropSummary(e.id)
	s.entries[e.id] = e
	s.count(e.id, 1)
}

// forget removes an entry. The caller must hold the lock.
func (s *shard) forget(e *entry) {
	if e.t.State.decided() {
		e.t.State = Dead // wakes the goroutines that wait for its completion
		e.settle()
	}
	if s.entries[e.id] != nil {
		delete(s.entries, e.id)
		s.count(e.id, -1)
	}
}

// entry is the state of one transactional id. The lock of the shard guards it.
type entry struct {
	id      string
	t       Transaction // as in the log
	at      int64       // offset of its record; for an id that is not logged yet, a lower bound of that offset
	pending State       // target of the change in progress, or pendingNone
	// changing is set while a record is being written to the log. The pending state then
	// belongs to that write, even if the log is read again meanwhile.
	changing bool
	// memory is the pooled list that has t.Partitions; nil: it is not pooled. A goroutine
	// that uses the partitions without the lock must have set the pending state or
	// claimed the completion.
	memory *partitionList
	// left has the partitions of a decided transaction that have no marker yet.
	left []topic.Partition
	// completing is set while a goroutine completes the decided transaction. A second
	// goroutine could otherwise write Complete for the next transaction.
	completing bool
	reported   bool // a failed marker was reported
	taken      bool // a partition has a foreign epoch for the producer id; see noteNewerEpoch
	// durable is decision.durable of the decided transaction. The log does not record that, so it
	// is set for every decision that was read.
	durable bool
	// stale is set if later records of the id may be lost. It begins no transaction before it has
	// a new producer id.
	stale bool
	// These two describe the last transaction that fence has aborted. They are not stored.
	hasTimedOut bool
	fencedEpoch int16
	// scheduled is the earliest deadline in Coordinator.deadlines; 0: none.
	scheduled int64
	// settled is closed when the change in progress ends; nil: no goroutine waits.
	settled chan struct{}
}

// partitionList is a pooled list.
type partitionList struct{ list []topic.Partition }

var partitionLists = sync.Pool{New: func() any { return new(partitionList) }}

// hold records that t.Partitions is in m, and releases the last list.
func (e *entry) hold(m *partitionList) {
	if e.memory != nil && e.memory != m {
		clear(e.memory.list)
		partitionLists.Put(e.memory)
	}
	e.memory = m
}

func (e *entry) subject() subject {
	if e == nil || e.pending == Dead {
		return subject{nil, pendingNone}
	}
	if e.stale && e.pending == pendingNone && e.t.State.expirable() {
		return subject{&e.t, pendingRenewal}
	}
	return subject{&e.t, e.pending}
}

// apply sets the state to a record of the log, after writing it or when reading the log.
func (e *entry) apply(t Transaction, at int64) {
	e.t, e.at = t, at
	if e.left = nil; t.State.decided() {
		e.left, e.reported = t.Partitions, false
	}
}

// settle ends the change in progress. If the transaction is decided, its completion is
// the next change.
func (e *entry) settle() {
	if e.changing {
		return
	}
	e.pending = pendingNone
	if e.t.State.decided() {
		e.pending = e.t.State.complete()
		return
	}
	if e.settled != nil {
		close(e.settled)
		e.settled = nil
	}
}

func (c *Coordinator) shard(id string) *shard { return &c.shards[c.shardIndex(id)] }

func (c *Coordinator) shardIndex(id string) uint64 { return maphash.String(c.seed, id) % shardCount }

// each calls do for every id, with its shard locked. The entry for a summary is valid only
// during the call.
func (c *Coordinator) each(do func(*entry)) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		for _, e := range s.entries {
			do(e)
		}
		if len(s.summaries) > 0 {
			var e entry
			for id, one := range s.summaries {
				e = one.entry(id)
				do(&e)
			}
		}
		s.mu.Unlock()
	}
}

// change runs a request: it decides, logs the record, and applies it. It returns the
// decision, with its producer ids, and the position after the record. The position has no
// log if there was nothing to log.
func (c *Coordinator) change(ctx context.Context, id string, decide func(subject) (decision, error)) (decision, position, error) {
	n := c.statePartitionOf(id)
	s, p := c.shard(id), &c.states[n]
	s.mu.Lock()
	if p.unsure.Load() {
		s.mu.Unlock()
		return decision{}, position{}, fmt.Errorf("%w: the transaction log must be read again first", ErrUnavailable)
	}
	e, l := s.entries[id], p.log.Load()
	d, err := decide(e.subject())
	if err == nil && d.log {
		err = e.checkWhole(&d)
	}
	if err != nil || !d.log {
		s.mu.Unlock()
		return d, position{}, err
	}
	e.pending, e.changing = d.target.State, true
	s.mu.Unlock()

	at, err := c.logDecision(ctx, id, n, l, &d)
	s.mu.Lock()
	defer s.mu.Unlock()
	e.changing = false
	if err == nil && p.log.Load() != l { // the log was read again meanwhile, and its state is newer
		err = errors.Join(ErrUnavailable, log.ErrOutcomeUnknown)
	}
	if err == nil {
		if invariant.Enabled {
			if broken := breaks(&e.t, &d.target); broken != "" {
				invariant.Check(false, "%q from %+v to %+v: %s", id, e.t, d.target, broken)
			}
		}
		e.apply(d.target, at.end-1)
		e.stale, e.durable = e.stale && !d.renews, d.durable
		e.taken = e.taken && !d.fresh
		c.schedule(e)
		if d.memory != nil || len(d.target.Partitions) == 0 {
			e.hold(d.memory)
		}
	}
	if e.settle(); err != nil && e.t.Producer.Epoch == batch.None && s.entries[id] == e {
		s.forget(e) // created for a producer that was never logged
	}
	return d, at, err
}

// logDecision assigns a new producer id if the decision needs one, orders the committed
// data before the record, and publishes the record.
func (c *Coordinator) logDecision(ctx context.Context, id string, n int, l *log.Log, d *decision) (position, error) {
	var err error
	switch {
	case d.prepares:
		err = c.secure(ctx, id, &d.target)
	case d.checks != nil:
		err = c.checkExtents(ctx, d.checks, d.thorough)
	}
	if err != nil {
		return position{}, err
	}
	if d.fresh {
		fresh, err := c.ids.take(ctx)
		if err != nil {
			return position{}, err
		}
		if d.target.State.decided() || d.target.inDoubt() {
			d.target.NextID = fresh
		} else {
			d.target.Producer.ID = fresh
		}
	}
	at, err := c.logInOrder(ctx, id, n, l, d)
	if err == errNoFirsts {
		d.durable = true
		return c.logInOrder(ctx, id, n, l, d)
	}
	return at, err
}

// logInOrder publishes the record of a decision, after the data that it commits.
func (c *Coordinator) logInOrder(ctx context.Context, id string, n int, l *log.Log, d *decision) (position, error) {
	if d.target.State == PrepareCommit {
		if err := c.orderPartitions(ctx, n, d.target.Partitions, d.durable); err != nil {
			return position{}, fmt.Errorf("%w: order the data before its commit: %w", ErrUnavailable, err)
		}
	}
	return c.write(ctx, id, n, l, &d.target, d.durable)
}

// breaks returns the reason why a transition is invalid, or "".
func breaks(from, to *Transaction) string {
	switch e, f := to.Producer.Epoch, from.Producer.Epoch; {
	case from.State != to.State && !follows(from.State, to.State, true):
		return "there is no such transition"
	case to.Producer.ID == from.Producer.ID && e < f, to.Producer.ID != from.Producer.ID && e != 0 && f != batch.None:
		return "the epoch goes back"
	case to.PrevID != from.client().ID && to.State != Empty:
		return "the producer id before is another"
	case to.State == Empty && (len(to.Partitions) > 0 || to.StartMs != -1):
		return "there is a transaction where there is none"
	case to.State != Empty && to.StartMs < 0:
		return "it has no beginning"
	case from.State == Ongoing && to.State == Ongoing && len(to.missing(from.Partitions)) > 0:
		return "partitions are missing"
	case from.State == Ongoing && to.State.decided() && len(to.Partitions) != len(from.Partitions):
		return "the partitions are others"
	case to.State.decided() && to.TimeoutMs != from.TimeoutMs && !from.inDoubt():
		return "the timeout is another"
	case from.inDoubt() && to.State == Ongoing && (!to.inDoubt() || len(to.Partitions) != len(from.Partitions)):
		return "the prepared transaction is another"
	case from.State.decided() && len(to.Partitions) > 0:
		return "partitions are left"
	}
	return ""
}

// Settle waits until no change of a transactional id is in progress, so that its next transaction can begin.
// Call it after ErrConcurrent instead of polling. It returns an error if ctx ends first, or if the change can
// no longer be completed.
func (c *Coordinator) Settle(ctx context.Context, id string) error {
	s := c.shard(id)
	for {
		s.mu.Lock()
		e := s.entries[id]
		if e == nil || e.pending == pendingNone {
			s.mu.Unlock()
			return nil
		}
		if err := c.awaitSettled(ctx, s, e); err != nil {
			return err
		}
	}
}

// settleOnce waits for the end of the current change of an id, if that is a change to
// state pending. It does not wait for later changes.
func (c *Coordinator) settleOnce(ctx context.Context, id string, pending State) error {
	s := c.shard(id)
	s.mu.Lock()
	e := s.entries[id]
	if e == nil || e.pending != pending {
		s.mu.Unlock()
		return nil
	}
	return c.awaitSettled(ctx, s, e)
}

// awaitSettled unlocks the shard and waits for the end of the current change.
func (c *Coordinator) awaitSettled(ctx context.Context, s *shard, e *entry) error {
	if e.settled == nil {
		e.settled = make(chan struct{})
	}
	settled, id := e.settled, e.id
	s.mu.Unlock()
	defer c.waits.end(c.waits.begin(id))
	select {
	case <-settled:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.halted.Done():
		return context.Cause(c.halted)
	case <-c.background.Done():
		return cmp.Or(context.Cause(termOf(c.p)), ErrClosed)
	}
}
