package txn

import (
	"context"
	"errors"
	"sync"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// A transaction is written in stages: the record that lists a partition, the data, the
// decision, the markers, the completion. No stage may survive a crash without the one before.
// That is as safe as the transaction log, or as DurabilityFsync for a durable end: one whose
// caller asks for that level.

// barrier calls Participants.Barrier for partitions and partition n of the transaction
// log, before records are published there or in the partitions next.
func (c *Coordinator) barrier(ctx context.Context, n int, partitions, next []topic.Partition) error {
	b := barriers.Get().(*barrierSet)
	defer barriers.Put(b)
	b.set = append(append(b.set[:0], partitions...), c.states[n].Partition)
	return c.p.Barrier(ctx, b.set, next)
}

type barrierSet struct{ set []topic.Partition }

var barriers = sync.Pool{New: func() any { return new(barrierSet) }}

// orderPartitions keeps the next record in partition n of the transaction log from surviving a
// crash without what the partitions have now.
func (c *Coordinator) orderPartitions(ctx context.Context, n int, partitions []topic.Partition, durable bool) error {
	if c.exceedsBarrier(n, durable) {
		if err := c.syncPartitions(ctx, partitions); err != nil {
			return err
		}
	}
	return c.barrier(ctx, n, partitions, nil)
}

// orderDecision keeps the markers of a transaction from surviving a crash without its decision.
func (c *Coordinator) orderDecision(ctx context.Context, k *completion) error {
	if c.exceedsBarrier(k.n, k.durable) {
		if err := k.log.Sync(ctx); err != nil {
			return err
		}
	}
	return c.barrier(ctx, k.n, nil, k.left)
}

// exceedsBarrier reports whether an end needs more than Participants.Barrier, which does not
// prepare for a power loss if the transaction log is at DurabilityOS.
func (c *Coordinator) exceedsBarrier(n int, durable bool) bool {
	return durable && c.states[n].log.Load().Config().Durability != log.DurabilityFsync
}

// syncer is implemented by Participants that can sync logs side by side.
type syncer interface {
	SyncLogs(ctx context.Context, logs []*log.Log) error
}

// syncPartitions waits until the disk has what the partitions have now.
func (c *Coordinator) syncPartitions(ctx context.Context, partitions []topic.Partition) (err error) {
	logs := make([]*log.Log, 0, len(partitions))
	for _, tp := range partitions {
		// A partition that is missing or not available has nothing to wait for.
		if l, err := c.p.Partition(tp); err == nil {
			logs = append(logs, l)
		}
	}
	if s, ok := c.p.(syncer); ok {
		return s.SyncLogs(ctx, logs)
	}
	for _, l := range logs {
		err = errors.Join(err, l.Sync(ctx))
	}
	return err
}
