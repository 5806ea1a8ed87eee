package groupcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/source"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

// directories is the backend for log directories.
type directories struct{ *offline.View }

// committedOffsets selects the partitions of __consumer_offsets.
func committedOffsets(tp topic.Partition) bool { return tp.Topic == topic.ConsumerOffsets }

func storedGroup(g *oncelog.GroupInfo) *group {
	return &group{name: g.Name, kind: g.Kind.String(), protocol: g.ProtocolType, memberCount: g.Members, stored: g}
}

func (d directories) list(ctx context.Context, needsLag bool) ([]group, error) {
	if err := d.Open(committedOffsets); err != nil {
		return nil, err
	}
	stored, err := d.Store.Groups().Groups(ctx)
	if err == nil && !d.Has(topic.ConsumerOffsets) {
		d.Note("%s has no %s: no group has committed anything here", d.Name(), topic.ConsumerOffsets)
	}
	groups := make([]group, len(stored))
	for i := range stored {
		groups[i] = *storedGroup(&stored[i])
	}
	if needsLag {
		err = errors.Join(err, d.addLag(ctx, groups))
	}
	return groups, err
}

// load opens the partitions for which keep returns true, and returns one group.
func (d directories) load(ctx context.Context, name string, keep func(topic.Partition) bool) (
	g oncelog.GroupDescription, err error,
) {
	if err := d.Open(keep); err != nil {
		return g, err
	}
	g, err = d.Store.Groups().Describe(ctx, name)
	if errors.Is(err, oncelog.ErrUnknownGroup) {
		return g, fmt.Errorf("no group %q in %s; %w", name, d.Name(), errNoGroup)
	}
	return g, err
}

func (d directories) describe(ctx context.Context, name string, isolation log.Isolation) (*group, []offset, error) {
	g, err := d.load(ctx, name, committedOffsets)
	if err != nil {
		return nil, nil, err
	}
	if g.Group.Kind == oncelog.GroupShare {
		described := storedGroup(&g.Group)
		described.progress, err = d.progress(ctx, name)
		return described, nil, err
	}
	// Load the group again with its partitions. It may have changed since the first load.
	partitions := partitionsOf(&g)
	g, err = d.load(ctx, name, func(tp topic.Partition) bool {
		_, found := slices.BinarySearchFunc(partitions, tp, topic.Partition.Compare)
		return found || committedOffsets(tp) || tp.Topic == topic.TransactionState
	})
	if err != nil {
		return nil, nil, err
	}
	var all []offset
	ids := d.transactionalIDs(g.Pending)
	for _, tp := range partitionsOf(&g) {
		c := offset{OffsetCommitted: noCommit(tp)}
		if len(g.Committed) > 0 && g.Committed[0].Partition == tp {
			c.OffsetCommitted, g.Committed = g.Committed[0], g.Committed[1:]
		}
		for ; len(g.Pending) > 0 && g.Pending[0].Partition == tp; g.Pending = g.Pending[1:] {
			c.pending = append(c.pending, pending{g.Pending[0], ids[g.Pending[0].ProducerID]})
		}
		d.SkipPartition(tp, d.measure(&c, isolation))
		all = append(all, c)
	}
	return storedGroup(&g.Group), all, nil
}

func (d directories) mayBeCompacted(_ context.Context, name string) bool {
	return slices.ContainsFunc(d.Store.Topics(), func(t oncelog.TopicInfo) bool {
		return t.Name == name && t.Config.Cleanup&oncelog.CleanupCompact != 0
	})
}

// partitionsOf returns the partitions with a committed or pending offset, in order.
func partitionsOf(g *oncelog.GroupDescription) (all []topic.Partition) {
	for i := range g.Committed {
		all = append(all, g.Committed[i].Partition)
	}
	for i := range g.Pending {
		all = append(all, g.Pending[i].Partition)
	}
	slices.SortFunc(all, topic.Partition.Compare)
	return slices.Compact(all)
}

// transactionalIDs returns the transactional ids of the producers with pending offsets. It
// looks up all of them at once, because each look-up reads all ids.
func (d directories) transactionalIDs(pending []offsets.Pending) map[int64]string {
	ids := map[int64]string{}
	for i := range pending {
		ids[pending[i].ProducerID] = ""
	}
	if len(ids) == 0 { // an empty filter selects all
		return nil
	}
	for _, t := range d.Store.Transactions().List(txn.Filter{ProducerIDs: slices.Collect(maps.Keys(ids))}) {
		ids[t.Producer.ID] = t.TransactionalID
	}
	return ids
}

// measure sets the extent of the partition of c, and counts the records that a consumer has yet to read.
func (d directories) measure(c *offset, isolation log.Isolation) error {
	l, err := d.Store.Partition(c.Partition)
	if err != nil {
		return err
	}
	f := l.Frontiers()
	c.Extent, c.highWatermark = source.ExtentOf(f), f.HighWatermark
	if c.Offset < f.LogStart || c.Offset > f.LogEnd {
		return nil
	}
	m, err := l.Measure(c.Offset, isolation)
	if err != nil {
		return err
	}
	c.lag, c.lagKnown = max(m.Bound-c.Offset, 0), true
	c.lagEstimated = m.Bytes > offline.CountBytesMax || c.Offset < owner.Inside(l).LocalStart() // the records in a bucket cannot be counted here
	if !c.lagEstimated {
		c.lag, err = offline.CountRecords(l, c.Offset, isolation)
	}
	return err
}
