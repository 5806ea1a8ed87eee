package catalog

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// PartitionKey identifies a partition on all members.
type PartitionKey = wal.Key

func (k *compaction) InCluster() bool { return k.o.Node.Member && k.o.Node.Settled != nil }

func (k *compaction) SettledElsewhere(ctx context.Context, t cleaner.Target) int64 {
	topic, _ := k.registry.Topic(t.Partition.Topic) // no node knows the key of a topic that is gone
	return k.o.Node.Settled(ctx, PartitionKey{Topic: datadir.WALTopicID(t.Partition.Topic, topic.ID), Partition: t.Partition.Index})
}

// Settled returns the offset below which this member had cleaned a partition at least one TombstoneAge
// ago. It returns an error if the member does not compact the partition.
func (m *Member) Settled(key PartitionKey) (int64, error) {
	p := m.c.byKey(key)
	if p == nil {
		return 0, ErrUnknownPartition
	}
	t, not, err := m.c.compaction.target(p.Partition)
	if err != nil {
		return 0, err
	}
	if not != "" {
		return 0, fmt.Errorf("%w: %s has the state %q", cleaner.ErrNotCompacted, p.Partition, not)
	}
	return m.c.cleaner.Settled(t)
}
