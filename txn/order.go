package txn

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/log"
)

// A transaction is written in stages: the record that lists a partition, the data, the
// decision, the markers, the completion. No stage may survive a crash without the one before.
// That is as safe as the transaction log, or as DurabilityFsync for a durable end: one whose
// caller asks for that level.

// barrier calls Participants.Barrier for partitions and partition n of the transaction
// log, before records are published there or in the partitions next.
func (c *Coordinator) barrier(ctx context.Context, n int, partitions, next *partitionList) error {
	state := c.states[n].log.Load()
	if c.serves(state) && c.servesAll(partitions) && c.servesAll(next) {
		return c.store.OrderLogs(ctx, partitions.logs, state, next.logs)
	}
	return c.barrierByName(ctx, n, partitions, next)
}

func (c *Coordinator) barrierByName(ctx context.Context, n int, partitions, next *partitionList) error {
	set := newPartitionList()
	defer set.release()
	set.names = append(set.names, partitions.names...)
	set.names = append(set.names, c.states[n].Partition)
	return c.p.Barrier(ctx, set.names, next.names)
}

// orderPartitions keeps the next record in partition n of the transaction log from surviving a
// crash without what the partitions have now.
func (c *Coordinator) orderPartitions(ctx context.Context, n int, partitions *partitionList, durable bool) error {
	if c.exceedsBarrier(n, durable) {
		if err := c.syncPartitions(ctx, partitions); err != nil {
			return err
		}
	}
	return c.barrier(ctx, n, partitions, noPartitions)
}

// orderDecision keeps the markers of a transaction from surviving a crash without its decision.
func (c *Coordinator) orderDecision(ctx context.Context, k *completion) error {
	if c.exceedsBarrier(k.n, k.durable) {
		if err := k.log.Sync(ctx); err != nil {
			return err
		}
	}
	if err := c.barrier(ctx, k.n, noPartitions, &k.left); err != nil {
		return err
	}
	if (position{k.log, k.end}).mayBeLost() {
		return errDecisionLost
	}
	return nil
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
func (c *Coordinator) syncPartitions(ctx context.Context, partitions *partitionList) (err error) {
	logs := make([]*log.Log, 0, len(partitions.names))
	for i := range partitions.names {
		// A partition that is missing or not available has nothing to wait for.
		if l, err := c.logAt(partitions, i); err == nil {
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
