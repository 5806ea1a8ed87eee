package txn

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// MarkerRequest asks WriteMarkers to write the marker of one producer to some partitions.
type MarkerRequest struct {
	batch.Marker
	// TV2 is set if the producer uses version 2 of the transaction protocol; see log.MarkerOptions.
	TV2        bool
	Partitions []log.TopicPartition
}

// WriteMarkers writes markers without a decision in the transaction log. It serves Kafka's WriteTxnMarkers
// request, which is sent by coordinators in other processes, and by operators who end a hanging transaction. It
// appends all markers first, and then waits until they are visible.
//
// If a marker aborts records of one of this coordinator's ongoing transactions, End and Prepare refuse to commit the
// rest of that transaction, even after a restart. Prefer Abort for such a transaction, because it ends all partitions
// at once.
//
// The result has one element for each partition of each request, which is nil or one of these errors:
//   - ErrPartitionGone if the partition does not exist.
//   - ErrPrepared if the transaction is prepared. Use Force instead.
//   - ErrInvalidState if the marker contradicts a decision of this coordinator, or would commit only a part of one of
//     its ongoing transactions.
//   - ErrUnavailable if the abort of such a transaction cannot be recorded in the transaction log.
//   - log.ErrFenced if the marker's producer epoch is out of date, and log.ErrCoordinatorFenced if its
//     coordinator epoch is.
//   - log.ErrOutcomeUnknown if the marker may or may not be stored.
//   - Another error of Participants.Partition or log.Log.AppendMarker, log.ErrReadOnly, or ErrClosed.
func (c *Coordinator) WriteMarkers(ctx context.Context, requests []MarkerRequest) [][]error {
	answers := make([][]error, len(requests))
	ends := make([][]position, len(requests))
	prepared := c.preparedOf()
	for i, r := range requests {
		answers[i], ends[i] = make([]error, len(r.Partitions)), make([]position, len(r.Partitions))
		for j, tp := range r.Partitions {
			if d, found := prepared[r.Producer.ID]; found && slices.Contains(d.Partitions, tp) {
				answers[i][j] = errPrepared(d.Prepared, fmt.Sprintf(forceAdvice, d.TransactionalID))
				continue
			}
			ends[i][j], answers[i][j] = c.writeMarker(ctx, tp, &r)
		}
	}
	for i := range ends {
		for j, end := range ends[i] {
			if answers[i][j] == nil {
				answers[i][j] = end.log.Await(ctx, end.end, log.DurabilityDefault)
			}
		}
	}
	return answers
}

func (c *Coordinator) writeMarker(ctx context.Context, tp log.TopicPartition, r *MarkerRequest) (position, error) {
	if err := c.writable(); err != nil {
		return position{}, err
	}
	l, err := c.p.Partition(tp)
	if err != nil {
		return position{}, err
	}
	if err := c.admitMarker(ctx, l, tp, r); err != nil {
		return position{}, err
	}
	a, err := l.AppendMarker(ctx, r.Marker, log.MarkerOptions{TV2: r.TV2, NoWait: true})
	if err != nil {
		return position{}, err
	}
	if a.Duplicate {
		return position{l, l.Frontiers().LogEnd}, nil
	}
	return position{l, a.LastOffset + 1}, nil
}

// admitMarker is called before a marker is appended to l. If the marker would end records of a transaction of this
// coordinator, admitMarker either refuses it, or records durably that the rest cannot be committed.
func (c *Coordinator) admitMarker(ctx context.Context, l *log.Log, tp log.TopicPartition, r *MarkerRequest) error {
	open, known := l.Producer(r.Producer.ID)
	if !known || open.TxnFirst < 0 || r.isOutdated(&open) {
		return nil
	}
	id := ""
	c.each(func(e *entry) {
		if e.t.Producer.ID == open.Producer.ID && e.t.lists(tp, open.Producer.Epoch) {
			id = e.id
		}
	})
	if id == "" {
		return nil // The transaction hangs, or belongs to another coordinator.
	}
	if err := c.usable(ctx, id); err != nil {
		return err
	}
	isCut := false
	err := c.untilAlone(ctx, func() error {
		d, _, err := c.change(ctx, id, func(s subject) (decision, error) { return decideMarker(s, id, tp, open.Producer, r) })
		isCut = d.target.isCut
		return err
	})
	if err != nil || !isCut {
		return err
	}
	return c.waitState(ctx, id, log.DurabilityFsync)
}

// isOutdated reports whether a partition refuses the marker, because of the state of its ongoing transaction.
func (r *MarkerRequest) isOutdated(open *log.ProducerInfo) bool {
	if r.TV2 && r.Producer.Epoch == open.Producer.Epoch && r.Producer.Epoch != lastEpoch {
		return true
	}
	return r.Producer.Epoch < open.Producer.Epoch || r.CoordinatorEpoch < open.CoordinatorEpoch
}

// decideMarker decides on a marker of WriteMarkers that ends the records that p has written to a partition.
func decideMarker(s subject, id string, tp log.TopicPartition, p batch.Producer, r *MarkerRequest) (decision, error) {
	switch {
	case s.Transaction == nil || s.Producer.ID != p.ID || !s.lists(tp, p.Epoch):
		return decision{}, nil // It has ended meanwhile.
	case s.State.decided() && r.Commit != (s.State == PrepareCommit):
		return decision{}, fmt.Errorf("%w: the marker contradicts the state %s of %q", ErrInvalidState, s.State, id)
	case s.State.decided():
		return decision{}, nil
	case s.pending != pendingNone:
		return decision{}, ErrConcurrent
	case s.inDoubt():
		prepared, _ := s.Prepared()
		return decision{}, errPrepared(prepared, fmt.Sprintf(forceAdvice, id))
	case r.Commit && (s.isCut || !r.namesAll(s.Partitions)):
		return decision{}, fmt.Errorf("%w: the marker would commit only a part of the ongoing transaction of %q", ErrInvalidState, id)
	case r.Commit:
		return decision{}, nil
	}
	d := decision{log: !s.isCut, target: *s.Transaction}
	d.target.isCut = true
	d.target.V0 = false // That version has no field for it.
	d.target.PrevID = s.client().ID
	return d, nil
}

// namesAll reports whether the request has all partitions of a list.
func (r *MarkerRequest) namesAll(list []log.TopicPartition) bool {
	return !slices.ContainsFunc(list, func(tp log.TopicPartition) bool { return !slices.Contains(r.Partitions, tp) })
}

// checkWhole returns an error if a decision would commit or prepare a transaction of which a part is aborted.
func (e *entry) checkWhole(d *decision) error {
	if e.t.isCut && (d.prepares || d.target.State == PrepareCommit) {
		return fmt.Errorf("%w: a marker has aborted the transaction in one of its partitions, so abort the rest", ErrNotInTransaction)
	}
	return nil
}
