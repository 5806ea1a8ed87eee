package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// After a power loss at DurabilityOS every log has a prefix of what it had, independently of
// the others. If the transaction log is one of them, it is not known which epochs were given out,
// which partitions and clients have them, or whether a client is in a transaction that left no
// trace. So each of its ids is stale: it gets a producer id that was never used. Only the
// commit that was read is still written under the old one; see Transaction.commits.
//
// An id whose newest record is that of a prepared transaction has lost nothing: its records were durable
// before that one, and every later record is durable before it has any effect. It stays as it is.
//
// The internal topics use the strongest mode in the store. Before a store serves after a power loss, it takes these
// steps:
//
//  1. It completes decided transactions and syncs their markers. Ongoing records in a partition may belong to an
//     earlier or a later transaction, so a commit covers only the records that it recognizes (see firsts.go), and the
//     others are aborted.
//  2. It aborts transactions that the transaction log does not list, with an epoch above all known epochs.
//  3. It aborts ongoing transactions that have an os partition (EventTorn), or an offset beyond the surviving end of a
//     partition.
//  4. If the transaction log used os durability, it gives every transactional id a new producer id. Surviving clients
//     get ErrInvalidIDMapping or are fenced.
//
// Steps 2 to 4 leave a prepared transaction and its id alone. docs/internals/decisions/transactions.md has the reasons
// for steps 2 and 4.
//
// The manifest marks the affected topics until this is done, so an interrupted startup repeats it. An unavailable
// partition is handled when it opens. As long as a decided transaction waits for such a partition, or part of the
// transaction log is unreadable, every startup repeats steps 3 and 4.
//
// A changed boot id identifies a power loss. Without a boot id, every crash counts as one, and so does a crash of Kafka
// if the directory is then opened with os durability.

// pendingRenewal is the pending state of a stale id between two transactions.
const pendingRenewal State = -2

// endLost ends what a crash has left of some ids: transactions that the log does not list, those
// that may have lost records, and stale identities. With whole set, the ids are all that exist.
// done is false if an id is still stale, so that the next Open must do it again.
func (c *Coordinator) endLost(ctx context.Context, of func(*entry) bool, whole bool) (done bool, err error) {
	torn := func(e *entry) bool {
		return of(e) && (c.stateTorn(e.id) || slices.ContainsFunc(e.t.Partitions, c.o.Torn))
	}
	// The sweep is first, because it knows the epochs that the partitions have.
	if err := c.sweep(ctx, c.p.All(), of, whole); err != nil {
		return false, fmt.Errorf("end orphaned transactions: %w", err)
	}
	if err := c.abortTorn(ctx, torn); err != nil {
		return false, fmt.Errorf("abort transactions that lost records: %w", err)
	}
	return c.renewAll(ctx, of), nil
}

// reopened does for one partition what Open does for all. lost is set if it may have lost records.
func (c *Coordinator) reopened(ctx context.Context, tp topic.Partition, lost bool) error {
	if c.writable() != nil || c.o.host.Unplaced != nil {
		return nil
	}
	if tp.Topic == topic.TransactionState {
		if !lost || int(tp.Index) >= len(c.states) {
			return nil // the next request reads it
		}
		c.voidGuards()
		c.states[tp.Index].lost.Store(true)
		c.states[tp.Index].unread.Store(true)
		return c.untilAlone(ctx, func() error {
			if err := c.read(ctx, int(tp.Index)); err != nil {
				return err
			}
			return c.sweep(ctx, c.p.All(), every, owner.Inside(c).Missing(ctx) == nil) // for ids that it has lost entirely
		})
	}
	return c.untilAlone(ctx, func() error {
		if err := c.sweep(ctx, slices.Values([]topic.Partition{tp}), every, owner.Inside(c).Missing(ctx) == nil); err != nil || !lost {
			return err
		}
		return c.abortTorn(ctx, func(e *entry) bool { return e.t.has(tp) })
	})
}

// voidGuards stops the first batches that are between the coordinator's answer and their append. The record that lists
// their partition may be lost, so nothing would end a transaction that they begin after the sweep.
func (c *Coordinator) voidGuards() {
	for tp := range c.p.All() {
		if l, err := c.p.Partition(tp); err == nil { // Otherwise it gets a new log, which has no guards.
			owner.Inside(l).VoidGuards()
		}
	}
}

// every selects all ids.
func every(*entry) bool { return true }

// untilAlone repeats do for as long as it meets the change of a request in progress.
func (c *Coordinator) untilAlone(ctx context.Context, do func() error) error {
	for {
		if err := do(); !errors.Is(err, ErrConcurrent) {
			return err
		}
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		case <-c.background.Done():
			return ErrClosed
		}
	}
}

// anyTorn reports whether any partition may have lost records.
func (c *Coordinator) anyTorn() bool {
	for tp := range c.p.All() {
		if c.o.Torn(tp) {
			return true
		}
	}
	return false
}

// stateTorn reports whether the transaction log may have lost records of an id.
func (c *Coordinator) stateTorn(id string) bool {
	p := &c.states[c.statePartitionOf(id)]
	return p.lost.Load() || c.o.Torn(p.Partition)
}

// abortTorn aborts the ongoing transactions of the ids that torn selects.
func (c *Coordinator) abortTorn(ctx context.Context, torn func(*entry) bool) error {
	var ids []string
	c.each(func(e *entry) {
		if e.t.State == Ongoing && torn(e) {
			ids = append(ids, e.id)
		}
	})
	var ends []position
	for _, id := range ids {
		at, err := c.fence(ctx, id, EventTorn)
		if err != nil {
			return fmt.Errorf("%q: %w", id, err)
		}
		if at.log != nil {
			ends = append(ends, at)
		}
	}
	return c.wait(ctx, ends, log.DurabilityDefault)
}

// renewAll gives new producer ids to those of some ids whose records may be lost, and reports
// whether all have one. An id whose decision is not complete, or whose record finds no room,
// stays stale. Its next request tries again, and gets the error.
func (c *Coordinator) renewAll(ctx context.Context, of func(*entry) bool) (all bool) {
	var ids []string
	c.each(func(e *entry) {
		if of(e) && c.stateTorn(e.id) && !e.t.inDoubt() {
			e.stale, ids = true, append(ids, e.id)
		}
	})
	slices.Sort(ids) // so that the same directory gives the same producer ids
	all = true
	var ends []position
	for _, id := range ids {
		if at, err := c.renew(ctx, id); err == nil && at.log != nil {
			ends = append(ends, at)
		} else {
			all = false
			c.someStale.Store(true)
		}
	}
	return c.wait(ctx, ends, log.DurabilityDefault) == nil && all
}

// renew gives an id a new producer id if it is stale and between two transactions. Otherwise
// the position has no log.
func (c *Coordinator) renew(ctx context.Context, id string) (position, error) {
	_, at, err := c.change(ctx, id, func(s subject) (decision, error) { return decideRenew(s), nil })
	return at, err
}
