package manager

import (
	"context"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
)

// This file has the rule that a log start alone deletes no segment. It is read from Kafka's checkpoint
// file, in which one wrong digit would otherwise empty the bucket. Neither does a manifest in which tiering is
// turned off, since it may be an old copy.

// RecordTrims records that a user is about to delete the records of logs below some offsets, so that their
// segments are retired even after a crash. Deleting must work on a full disk, so a failure is only reported.
func (m *Manager) RecordTrims(ctx context.Context, logs []*log.Log, offsets []int64) {
	if m.o.Store.Total(storage.TierState) == 0 {
		return
	}
	var records []tier.Record
	for i, l := range logs {
		key, below, end := tier.KeyOf(l), offsets[i], l.Frontiers().HighWatermark
		if below == -1 {
			below = end
		}
		// A table that cannot be read takes no record either, and the tasks report its error.
		if first, found, _ := m.o.Table.Entry(key, -1); found && first.Next <= below && below <= end {
			if x, _ := m.o.Table.Extent(key); below > x.Trimmed {
				records = append(records, tier.Trimmed(key, below))
			}
		}
	}
	if len(records) == 0 {
		return
	}
	if err := m.state.write(ctx, records...); err != nil && ctx.Err() == nil {
		m.o.Store.Report(storage.Event{Kind: storage.EventMaintenanceFailed, File: "record a deletion of uploaded records", Err: err})
	}
}

// RecordTurnOff records that a user has turned tiering off for some topics, and so has deleted the records that only
// the bucket has. Call it after the change, when the released offsets no longer rise. If the record is not written,
// the records stay, and the task of retention says how to delete them.
func (m *Manager) RecordTurnOff(ctx context.Context, topics ...string) {
	if len(topics) == 0 || m.o.Store.Total(storage.TierState) == 0 {
		return
	}
	err := m.state.update(ctx, func(int64) (records []tier.Record, err error) {
		keys, err := m.o.Table.Keys()
		if err != nil {
			return nil, err
		}
		names, _ := m.topics()
		for _, k := range keys {
			if !slices.Contains(topics, names[k.Topic]) {
				continue
			}
			x, err := m.o.Table.Extent(k)
			if err != nil {
				return nil, err
			}
			below := x.Released
			tp := storage.TopicPartition{Topic: names[k.Topic], Index: k.Partition}
			if l, err := m.o.Store.Partition(tp); err == nil { // Otherwise the released offset is all that is known.
				below = max(below, owner.Inside(l).LocalStart())
			}
			if x.Segments > 0 && below > x.Trimmed {
				records = append(records, tier.Trimmed(k, below))
			}
		}
		return records, nil
	})
	if err != nil && ctx.Err() == nil {
		m.o.Store.Report(storage.Event{Kind: storage.EventMaintenanceFailed, File: "record that tiered storage was turned off", Err: err})
	}
}

// deletedBelow returns the offset below which the records of a partition are known to be deleted. That is
// the log start, unless it has passed segments that neither a recorded trim nor retention accounts for.
func (m *Manager) deletedBelow(p partition) (int64, error) {
	start := p.log.Frontiers().LogStart
	x, err := m.o.Table.Extent(p.key)
	if err != nil || x.Segments == 0 || x.Start >= start || owner.Inside(p.log).Tier().StartRose() {
		return start, err
	}
	decided, err := m.retained(p, x.Trimmed)
	if err != nil {
		return 0, err
	}
	next, found, err := m.o.Table.Entry(p.key, decided)
	if found && next.Next <= start {
		return decided, nil
	}
	return start, err
}

// doubtedStarts returns the result of deletedBelow for the partitions in which it is not the log start.
func (m *Manager) doubtedStarts() (map[tier.Key]doubt, error) {
	doubts := map[tier.Key]doubt{}
	for _, p := range m.partitions() {
		start := p.log.Frontiers().LogStart
		below, err := m.deletedBelow(p)
		if err != nil {
			return nil, err
		}
		if below < start {
			doubts[p.key] = doubt{below, start}
		}
	}
	return doubts, nil
}

// doubt is a range of offsets below a log start that may not have been deleted.
type doubt struct{ from, to int64 }

// hides reports whether the log start has passed a segment only by these offsets.
func (d doubt) hides(n tier.Name) bool { return d.from < n.Next && n.Next <= d.to }
