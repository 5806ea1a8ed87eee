package txncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/txn"
)

func (s broker) findHanging(ctx context.Context, q *hangingQuery) (rows []hanging, err error) {
	if q.end {
		s.Broker.Announce()
	}
	found, err := s.hangingProducers(ctx, q)
	if err != nil {
		return nil, fmt.Errorf("it is not known which transactions hang: %w", err)
	}
	var topics []string
	for i := range found {
		topics = append(topics, found[i].Topic)
	}
	e, err := s.Extents(ctx, slices.Compact(topics))
	for _, p := range found {
		h := hanging{Extent: e.Of(p.Topic, p.Partition),
			Partition: topic.Partition{Topic: p.Topic, Index: p.Partition}, First: p.CurrentTxnStartOffset,
			Producer: batch.Producer{ID: p.ProducerID, Epoch: p.ProducerEpoch}, Last: time.UnixMilli(p.LastTimestamp)}
		if q.end {
			failed := s.endHanging(ctx, &p)
			h.ended, err = failed == nil, errors.Join(err, failed)
		}
		rows = append(rows, h)
	}
	return rows, err
}

// hangingProducers returns the producers whose transaction is idle and belongs to no transactional id.
func (s broker) hangingProducers(ctx context.Context, q *hangingQuery) ([]kadm.DescribedProducer, error) {
	partitions, err := s.selected(ctx, q)
	if err != nil || len(partitions) == 0 {
		return nil, err
	}
	found, err := s.ongoing(ctx, partitions)
	found = slices.DeleteFunc(found, func(p kadm.DescribedProducer) bool {
		return time.Since(time.UnixMilli(p.LastTimestamp)) <= q.idleMin()
	})
	if err != nil || len(found) == 0 {
		return nil, err
	}
	var producers []int64
	for i := range found {
		producers = append(producers, found[i].ProducerID)
	}
	var known []*transaction
	err = s.list(ctx, txn.Filter{ProducerIDs: producers}, func(t *transaction) { known = append(known, t) })
	if err != nil {
		return nil, err
	}
	// A transaction that the coordinator has just completed is in neither answer any more.
	still, err := s.ongoing(ctx, partitions)
	return slices.DeleteFunc(found, func(p kadm.DescribedProducer) bool {
		return !slices.Contains(still, p) || slices.ContainsFunc(known, func(t *transaction) bool {
			return t.producer.ID == p.ProducerID &&
				slices.Contains(t.partitions, topic.Partition{Topic: p.Topic, Index: p.Partition})
		})
	}), err
}

// selected returns the partitions of --topic and --partition, or else all.
func (s broker) selected(ctx context.Context, q *hangingQuery) (kadm.TopicsSet, error) {
	switch {
	case q.partition >= 0:
		return s.Partitions(ctx, []string{q.topic}, q.partition)
	case q.topic != "":
		return s.Partitions(ctx, []string{q.topic})
	}
	all, err := s.Admin.ListTopicsWithInternal(ctx)
	return all.TopicsSet(), cmp.Or(err, all.Error())
}

// ongoing returns the producers with an ongoing transaction in these partitions, in order.
func (s broker) ongoing(ctx context.Context, partitions kadm.TopicsSet) ([]kadm.DescribedProducer, error) {
	described, err := s.Admin.DescribeProducers(ctx, partitions)
	described.EachPartition(func(p kadm.DescribedProducersPartition) {
		if err == nil && p.Err != nil {
			err = fmt.Errorf("producers of %s-%d: %w", p.Topic, p.Partition, p.Err)
		}
	})
	return slices.DeleteFunc(described.SortedProducers(), func(p kadm.DescribedProducer) bool { return p.CurrentTxnStartOffset < 0 }), err
}

// endHanging writes an abort marker with the epoch that the producer has in the partition.
func (s broker) endHanging(ctx context.Context, p *kadm.DescribedProducer) error {
	marker := kadm.TxnMarkers{ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, CoordinatorEpoch: max(p.CoordinatorEpoch, 0)}
	marker.Topics.Add(p.Topic, p.Partition)
	written, err := s.Admin.WriteTxnMarkers(ctx, marker)
	r, answered := written[p.ProducerID].Topics[p.Topic].Partitions[p.Partition]
	if err = cmp.Or(err, r.Err); err == nil && !answered {
		err = errors.New("the broker did not answer for it")
	}
	if err != nil {
		return fmt.Errorf("end the transaction of producer id %d in %s-%d: %w", p.ProducerID, p.Topic, p.Partition, err)
	}
	return nil
}
