package txn

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// MarkerRequest is a request to write a marker of one producer to some partitions.
type MarkerRequest struct {
	batch.Marker
	TV2        bool
	Partitions []storage.TopicPartition
}

// WriteMarkers writes markers without a decision in the transaction log. It is for operators
// that end a hanging transaction, and for coordinators in other processes. It publishes
// all markers first, and then waits until they are visible. It returns an error or nil
// for each partition of each request.
//
// Errors: ErrPartitionGone, ErrPrepared (see Force), producerstate's (the epoch or the coordinator epoch of
// the marker is stale), log.ErrOutcomeUnknown, those of the logs.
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

func (c *Coordinator) writeMarker(ctx context.Context, tp storage.TopicPartition, r *MarkerRequest) (position, error) {
	if err := c.writable(); err != nil {
		return position{}, err
	}
	l, err := c.p.Partition(tp)
	if err != nil {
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
