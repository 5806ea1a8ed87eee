package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/units"
	"github.com/oncelog/oncelog/log"
)

// InitOptions configures Coordinator.InitProducerID.
type InitOptions struct {
	// Timeout is the time after which the coordinator aborts an ongoing transaction of the producer.
	// The default is one minute.
	Timeout time.Duration
	// Expected is the current identity of a producer that wants to continue with a new epoch. The
	// call fails if another producer has fenced that identity. If Expected is nil or {-1, -1}, the
	// caller is a new producer, and fences the current one.
	Expected *batch.Producer
	// Wait makes InitProducerID wait instead of returning ErrConcurrent.
	Wait bool
	// TwoPhase takes over the id's prepared transaction, which the caller must then end with Resolve.
	// Without TwoPhase, an id that has a prepared transaction is refused.
	TwoPhase bool
}

// timeoutDefault is the default of Kafka.
const timeoutDefault = time.Minute

// InitProducerID returns a new identity, which is a producer id and an epoch, for a transactional id.
// The identity is durable when the call returns. Earlier producers with that transactional id are
// fenced: their ongoing transaction is aborted, and their writes are refused. A prepared transaction
// is never aborted; see InitOptions.TwoPhase.
//
// Without o.Wait, a call that aborts an ongoing transaction returns ErrConcurrent, and must be repeated to get
// the identity.
//
// It returns ErrProducerFenced if o.Expected is not the current identity. It returns
// ErrPartitionElsewhere, and changes nothing, if the id's state or a part of its last transaction is
// in another directory. The other errors are ErrInvalidRequest, ErrInvalidTimeout, ErrPrepared,
// ErrFeatureLevel, ErrConcurrent, ErrUnavailable, ErrOutcomeUnknown and ErrClosed.
func (c *Coordinator) InitProducerID(ctx context.Context, id string, o InitOptions) (batch.Producer, error) {
	if err := c.usable(ctx, id); err != nil {
		return none, err
	}
	if o.Expected == nil {
		o.Expected = &none
	}
	if (o.Expected.ID == batch.None) != (o.Expected.Epoch == batch.None) {
		return none, fmt.Errorf("%w: expected producer %d epoch %d: both are given, or neither", ErrInvalidRequest, o.Expected.ID, o.Expected.Epoch)
	}
	if o.Timeout == 0 {
		o.Timeout = timeoutDefault
	}
	if err := units.CheckValue("InitOptions.Timeout", o.Timeout); err != nil { // Whole milliseconds, as clients send them, pass.
		return none, fmt.Errorf("%w: %w: %w", ErrInvalidTimeout, log.ErrInvalidOptions, err)
	}
	if o.Timeout < time.Millisecond || o.Timeout > c.o.TimeoutMax {
		return none, fmt.Errorf("%w: %v, want 1ms to %v", ErrInvalidTimeout, o.Timeout, c.o.TimeoutMax)
	}
	if o.TwoPhase {
		if err := c.mayPrepare(nil); err != nil {
			return none, err
		}
	}
	for {
		if err := c.reachable(id); err != nil {
			return none, err
		}
		p, err := c.init(ctx, id, o)
		if !errors.Is(err, ErrConcurrent) || !o.Wait {
			return p, err
		}
		if err := owner.Inside(c).Settle(ctx, id); err != nil {
			return none, err
		}
	}
}

func (c *Coordinator) init(ctx context.Context, id string, o InitOptions) (batch.Producer, error) {
	if err := c.know(ctx, id); err != nil {
		return none, err
	}
	var last int64 // the id of the last producer
	d, at, err := c.change(ctx, id, func(s subject) (decision, error) {
		if s.Transaction == nil { // removed at the same moment
			return decision{}, ErrConcurrent
		}
		last = s.Producer.ID
		if s.inDoubt() {
			return decideTakeOver(s, *o.Expected, o.TwoPhase, int32(o.Timeout.Milliseconds()), c.now())
		}
		d, err := decideInit(s, *o.Expected, int32(o.Timeout.Milliseconds()), c.now())
		if d.log && c.shard(id).entries[id].taken { // change holds the lock
			d.fresh = true
			d.target.Producer.Epoch = 0
			d.target.PrevID = s.Producer.ID
		}
		return d, err
	})
	if err != nil {
		return none, err
	}
	if d.fence {
		at, err := c.fence(ctx, id, EventFenced)
		if err == nil && at.log != nil && !o.Wait {
			err = unsure(c.wait(ctx, []position{at}, log.DurabilityDefault))
		}
		if err != nil {
			return none, err
		}
		err = fmt.Errorf("%w: the ongoing transaction of its last producer is being aborted", ErrConcurrent)
		if at.log != nil {
			err = &abortingError{err, last}
		}
		return none, err
	}
	level := log.DurabilityDefault
	if d.durable {
		level = log.DurabilityFsync
	}
	if err := c.wait(ctx, []position{at}, level); err != nil {
		return none, unsure(err)
	}
	return d.target.client(), nil
}

// abortingError is the ErrConcurrent of the call that has aborted a transaction. The broker uses it to
// log which user has caused the abort.
type abortingError struct {
	error
	producer int64
}

func (e *abortingError) Unwrap() error { return e.error }

// AbortedProducer returns the id of the producer whose transaction was aborted.
func (e *abortingError) AbortedProducer() int64 { return e.producer }

// know adds an id if it is unknown.
func (c *Coordinator) know(ctx context.Context, id string) error {
	s := c.shard(id)
	s.mu.Lock()
	_, known := s.entries[id]
	s.mu.Unlock()
	if known {
		return nil
	}
	producer, err := c.ids.take(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.entries[id]; !known {
		end := c.states[c.statePartitionOf(id)].log.Load().Frontiers().LogEnd
		s.add(&entry{id: id, at: end, pending: pendingNone, t: Transaction{
			Producer: batch.Producer{ID: producer, Epoch: batch.None},
			PrevID:   batch.None, NextID: batch.None, LastEpoch: batch.None, NextEpoch: batch.None, StartMs: -1, V0: true,
		}})
	}
	return nil
}

// fence aborts the ongoing transaction of an id, with an epoch above that of its
// producer. It does not wait. It returns the position of the decision, without a log if
// there was nothing to abort, or the transaction is prepared.
func (c *Coordinator) fence(ctx context.Context, id string, why EventKind) (position, error) {
	var w watcher
	d, at, err := c.change(ctx, id, func(s subject) (decision, error) {
		switch {
		case s.Transaction == nil:
			return decision{}, nil
		case s.pending != pendingNone:
			return decision{}, ErrConcurrent
		case s.State != Ongoing || why == EventTimedOut && !s.expired(c.o.host.Clock.Lived()):
			return decision{}, nil
		case s.inDoubt():
			return decision{}, nil
		}
		e := c.shard(id).entries[id] // change holds the lock.
		e.hasTimedOut = why == EventTimedOut
		e.fencedEpoch = s.client().Epoch
		w = e.watcher
		return decideFence(s, !c.o.TV1, c.now()), nil
	})
	if w != nil && why == EventTimedOut {
		defer w.TimedOut()
	}
	if err != nil || !d.log {
		return position{}, err
	}
	c.counters.aborted.Add(1)
	if why == EventTimedOut {
		c.counters.timedOut.Add(1)
	} else {
		c.counters.fenced.Add(1)
	}
	c.o.Events(Event{Kind: why, TransactionalID: id, Producer: d.target.Producer.ID})
	c.completeUnattended(ctx, id, false)
	return at, nil
}
