package share

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/statetopic"
)

// Maintain reports lost records, deletes the state of topics that no longer exist, and trims the partitions of the
// state topic that are in use. It reports its errors as events. The store calls it every few seconds.
func (c *Coordinator) Maintain(ctx context.Context) {
	for _, p := range c.partitions(nil) {
		p.noticeDeletions()
	}
	c.reportLosses(false)
	c.mu.Lock()
	shards := slices.SortedFunc(maps.Values(c.shards), func(a, b *shard) int { return cmp.Compare(a.name.Index, b.name.Index) })
	c.mu.Unlock()
	if len(shards) == 0 || c.writable() != nil || c.admin.Lock(ctx) != nil {
		return
	}
	err := c.deleteTopics(ctx, c.gone)
	c.admin.Unlock()
	c.report(ctx, topic.Partition{}, err)
	for _, s := range shards {
		if !owner.Inside(s.log).Ended() && s.log.Failed() == nil { // such a log has reported its error
			c.report(ctx, s.name, c.trim(ctx, s))
		}
	}
}

// noticeDeletions counts the records that were deleted while the workers of a queue were too busy to ask for them.
// As in Kafka, a group without an open queue notices that at its next fetch.
func (p *Partition) noticeDeletions() {
	p.mu.Lock()
	used := len(p.members) > 0
	p.mu.Unlock()
	if !used {
		return
	}
	if data, err := p.dataLog(); err == nil && p.lock() == nil {
		p.followLogStartLocked(data.Frontiers().LogStart)
		p.unlock()
	}
}

// gone reports whether a topic was certainly deleted. In a directory of Kafka it may be on another broker.
func (c *Coordinator) gone(id storage.TopicID) bool {
	return c.o.Catalog.TopicName(id) == "" && !c.o.Partial && !c.o.Catalog.FromKafka()
}

// trim moves the log start of a shard that has too many records.
func (c *Coordinator) trim(ctx context.Context, s *shard) error {
	if err := c.admin.Lock(ctx); err != nil {
		return err
	}
	until, err := c.supersede(ctx, s)
	c.admin.Unlock()
	if err != nil || until <= s.log.Frontiers().LogStart {
		return err
	}
	return statetopic.Trim(ctx, s.log, until)
}

// supersede appends what makes the older part of a shard unnecessary, and returns where that part ends, or 0.
// The caller holds admin.
func (c *Coordinator) supersede(ctx context.Context, s *shard) (until int64, err error) {
	if c.shards[s.name.Index] != s {
		return 0, nil
	}
	list := c.partitions(func(p *Partition) bool { return p.shard == s })
	live := statetopic.Live{Records: len(list)}
	for _, p := range list {
		p.mu.Lock()
		live.Bytes += p.snapshotBytesLocked()
		p.mu.Unlock()
	}
	f := s.log.Frontiers()
	until, due := statetopic.TrimPoint(s.log, f.HighWatermark, live, cmp.Or(c.o.StateRecords, statetopic.RecordsDefault))
	if until = min(until, f.LastStable); !due || until <= f.LogStart {
		return 0, nil
	}
	if err := statetopic.Begin(s.log, until); err != nil {
		return 0, err
	}
	for _, p := range list {
		if until, err = p.supersede(ctx, until); err != nil {
			return 0, err
		}
	}
	return until, nil
}

// snapshotBytesLocked returns about the size of a snapshot, or more.
func (p *Partition) snapshotBytesLocked() int64 {
	return 200 + int64(len(p.key.Group)) + p.window.Bytes()/3
}

// supersede makes the records of the partition below until unnecessary. It returns until, or the offset of an
// earlier record that a transaction still needs.
func (p *Partition) supersede(ctx context.Context, until int64) (int64, error) {
	if err := p.writeTurn.Lock(ctx); err != nil {
		return 0, err
	}
	defer p.writeTurn.Unlock()
	p.mu.Lock()
	for i := range p.pins { // the outcome of a pin that is gone is among the changes that are saved next
		until = min(until, p.pins[i].at)
	}
	p.needsSnapshot = p.needsSnapshot || p.snapshotAt < until
	p.mu.Unlock()
	_, err := p.saveInTurn(ctx)
	return until, err
}

// Overtaken returns the producers whose ongoing transactions accept records that a Rewind with the same end
// forgets. It looks only at partitions in use, because the others have no transaction that can still commit,
// unless it is prepared.
func (c *Coordinator) Overtaken(end func(topic.Partition) int64) (producers []int64) {
	for _, p := range c.partitions(nil) {
		at := c.endOf(p, end)
		p.mu.Lock()
		for _, n := range p.pins {
			if at >= 0 && slices.Max(n.offsets) >= at {
				producers = append(producers, n.producer)
			}
		}
		p.mu.Unlock()
	}
	return producers
}

func (c *Coordinator) endOf(p *Partition, end func(topic.Partition) int64) int64 {
	return end(topic.Partition{Topic: c.o.Catalog.TopicName(p.key.Topic), Index: p.key.Index})
}

// Rewind makes all groups forget the offsets that partitions have lost, because new records will take them.
// end returns the end of a partition, or −1 if it lost nothing. Abort the transactions of Overtaken first.
//
// Rewind returns once its changes are on the device, at any level: after another power loss the log may have
// grown beyond the old state, which would look right then. all is false if a part of the state is absent or
// cannot be read. That part delivers nothing either, and the next start calls Rewind again.
func (c *Coordinator) Rewind(ctx context.Context, end func(topic.Partition) int64) (all bool, err error) {
	if !c.exists() {
		return true, nil
	}
	if c.writable() != nil {
		return false, nil
	}
	if err := c.admin.Lock(ctx); err != nil {
		return false, err
	}
	defer c.admin.Unlock()
	all = errors.Join(c.logs.Complete(), c.loadAll(ctx)) == nil
	var changed []*shard
	for _, p := range c.partitions(nil) {
		at := c.endOf(p, end)
		if at < 0 {
			continue
		}
		if e := c.rewind(ctx, p, at); e != nil {
			err = errors.Join(err, fmt.Errorf("group %q: %w", p.key.Group, e))
		} else if !slices.Contains(changed, p.shard) {
			changed = append(changed, p.shard)
		}
	}
	for _, s := range changed {
		err = errors.Join(err, s.log.Sync(ctx))
	}
	return all, errors.Join(err, ctx.Err())
}

// rewind replaces a partition even if its window ends earlier, because its consumers may have read ahead.
func (c *Coordinator) rewind(ctx context.Context, old *Partition, end int64) error {
	p, err := c.replace(ctx, old, func(p *Partition) error {
		p.cutAt(end)
		p.window.UnacquireAll()
		return nil
	})
	if err != nil {
		return err
	}
	_, err = p.save(ctx)
	return err
}
