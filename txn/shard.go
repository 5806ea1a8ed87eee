package txn

import (
	"cmp"
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/partition/topic"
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
	invariant.Held(&s.mu)
	s.dropSummary(e.id)
	s.entries[e.id] = e
	s.count(e.id, 1)
}

// forget removes an entry. The caller must hold the lock.
func (s *shard) forget(e *entry) {
	invariant.Held(&s.mu)
	if e.t.State.decided() {
		e.t.State = Dead // wakes the goroutines that wait for its completion
		e.settle()
	}
	if listed := s.entries[e.id]; listed != nil {
		listed.isForgotten = true
		delete(s.entries, e.id)
		s.count(e.id, -1)
	}
}

// entry is the state of one transactional id. The lock of the shard guards it.
type entry struct {
	id string
	// t is as in the log. Invariant: except when the log is read, t changes only in the ways that breaks allows, and only
	// while a change is pending.
	t       Transaction
	at      int64 // offset of its record; for an id that is not logged yet, a lower bound of that offset
	pending State // target of the change in progress, or pendingNone
	// changing is set while a record is being written to the log. The pending state then
	// belongs to that write, even if the log is read again meanwhile.
	changing bool
	// completing is set while a goroutine completes the decided transaction. A second
	// goroutine could otherwise write Complete for the next transaction.
	completing  bool
	isForgotten bool // the entry has left its shard, and never returns
	reported    bool // a failed marker was reported
	taken       bool // a partition has a foreign epoch for the producer id; see noteNewerEpoch
	// durable is decision.durable of the decided transaction. The log does not record that, so it
	// is set for every decision that was read.
	durable bool
	// stale is set if later records of the id may be lost. It begins no transaction before it has
	// a new producer id.
	stale bool
	// These two describe the last transaction that fence has aborted. They are not stored.
	hasTimedOut bool
	fencedEpoch int16
	watcher     watcher // of the ongoing transaction; may be nil
	// memory is the pooled list that has t.Partitions and their logs; nil: there is none. A goroutine
	// that uses the partitions without the lock must have set the pending state or
	// claimed the completion.
	memory *partitionList
	// left has the partitions of a decided transaction that have no marker after an attempt; nil: none was made.
	left *[]topic.Partition
	// scheduled is the earliest deadline in Coordinator.deadlines; 0: none.
	scheduled int64
	// settled is closed when the change in progress ends; nil: no goroutine waits.
	settled chan struct{}
}

// hold records that t.Partitions is in m, and releases the last list.
func (e *entry) hold(m *partitionList) {
	if e.memory != nil && e.memory != m {
		e.memory.release()
	}
	e.memory = m
}

// partitions returns t.Partitions with the logs that were found for them. The caller must not modify either.
func (e *entry) partitions() partitionList {
	if e.memory != nil {
		return *e.memory
	}
	return partitionList{names: e.t.Partitions}
}

// unmarked returns the partitions of a decided transaction that have no marker yet.
func (e *entry) unmarked() []topic.Partition {
	switch {
	case !e.t.State.decided():
		return nil
	case e.left != nil:
		return *e.left
	}
	return e.t.Partitions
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
func (e *entry) apply(t *Transaction, at int64) {
	e.t = *t
	e.at = at
	if t.State != Ongoing {
		e.watcher = nil
	}
	e.left = nil
	e.reported = false
}

// advance is apply for the record of a transition that this coordinator has just written.
func (e *entry) advance(t *Transaction, at int64) {
	if invariant.Enabled {
		if broken := breaks(&e.t, t); broken != "" {
			invariant.Check(false, "%q from %+v to %+v: %s", e.id, e.t, *t, broken)
		}
		if e.pending == pendingNone {
			invariant.Check(false, "%q changes to %s while nothing is pending", e.id, t.State)
		}
	}
	e.apply(t, at)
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

// breaks returns the reason why a transition is invalid, or "".
func breaks(from, to *Transaction) string {
	switch e, f := to.Producer.Epoch, from.Producer.Epoch; {
	case from.State != to.State && !follows(from.State, to.State, true):
		return "there is no such transition"
	case from.State.decided() && len(to.Partitions) > 0:
		return "partitions are left"
	case from.State.decided() && to.client() != from.next():
		return "the completion has another identity than the decision has promised"
	case from.State.decided() && to.StartMs != from.StartMs:
		return "the completion has another beginning"
	case from.State.decided(): // The other rules were checked for the decision.
		return ""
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
	}
	return ""
}

// Settle waits until no change of a transactional id is in progress, so that its next transaction can begin.
// Call it after ErrConcurrent instead of polling. It returns an error if ctx ends first, or if the change can
// no longer be completed.
func (in inside) Settle(ctx context.Context, id string) error {
	s := in.Of.shard(id)
	for {
		s.mu.Lock()
		e := s.entries[id]
		if e == nil || e.pending == pendingNone {
			s.mu.Unlock()
			return nil
		}
		if err := in.Of.awaitSettled(ctx, s, e); err != nil {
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
