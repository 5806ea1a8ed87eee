package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/log"
)

// PrepareOptions configures Coordinator.Prepare.
type PrepareOptions struct {
	// Consumed has the partitions whose offsets the transaction commits. Prepare makes them durable
	// too, so that no power loss leaves these offsets beyond the end of their partition.
	Consumed []log.TopicPartition
}

// Two-phase commit keeps one id on each side. The database decides the outcome of a prepared transaction, by committing
// its id or not. The transaction log keeps the id of the prepared transaction and that of the last committed one. These
// two are enough to distinguish a commit that is still to be done, a commit that was done, an abort, and a database
// that does not belong to this log. The cost is that a transactional id never expires once it has committed a prepared
// transaction, because a service may start again after any time.
//
// # The id is random
//
// KIP-939 uses the producer id and epoch. Both repeat after a restore, so a database that is newer than the log could
// commit a different transaction with the same id. oncelog uses 128 random bits.
//
// # Prepare is a record
//
// In KIP-939 the coordinator does not learn of the prepare step, so every transaction of a two-phase producer lacks a
// timeout. A producer that dies before it prepares then blocks readers until it returns. oncelog logs the step, and
// removes the timeout only then. The record shares the flush that the data needs anyway.
//
// # Every step is durable, also with os durability
//
// The records are flushed before the prepared state, and that state, a takeover and the decision are flushed before
// they have any effect. If the transaction log ends with a prepared transaction after a power loss, nothing later can
// have happened to that id, so startup leaves it alone. The alternative, to refuse two-phase commit in such stores,
// would exclude stores that use os for other topics.
//
// # Startup never decides
//
// Damage can take records from a prepared transaction. Startup could abort it then, but the database may have
// committed, and a backup may still have the records. Resolve therefore refuses to commit if records are missing, and
// an operator decides.
//
// Deleting a topic, records or a group is not refused. A busy service nearly always has a prepared transaction, so a
// refusal would make these operations fail at random. They are also the way to free a full disk.
//
// # A cluster needs feature level 2
//
// A node below that level would abort a prepared transaction for any new producer, and would drop the ids when it
// rewrites the record. Two-phase producers are therefore refused until all nodes support the feature.

// Prepare is the first phase of a two-phase commit, for producers that use version 2 of the transaction
// protocol. It makes the ongoing transaction durable with log.DurabilityFsync, and returns a new id for it. If
// no transaction is ongoing, it prepares an empty one. A repeated call returns the same id.
//
// A prepared transaction takes no more partitions and has no timeout. Only Resolve, Force, and End with
// EndOptions.Prepared can end it.
//
// It returns ErrPrepared if an earlier producer has prepared the transaction, and ErrNotInTransaction if a
// marker has already ended the transaction in a partition. The other errors are ErrInvalidRequest,
// ErrInvalidIDMapping, ErrProducerFenced, ErrTooManyPartitions, ErrFeatureLevel, ErrUnavailable,
// ErrOutcomeUnknown and ErrClosed.
func (c *Coordinator) Prepare(ctx context.Context, id string, p batch.Producer, o PrepareOptions) (PreparedID, error) {
	if err := c.usable(ctx, id); err != nil {
		return "", err
	}
	if len(o.Consumed) > 0 {
		if err := c.orderPartitions(ctx, c.statePartitionOf(id), &partitionList{names: o.Consumed}, true); err != nil {
			return "", fmt.Errorf("%w: make the consumed records durable: %w", ErrUnavailable, err)
		}
	}
	prepared := newPreparedID(p)
	d, at, err := c.changeInTurn(ctx, id, func(s subject) (decision, error) { return decidePrepare(s, p, prepared, c.now()) })
	switch {
	case err != nil:
		return "", undecided(err)
	case d.log:
		err = unsure(at.log.Await(ctx, at.end, log.DurabilityFsync))
	default:
		err = c.waitState(ctx, id, log.DurabilityFsync)
	}
	if err != nil {
		return "", err
	}
	return d.target.twoPhase.prepared, nil
}

// Resolve ends the transaction that a producer has taken over with InitOptions.TwoPhase, and returns the
// producer's next identity. The argument stored is the last PreparedID that the database has committed, or "" if it
// has committed none.
//
// If stored is the id of the prepared transaction, Resolve commits that transaction. If stored is the id of the
// last committed transaction, or "", Resolve aborts the prepared transaction, if there is one. When it returns,
// the outcome is durable and visible. The call can be repeated.
//
// Resolve returns ErrDiverged, and changes nothing, if stored is any other id, if stored is "" although Force has
// committed the transaction, or if the transaction to commit has lost records. The other errors are
// ErrInvalidRequest, ErrInvalidIDMapping, ErrProducerFenced, ErrUnavailable, ErrOutcomeUnknown and ErrClosed.
func (c *Coordinator) Resolve(ctx context.Context, id string, p batch.Producer, stored PreparedID) (batch.Producer, error) {
	d, at, err := c.changeInTurn(ctx, id, func(s subject) (decision, error) { return decideResolve(s, p, stored, c.now()) })
	if leader, ok := c.p.(confirmer); ok && errors.Is(err, ErrDiverged) {
		// A leader that was replaced does not know the later transactions, and its advice would do harm.
		err = cmp.Or(leader.Confirm(ctx), err)
	}
	if err != nil {
		return none, undecided(err)
	}
	h := c.resolve(id)
	return h.conclude(ctx, &d, at, EndOptions{Durability: log.DurabilityFsync}, nil)
}

// Force commits or aborts a prepared transaction, and fences its producer. It is meant for operators, when no
// producer will resolve the transaction. If the database that takes part in the two-phase commit has recorded the
// opposite outcome, the next Resolve returns ErrDiverged.
//
// When Force returns, the outcome is durable. It is also visible, unless a partition is unavailable. If the
// transaction already has this outcome, Force changes nothing.
//
// It returns ErrUnknownID if the transactional id does not exist, and ErrInvalidState if prepared is not the id
// of its prepared transaction. The other errors are ErrInvalidRequest, ErrUnavailable, ErrOutcomeUnknown,
// log.ErrReadOnly and ErrClosed.
func (c *Coordinator) Force(ctx context.Context, id string, prepared PreparedID, commit bool) error {
	var partitions []log.TopicPartition
	d, at, err := c.changeInTurn(ctx, id, func(s subject) (decision, error) {
		d, err := decideForce(s, prepared, commit, c.now())
		partitions = slices.Clone(d.target.Partitions)
		return d, err
	})
	if err == nil {
		o := EndOptions{Durability: log.DurabilityFsync, Async: slices.ContainsFunc(partitions, c.unavailable)}
		h := c.resolve(id)
		_, err = h.conclude(ctx, &d, at, o, nil)
	}
	if err != nil {
		return fmt.Errorf("transactional id %q: %w", id, undecided(err))
	}
	return nil
}

// unavailable reports whether a partition exists and cannot take a marker now.
func (c *Coordinator) unavailable(tp log.TopicPartition) bool {
	l, err := c.p.Partition(tp)
	if err != nil {
		return !errors.Is(err, ErrPartitionGone)
	}
	return l.Failed() != nil
}

// changeInTurn is change for requests that wait for other changes of the id, instead of returning
// ErrConcurrent.
func (c *Coordinator) changeInTurn(ctx context.Context, id string, decide func(subject) (decision, error)) (decision, position, error) {
	for {
		if err := c.usable(ctx, id); err != nil {
			return decision{}, position{}, err
		}
		d, at, err := c.change(ctx, id, decide)
		if !errors.Is(err, ErrConcurrent) {
			return d, at, err
		}
		if err := owner.Inside(c).Settle(ctx, id); err != nil {
			return decision{}, position{}, err
		}
	}
}

// confirmer is implemented by Participants whose store can lose the lead of a cluster without noticing.
type confirmer interface {
	// Confirm returns nil if no other store had the lead when it was called.
	Confirm(context.Context) error
}

// preparer is implemented by Participants that cannot keep a prepared transaction at all times.
type preparer interface {
	// MayPrepare returns why no transaction with these partitions may be prepared now, or nil.
	MayPrepare([]log.TopicPartition) error
}

func (c *Coordinator) mayPrepare(partitions []log.TopicPartition) error {
	if p, ok := c.p.(preparer); ok {
		return p.MayPrepare(partitions)
	}
	return nil
}

// secure notes where the records of a transaction are that is being prepared, and keeps its record from
// surviving a crash without them.
func (c *Coordinator) secure(ctx context.Context, n int, d *decision) (err error) {
	t := &d.target
	if t.twoPhase.extents, err = c.extentsOf(t); err != nil {
		return err
	}
	if err := c.orderPartitions(ctx, n, &d.found, true); err != nil {
		return fmt.Errorf("%w: make the records durable: %w", ErrUnavailable, err)
	}
	return c.mayPrepare(t.Partitions)
}

// preparedOf returns the ids and partitions of the prepared transactions, by the producer id of their
// records.
func (c *Coordinator) preparedOf() map[int64]Description {
	found := map[int64]Description{}
	c.each(func(e *entry) {
		if e.t.inDoubt() {
			found[e.t.Producer.ID] = e.describe()
		}
	})
	return found
}
