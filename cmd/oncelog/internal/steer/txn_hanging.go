package steer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// findHanging prints the transactions that are ongoing in a partition and unknown to the
// coordinator, and aborts them if the flags ask for it.
func (s *session) findHanging(ctx context.Context, flags *pflag.FlagSet) error {
	partition, partitionErr := flags.GetInt32("partition")
	timeout, timeoutErr := flags.GetDuration("max-transaction-timeout")
	end, endErr := flags.GetBool("end")
	topic := flags.Lookup("topic").Value.String()
	if err := cmp.Or(partitionErr, timeoutErr, endErr, offline.CheckHangingFlags(timeout, topic, partition)); err != nil {
		return err
	}
	found, err := s.hanging(ctx, topic, partition, timeout+offline.HangingSlack)
	if err != nil {
		return fmt.Errorf("it is not known which transactions hang: %w", err)
	}
	var topics []string
	for i := range found {
		topics = append(topics, found[i].Topic)
	}
	e, err := s.extents(ctx, slices.Compact(topics))
	for i := range found {
		p, ended := &found[i], false
		if end {
			failed := s.endHanging(ctx, p)
			ended, err = failed == nil, errors.Join(err, failed)
		}
		s.showHanging(p, e.of(p.Topic, p.Partition), ended)
	}
	if err == nil && len(found) > 0 && !end {
		return &ui.ExitError{Code: ui.ExitDamaged}
	}
	return err
}

// hanging returns the producers whose transaction is idle for longer than age, and not in the
// transaction of any id. The topic may be empty, and the partition negative: all.
func (s *session) hanging(ctx context.Context, topic string, partition int32, age time.Duration) ([]kadm.DescribedProducer, error) {
	partitions, err := s.partitionsOf(ctx, topic, partition)
	if err != nil || len(partitions) == 0 {
		return nil, err
	}
	found, err := s.ongoing(ctx, partitions)
	found = slices.DeleteFunc(found, func(p kadm.DescribedProducer) bool { return time.Since(time.UnixMilli(p.LastTimestamp)) <= age })
	if err != nil || len(found) == 0 {
		return nil, err
	}
	var producers []int64
	for i := range found {
		producers = append(producers, found[i].ProducerID)
	}
	known, err := s.transactions(ctx, producers, nil, func(string) bool { return true })
	if err != nil {
		return nil, err
	}
	// A transaction that the coordinator has just completed is in neither answer any more.
	still, err := s.ongoing(ctx, partitions)
	return slices.DeleteFunc(found, func(p kadm.DescribedProducer) bool {
		return !slices.Contains(still, p) || slices.ContainsFunc(known, func(d kadm.DescribedTransaction) bool {
			return d.ProducerID == p.ProducerID && d.Topics.Lookup(p.Topic, p.Partition)
		})
	}), err
}

func (s *session) partitionsOf(ctx context.Context, topic string, partition int32) (chosen kadm.TopicsSet, err error) {
	if topic == "" {
		all, err := s.admin.ListTopicsWithInternal(ctx)
		return all.TopicsSet(), cmp.Or(err, all.Error())
	}
	d, err := client.TopicDetail(ctx, s.admin, topic)
	if _, there := d.Partitions[partition]; err == nil && partition >= 0 && !there {
		err = fmt.Errorf("topic %q has no partition %d: it has 0 to %d", topic, partition, len(d.Partitions)-1)
	}
	if partition >= 0 {
		chosen.Add(topic, partition)
	} else {
		chosen.Add(topic, d.Partitions.Numbers()...)
	}
	return chosen, err
}

// ongoing returns the producers with an ongoing transaction in these partitions, in order.
func (s *session) ongoing(ctx context.Context, partitions kadm.TopicsSet) ([]kadm.DescribedProducer, error) {
	described, err := s.admin.DescribeProducers(ctx, partitions)
	described.EachPartition(func(p kadm.DescribedProducersPartition) {
		if err == nil && p.Err != nil {
			err = fmt.Errorf("producers of %s-%d: %w", p.Topic, p.Partition, p.Err)
		}
	})
	return slices.DeleteFunc(described.SortedProducers(), func(p kadm.DescribedProducer) bool { return p.CurrentTxnStartOffset < 0 }), err
}

// endHanging writes an abort marker with the epoch that the producer has in the partition.
func (s *session) endHanging(ctx context.Context, p *kadm.DescribedProducer) error {
	marker := kadm.TxnMarkers{ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, CoordinatorEpoch: max(p.CoordinatorEpoch, 0)}
	marker.Topics.Add(p.Topic, p.Partition)
	written, err := s.admin.WriteTxnMarkers(ctx, marker)
	r, answered := written[p.ProducerID].Topics[p.Topic].Partitions[p.Partition]
	if err = cmp.Or(err, r.Err); err == nil && !answered {
		err = errors.New("the broker did not answer for it")
	}
	if err != nil {
		return fmt.Errorf("end the transaction of producer id %d in %s-%d: %w", p.ProducerID, p.Topic, p.Partition, err)
	}
	return nil
}

func (s *session) showHanging(p *kadm.DescribedProducer, at extent, ended bool) {
	last := time.UnixMilli(p.LastTimestamp)
	s.Out.Begin("hanging")
	s.Out.String("partition", fmt.Sprintf("%s-%d", p.Topic, p.Partition))
	s.Out.Int("producer_id", p.ProducerID)
	s.Out.Int("epoch", int64(p.ProducerEpoch))
	s.Out.Int("first_offset", p.CurrentTxnStartOffset)
	s.Out.Time("last_write", last)
	s.Out.Duration("idle_for", time.Since(last), true)
	s.Out.OptionalInt("last_stable", at.stable, at.known)
	s.Out.OptionalInt("log_end", at.end, at.known)
	s.Out.OptionalInt("held_offsets", at.end-at.stable, at.known)
	s.Out.Bool("ended", ended)
	s.Out.End()
}
