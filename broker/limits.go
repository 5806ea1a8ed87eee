package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/hook"
)

// This file applies LimitOptions to producers, batches and topics. Package groups has the limit of groups, and
// memory_stored.go that of transactional ids.
//
// Only a leader refuses anything, because a follower must store whatever is committed. So the leader applies the
// lowest limits of all nodes: a follower has to keep the same producers, and the rest of the state when it leads.

// limits returns the limits that are in effect.
func (r *role) limits() nodeLimits {
	own := r.options.Limits.ofNode()
	if r.cluster == nil || !r.leads {
		return own
	}
	return own.lowest(r.cluster.look().limits)
}

func (r *role) catalog() *catalog.Catalog { return hook.Catalog(r.store).(*catalog.Catalog) }

// limitProducers passes the limit of producers to the store, and returns all limits. Every request that can add a
// producer calls it first, because the limits of the other nodes change when they restart.
func (r *role) limitProducers() nodeLimits {
	limits := r.limits()
	r.catalog().ProducerLimit().Set(int64(limits.Producers), r.options.Limits.ProducerIdleMin)
	return limits
}

// admitProducer returns refusal.ErrProducers if a new producer may not get an id.
func (r *role) admitProducer() error {
	r.limitProducers()
	if r.catalog().ProducerLimit().RefusesIDs() {
		return refusal.ErrProducers
	}
	return nil
}

// reserveProducer returns refusal.ErrProducers unless all partitions have room for a producer that adds them to its
// transaction. The transaction's markers cannot be refused, and each makes its partition keep the producer.
func (r *role) reserveProducer(p batch.Producer, partitions ...oncelog.TopicPartition) error {
	if r.limitProducers().Producers == 0 {
		return nil
	}
	for _, tp := range partitions {
		l, err := hook.StoreLog(r.store, tp)
		if err == nil {
			_, _, err = l.Guard(p, batch.None, false)
		}
		if errors.Is(err, oncelog.ErrTooManyProducers) { // The coordinator reports the other errors.
			return refusal.ErrProducers
		}
	}
	return nil
}

// explainAppend replaces the store's error for a batch that a limit refuses by one that says what to do.
func (c *call) explainAppend(tp oncelog.TopicPartition, err error) error {
	switch {
	case errors.Is(err, oncelog.ErrTooManyProducers):
		err = refusal.ErrProducers
	case errors.Is(err, batch.ErrDecompressedTooLarge):
		text := fmt.Sprintf("the records of the batch decompress to more than %d bytes; send smaller batches",
			cmp.Or(c.limits().DecompressedBytes, batch.DefaultDecompressedMax))
		if most := c.limits().DecompressedBytes; most > 0 && most < batch.DefaultDecompressedMax {
			text += ", or raise the memory limit or oncelog.decompressed.max.bytes"
		}
		err = refusal.AtLimit(refusal.Decompressed, errorcode.MessageTooLarge, text)
	default:
		return err
	}
	return c.noteLimit(err, "topic", tp.Topic)
}

// noteLimit counts and logs an error if it is the refusal at a limit, and returns the error. pairs are for the log.
func (c *call) noteLimit(err error, pairs ...string) error {
	if c.limitRefusals.Add(err) {
		c.refusedLog.Warn(c.client.socket.RemoteAddr(), err, pairs...)
	}
	return err
}

// checkPartitions returns an error unless the limit allows so many more partitions.
func (r *role) checkPartitions(added int) error {
	most := r.limits().Partitions
	if most == 0 {
		return nil
	}
	present := r.catalog().PartitionCount()
	if added <= most-present {
		return nil
	}
	return refusal.AtLimit(refusal.Partitions, errorcode.PolicyViolation,
		fmt.Sprintf("the broker has %d partitions and may have %d, so it cannot add %d; delete topics, "+
			"or raise the memory limit or oncelog.partitions.max", present, most, added))
}

// addingPartitions calls add if the limit allows so many more partitions.
func (r *role) addingPartitions(ctx context.Context, added int, add func() error) error {
	if r.limits().Partitions == 0 {
		return add()
	}
	if err := wait.Lock(ctx, &r.partitionsMu); err != nil {
		return err
	}
	defer r.partitionsMu.Unlock()
	if err := r.checkPartitions(added); err != nil {
		return err
	}
	return add()
}

// settingsBytes is the size of the configuration that any topic may have.
const settingsBytes = 1 << 10

// checkSettingsSize returns an error if a topic's stored configuration may not grow from before to after.
func (r *role) checkSettingsSize(before, after string) error {
	partitions := r.limits().Partitions
	if partitions == 0 || len(after) <= max(len(before), settingsBytes) {
		return nil
	}
	total := len(after) - len(before)
	for _, t := range r.store.Topics() {
		total += len(t.Config.Settings)
	}
	if total/settingsBytes < partitions {
		return nil
	}
	return refusal.AtLimit(refusal.Partitions, errorcode.InvalidConfig,
		fmt.Sprintf("the configurations of all topics may take %d KiB; shorten them, "+
			"or raise the memory limit or oncelog.partitions.max", partitions))
}
