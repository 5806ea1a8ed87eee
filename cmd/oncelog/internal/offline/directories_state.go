package offline

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// offsetLogs implements groups.Logs.
type offsetLogs struct{ *directories }

func (o offsetLogs) PartitionOf(group string) (topic.Partition, error) {
	return o.offsets.PartitionOf(group)
}

func (o offsetLogs) Nth(n int) (topic.Partition, bool) {
	if n >= len(o.offsets.Here) {
		return topic.Partition{}, false
	}
	return topic.Partition{Topic: topic.ConsumerOffsets, Index: o.offsets.Here[n]}, true
}

func (o offsetLogs) Complete() error { return o.offsets.Complete() }

func (o offsetLogs) Partition(tp topic.Partition) (*log.Log, error) {
	l, err := o.directories.Partition(tp)
	return l, statetopic.LogError(tp, err)
}

// CheckOffset refuses all offsets, because the directories are only read.
func (offsetLogs) CheckOffset(*oncelog.OffsetCommit) error { return oncelog.ErrReadOnly }

// participants implements txn.Participants for directories that are only read.
type participants struct{ *directories }

func (p participants) Partition(tp topic.Partition) (*log.Log, error) {
	l, err := p.directories.Partition(tp)
	if err == nil || tp.Topic != topic.TransactionState {
		return l, err
	}
	absent := errors.Is(err, oncelog.ErrUnknownPartition)
	err = statetopic.LogError(tp, err)
	if !absent {
		return nil, err
	}
	switch _, unplaced := p.state.PartitionOf(""); {
	case errors.Is(unplaced, oncelog.ErrUnknownPartition):
		return nil, fmt.Errorf("%w: %w", txn.ErrPartitionGone, unplaced)
	case unplaced != nil:
		err = unplaced
	}
	return nil, &txn.ElsewhereError{Err: err}
}

func (p participants) All() iter.Seq[topic.Partition] {
	return func(yield func(topic.Partition) bool) {
		for _, t := range p.topics {
			for _, index := range t.Partitions {
				tp := topic.Partition{Topic: t.Name, Index: index}
				if _, err := p.Partition(tp); err == nil && !yield(tp) {
					return
				}
			}
		}
	}
}

func (p participants) StatePartitions() int {
	n := max(int(p.state.Total), 1)
	if here := p.state.Here; len(here) > 0 {
		n = max(n, int(here[len(here)-1])+1)
	}
	return n
}

func (p participants) OffsetsPartitions() int { return max(int(p.offsets.Total), 1) }

// The other methods are for coordinators that write.

func (p participants) Create(context.Context, string) error { return oncelog.ErrReadOnly }
func (p participants) Barrier(context.Context, []topic.Partition, []topic.Partition) error {
	return nil
}
func (p participants) ReserveIDs(context.Context, int) (int64, error) { return 0, oncelog.ErrReadOnly }
func (p participants) Reserved(int64) bool                            { return false }
