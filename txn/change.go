package txn

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// change runs a request: it decides, logs the record, and applies it. decide sets *d, which is zero, and runs with the
// lock of the shard held. change adds the new producer ids to *d, and returns the position after the record. The position
// has no log if there was nothing to log.
func (h *handle) change(ctx context.Context, d *decision, decide func(subject) error) (position, error) {
	s, p := h.shard, &h.c.states[h.n]
	s.mu.Lock()
	if p.unsure.Load() {
		s.mu.Unlock()
		return position{}, fmt.Errorf("%w: the transaction log must be read again first", ErrUnavailable)
	}
	e, l := h.entryLocked(), p.log.Load()
	err := decide(e.subject())
	if err == nil && d.log {
		err = e.checkWhole(d)
	}
	if err != nil || !d.log {
		s.mu.Unlock()
		return position{}, err
	}
	e.pending, e.changing = d.target.State, true
	d.found = e.partitions()
	s.mu.Unlock()

	at, err := h.logDecision(ctx, l, d)
	s.mu.Lock()
	e.changing = false
	if err == nil && p.log.Load() != l { // the log was read again meanwhile, and its state is newer
		err = errors.Join(ErrUnavailable, log.ErrOutcomeUnknown)
	}
	if err == nil {
		e.advance(&d.target, at.end-1)
		e.stale, e.durable = e.stale && !d.renews, d.durable
		e.taken = e.taken && !d.fresh
		h.c.schedule(e)
		if d.memory != nil || len(d.target.Partitions) == 0 {
			e.hold(d.memory)
		}
	}
	e.settle()
	if err != nil && e.t.Producer.Epoch == batch.None && !e.isForgotten {
		s.forget(e) // created for a producer that was never logged
	}
	s.mu.Unlock()
	return at, err
}

// change is handle.change for the rare requests, which can afford a lookup and copies of their decision.
func (c *Coordinator) change(ctx context.Context, id string, decide func(subject) (decision, error)) (d decision, at position, err error) {
	h := c.resolve(id)
	at, err = h.change(ctx, &d, func(s subject) (err error) {
		d, err = decide(s)
		return err
	})
	return d, at, err
}

// logDecision assigns a new producer id if the decision needs one, orders the committed
// data before the record, and publishes the record.
func (h *handle) logDecision(ctx context.Context, l *log.Log, d *decision) (position, error) {
	c := h.c
	var err error
	switch {
	case d.prepares:
		err = c.secure(ctx, h.n, d)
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
	at, err := h.logInOrder(ctx, l, d)
	if err == errNoFirsts {
		d.durable = true
		return h.logInOrder(ctx, l, d)
	}
	return at, err
}

// logInOrder publishes the record of a decision, after the data that it commits.
func (h *handle) logInOrder(ctx context.Context, l *log.Log, d *decision) (position, error) {
	data := h.c.stageOf(h.n, &d.found)
	if d.target.State == PrepareCommit {
		if err := h.c.orderPartitions(ctx, h.n, &d.found, d.durable); err != nil {
			return position{}, fmt.Errorf("%w: order the data before its commit: %w", ErrUnavailable, beforeDecision{err})
		}
	}
	data.assertBeforeDecision(d)
	if d.prepares || d.target.State == PrepareCommit {
		if err := h.c.checkRecords(&d.found, d.target.Producer.ID); err != nil {
			return position{}, err
		}
	}
	return h.write(ctx, l, &d.target, &d.found, d.durable)
}

// beforeDecision matches all that its error matches, except log.ErrOutcomeUnknown. The caller would take that for the
// outcome of its commit, and leave the transaction ongoing instead of aborting it.
type beforeDecision struct{ error }

func (e beforeDecision) Is(target error) bool {
	return target != log.ErrOutcomeUnknown && errors.Is(e.error, target)
}

func (e beforeDecision) As(target any) bool { return errors.As(e.error, target) }
