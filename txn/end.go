package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// EndOptions configures Coordinator.End.
type EndOptions struct {
	// Commit commits the transaction. If it is false, End aborts the transaction.
	Commit bool
	// TV2 selects version 2 of Kafka's transaction protocol (KIP-890), in which the producer's epoch
	// rises with every transaction. The producer must continue with the identity that End returns.
	// Set TV2 for EndTxn requests of version 5 or later. A producer whose transactions end without
	// TV2 must append with oncelog.AppendOptions.Verify.
	TV2 bool
	// Async makes End return as soon as the decision is durable, so readers may see the outcome a
	// little later. Usually all markers are already written by then. If a partition is unavailable,
	// requests for the transactional id return ErrConcurrent until its marker has been written.
	Async bool
	// Durability makes this transaction more durable than the transaction log requires. With
	// DurabilityFsync, a power loss leaves either all of the transaction or none of it.
	Durability log.Durability
	// Prepared must be set to end a prepared transaction. It implies TV2 and DurabilityFsync.
	Prepared bool
}

// End commits or aborts a producer's ongoing transaction, and returns the identity with which the
// producer begins its next one. It appends the decision, a marker for each partition and the
// completion, and then waits once for all of them. When End returns without an error, readers see
// all records of a committed transaction, and the next transaction can begin.
//
// A client that has lost the response may repeat the call, and gets the same result.
//
// Once the decision is appended, the coordinator completes the transaction even if ctx ends. End
// then returns ErrOutcomeUnknown.
//
// With o.TV2, an attempt to commit a transaction that was already aborted returns an error that matches both
// ErrProducerFenced and ErrInvalidState.
//
// End returns ErrDiverged if a prepared transaction has lost records. It refuses a commit with ErrNotInTransaction if
// WriteMarkers has aborted a part of the transaction, or if a log that was opened again has lost a part of it. The
// other errors are ErrInvalidIDMapping, ErrProducerFenced, ErrInvalidState, ErrPrepared, ErrConcurrent,
// ErrInvalidRequest, ErrUnavailable and ErrClosed.
func (c *Coordinator) End(ctx context.Context, id string, p batch.Producer, o EndOptions) (batch.Producer, error) {
	h := c.resolve(id)
	return h.End(ctx, p, o)
}

// End is Coordinator.End.
func (h *handle) End(ctx context.Context, p batch.Producer, o EndOptions) (batch.Producer, error) {
	return h.end(ctx, p, o, nil)
}

// EndEarly is End without its last wait, which it returns as a function unless there is nothing to wait for. The
// outcome is neither safe nor visible before that function has returned nil. All barriers stay, so the next
// transaction can begin at once, and cannot survive a crash without this one.
func (h *handle) EndEarly(ctx context.Context, p batch.Producer, o EndOptions) (batch.Producer, func(context.Context) error, error) {
	var rest []position
	next, err := h.end(ctx, p, o, &rest)
	if len(rest) == 0 {
		return next, nil, err
	}
	return next, func(ctx context.Context) error {
		if err := h.c.wait(ctx, rest, o.Durability); err != nil {
			return unsure(err)
		}
		// This wait may begin late. After the term, the records of the next leader may have taken the offsets.
		return unsure(context.Cause(termOf(h.c.p)))
	}, err
}

// end is End. If rest is not nil, it gets the positions of the last wait instead.
func (h *handle) end(ctx context.Context, p batch.Producer, o EndOptions, rest *[]position) (batch.Producer, error) {
	if err := h.usable(ctx); err != nil {
		return none, err
	}
	if err := owner.Inside((*log.Log)(nil)).CheckDurability(o.Durability); err != nil {
		return none, fmt.Errorf("%w: %w", ErrInvalidRequest, err)
	}
	if o.Prepared {
		o.Durability = log.DurabilityFsync
	}
	var d decision
	at, err := h.change(ctx, &d, func(s subject) error {
		err := d.decideEnd(s, p, o.Commit, o.TV2 || o.Prepared, h.c.now())
		if err == nil && s.inDoubt() && !o.Prepared {
			return s.refuse("only a producer with TwoPhase can end it")
		}
		d.durable = d.durable || o.Durability == log.DurabilityFsync
		return err
	})
	if err != nil {
		return none, undecided(err)
	}
	return h.conclude(ctx, &d, at, o, rest)
}

// undecided adds ErrOutcomeUnknown to the error of a change if its record may be in the log.
func undecided(err error) error {
	if errors.Is(err, log.ErrOutcomeUnknown) && !errors.Is(err, ErrOutcomeUnknown) {
		return errors.Join(ErrOutcomeUnknown, err)
	}
	return err
}

// conclude does the rest of End after the decision, and returns the next identity of the producer.
func (h *handle) conclude(ctx context.Context, d *decision, at position, o EndOptions, rest *[]position) (batch.Producer, error) {
	c := h.c
	if !d.log { // a repeated call: wait, because the first one may have returned before all was durable
		return d.target.client(), c.waitState(ctx, h.id, o.Durability)
	}
	if d.target.State == PrepareCommit {
		c.counters.committed.Add(1)
	} else {
		c.counters.aborted.Add(1)
	}
	next := d.target.next()
	if err := h.finish(ctx, at, o, rest); err != nil {
		return none, err
	}
	return next, nil
}

// waitState waits until the partition of the transaction log with id is durable up to its
// current end, which includes the current state of id.
func (c *Coordinator) waitState(ctx context.Context, id string, level log.Durability) error {
	l := c.states[c.statePartitionOf(id)].log.Load()
	return unsure(l.Await(ctx, l.Frontiers().LogEnd, level))
}

// unsure adds ErrOutcomeUnknown to the error of a wait.
func unsure(err error) error {
	if err == nil {
		return nil
	}
	return errors.Join(ErrOutcomeUnknown, err)
}

// finish completes a decided transaction, and waits as the options require.
func (h *handle) finish(ctx context.Context, at position, o EndOptions, rest *[]position) error {
	c, id := h.c, h.id
	k := h.claim(false)
	if k == nil { // the log was read again meanwhile, and another goroutine completes the transaction
		return c.settled(ctx, id, at, o)
	}
	defer k.release()
	done, busy := c.complete(ctx, k, c.o.Manual)
	if !done {
		c.retryLater(id, busy || ctx.Err() != nil)
	}
	switch {
	case o.Async:
		return unsure(c.wait(ctx, []position{at}, o.Durability))
	case !done:
		return c.settled(ctx, id, at, o)
	}
	// Open can write the completion again, so that is not worth a flush of its own.
	if last := len(k.ends) - 1; !slices.ContainsFunc(k.ends[:last], func(p position) bool { return owner.Inside(p.log).Ordered() }) {
		k.ends[last] = at
	}
	isAhead := func(p position) bool { return !owner.Inside(p.log).Reached(p.end, o.Durability) }
	if rest != nil && slices.ContainsFunc(k.ends, isAhead) {
		*rest = slices.Clone(k.ends)
		return nil
	}
	return unsure(c.wait(ctx, k.ends, o.Durability))
}

// settled waits for a decided transaction that another goroutine completes. at is the end of its decision.
func (c *Coordinator) settled(ctx context.Context, id string, at position, o EndOptions) error {
	if err := c.wait(ctx, []position{at}, o.Durability); err != nil {
		return unsure(err)
	}
	if !o.Async {
		if err := owner.Inside(c).Settle(ctx, id); err != nil {
			return unsure(err)
		}
	}
	if at.mayBeLost() { // The id also settles if the log was opened again, and lacks the decision.
		return unsure(errDecisionLost)
	}
	return c.waitState(ctx, id, o.Durability)
}

// completeUnattended completes a decided transaction without waiting until its markers
// are visible. It returns their positions.
func (c *Coordinator) completeUnattended(ctx context.Context, id string, again bool) []position {
	h := c.resolve(id)
	k := h.claim(again)
	if k == nil {
		return nil
	}
	defer k.release()
	if done, busy := c.complete(ctx, k, c.o.Manual); !done {
		c.retryLater(id, busy || ctx.Err() != nil)
	}
	return slices.Clone(k.ends)
}
