package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// AddPartitions adds partitions to a producer's transaction, and begins the transaction if none is
// ongoing. It serves producers that add partitions before they write to them, as in version 1 of
// Kafka's transaction protocol. It does not wait until the addition is durable, because no later write can become
// durable without the addition. A broker must call AwaitAdded before it responds to its client, and must not let a
// client add the partitions of internal topics.
//
// If a partition does not exist or is elsewhere, none is added, and the error is an
// *UnknownPartitionsError. If a partition is unavailable, the error is ErrUnavailable, which wraps the
// partition's own error. Adding a partition of the transaction log returns ErrInvalidRequest. The other errors are
// ErrInvalidIDMapping, ErrProducerFenced, ErrConcurrent, ErrTooManyPartitions and ErrClosed.
func (c *Coordinator) AddPartitions(ctx context.Context, id string, p batch.Producer, partitions []log.TopicPartition) error {
	return c.add(ctx, id, p, partitions, version1)
}

// protocol says how a producer adds partitions.
type protocol uint8

const (
	version1 protocol = iota
	version2
	// version2Only is version2 for a producer that may count on a new epoch, by beginning its sequences at 0.
	version2Only
)

// Enlist is AddPartitions for version 2 of Kafka's transaction protocol, in which a producer writes
// without adding partitions first, and its epoch rises with every transaction. Store.Append calls
// Enlist for a transaction's first batch in each partition. Without a store, call it between
// [log.Log.Guard] and [log.Log.Append], if the guard is needed.
//
// Enlist also returns ErrInvalidRequest if the producer's last transaction has ended without EndOptions.TV2. In that
// case the producer's epoch has not changed, so a log would mistake its new batches for retries. Call InitProducerID
// to get a new epoch.
func (c *Coordinator) Enlist(ctx context.Context, id string, p batch.Producer, partitions []log.TopicPartition) error {
	return c.add(ctx, id, p, partitions, version2Only)
}

// AddOffsets allows a transaction to commit offsets for a group. It adds the partition of
// __consumer_offsets that stores the group's offsets to the transaction. A broker must call
// AwaitAdded before it responds to its client. The errors are those of AddPartitions.
func (c *Coordinator) AddOffsets(ctx context.Context, id string, p batch.Producer, group string) error {
	tp := c.OffsetsPartition(group)
	if _, err := c.p.Partition(tp); errors.Is(err, ErrPartitionGone) && !c.o.ReadOnly {
		if err := c.p.Create(ctx, topic.ConsumerOffsets); err != nil {
			return fmt.Errorf("%w: create the offsets topic: %w", ErrUnavailable, err)
		}
	}
	return c.add(ctx, id, p, []log.TopicPartition{tp}, version1)
}

// OffsetsPartition returns the partition of __consumer_offsets that stores the committed offsets of a group.
func (c *Coordinator) OffsetsPartition(group string) log.TopicPartition {
	return log.TopicPartition{Topic: topic.ConsumerOffsets, Index: int32(PartitionOf(group, c.p.OffsetsPartitions()))}
}

// Enlist is Coordinator.Enlist for partitions whose logs the caller has. Like Kafka, it accepts a producer whose last
// transaction has ended without a new epoch. w is called after a timeout, unless it is nil.
func (h *handle) Enlist(ctx context.Context, p batch.Producer, partitions []log.TopicPartition, logs []*log.Log, w watcher) error {
	return h.add(ctx, p, &partitionList{partitions, logs}, version2, w)
}

// EnlistAtZero is Enlist for a batch with the sequence 0. It refuses such a producer.
func (h *handle) EnlistAtZero(ctx context.Context, p batch.Producer, partitions []log.TopicPartition, logs []*log.Log) error {
	return h.add(ctx, p, &partitionList{partitions, logs}, version2Only, nil)
}

// add adds partitions that must still be looked up.
func (c *Coordinator) add(ctx context.Context, id string, p batch.Producer, partitions []log.TopicPartition, version protocol) error {
	if slices.ContainsFunc(partitions, isTransactionLog) {
		return fmt.Errorf("%w: only the coordinator writes to %s", ErrInvalidRequest, topic.TransactionState)
	}
	list := newPartitionList()
	defer list.release()
	list.names = append(list.names, partitions...)
	for range partitions {
		list.logs = append(list.logs, nil)
	}
	h := c.resolve(id)
	return h.add(ctx, p, list, version, nil)
}

func isTransactionLog(tp log.TopicPartition) bool { return tp.Topic == topic.TransactionState }

// add adds partitions to the transaction. It replaces the logs in the list that are nil or stale.
func (h *handle) add(ctx context.Context, p batch.Producer, list *partitionList, version protocol, w watcher) error {
	c := h.c
	if err := h.usable(ctx); err != nil {
		return err
	}
	if err := c.findAll(list); err != nil {
		return err
	}
	memory := newPartitionList()
	var d decision
	var err error
	for another := true; another; {
		another = false
		_, err = h.change(ctx, &d, func(s subject) error {
			another = s.pending == Ongoing
			if err := d.decideAdd(s, p, list.names, version, c.now(), memory); err != nil || !d.log {
				return err
			}
			if w != nil || s.State != Ongoing {
				h.entry.watcher = w
			}
			if earlier := h.entry.memory; earlier != nil {
				memory.keepLogs(earlier)
			}
			memory.keepLogs(list)
			return nil
		})
		if another { // a producer that sends to several partitions concurrently causes this itself
			err = c.settleOnce(ctx, h.id, Ongoing)
			another = err == nil
		}
	}
	if err != nil || !d.log {
		memory.release()
	}
	if err != nil {
		return err
	}
	// Data must not survive without the record that lists its partition. Otherwise the
	// coordinator would never end that transaction, nor notice a loss where data is only
	// in the page cache and the record was not durable. A concurrent call may just have
	// added the partition, so the barrier is needed even if there was nothing to log.
	if err := c.barrier(ctx, h.n, noPartitions, list); err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return nil
}

// AwaitAdded waits until the partitions that were added to the transaction of id are recorded as
// durably as the transaction log requires. Call it for a producer that outlives the store, such as a
// broker's client. Otherwise a crash or a change of the leader can lose the addition, and the
// producer's writes to that partition are then refused with ErrNotInTransaction.
//
// It returns ErrInvalidRequest, ErrUnavailable and ErrClosed.
func (c *Coordinator) AwaitAdded(ctx context.Context, id string) error {
	h := c.resolve(id)
	if err := cmp.Or(c.writable(), h.current(ctx)); err != nil {
		return err
	}
	l := c.states[h.n].log.Load()
	if l == nil { // nothing was ever added
		return nil
	}
	if err := l.Await(ctx, l.Frontiers().LogEnd, log.DurabilityDefault); err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return nil
}

// findAll gives all partitions of a call their present logs. It returns an error unless all exist and are available.
func (c *Coordinator) findAll(list *partitionList) error {
	if c.servesAll(list) {
		return nil
	}
	var absent []log.TopicPartition
	for i, tp := range list.names {
		switch l, err := c.logAt(list, i); {
		case err == nil:
			list.logs[i] = l
		case errors.Is(err, ErrPartitionGone), errors.Is(err, ErrPartitionElsewhere):
			absent = append(absent, tp)
		default:
			return fmt.Errorf("%w: %s: %w", ErrUnavailable, tp, err)
		}
	}
	if len(absent) > 0 {
		return &UnknownPartitionsError{absent}
	}
	return nil
}

// Verify returns a *PartitionsError unless all partitions belong to the producer's ongoing
// transaction. If oncelog.AppendOptions.Verify is set, Store.Append calls Verify before it accepts a transaction's
// first batch in a partition.
//
// The other errors are ErrInvalidIDMapping, ErrProducerFenced, ErrConcurrent, ErrUnavailable and
// ErrClosed.
func (c *Coordinator) Verify(ctx context.Context, id string, p batch.Producer, partitions []log.TopicPartition) error {
	h := c.resolve(id)
	return h.Verify(ctx, p, partitions)
}

// Verify is Coordinator.Verify.
func (h *handle) Verify(ctx context.Context, p batch.Producer, partitions []log.TopicPartition) error {
	if err := h.usable(ctx); err != nil {
		return err
	}
	h.shard.mu.Lock()
	err := decideVerify(h.entryLocked().subject(), h.id, p, partitions)
	h.shard.mu.Unlock()
	return err
}
