package manager

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
)

// An orphan is a segment in the bucket that the table does not have. Its upload may have failed, or the table may
// have lost it, and nothing shows which. So it is retired only if a recorded decision has removed its records, or
// if segments of the table have the same ones.
//
// Recording each upload before it begins would not help, because a state topic that has lost its end would then show a
// finished upload as failed.

// fate is what happens to an orphan.
type fate int

const (
	fateUnused  fate = iota // it stays, and may have the only copy of records
	fateWaits               // it stays until the table has its offsets, which are on the disk
	fateRetired             // it has no record that is needed
)

// judge decides on the orphans of one listing.
type judge struct {
	*sweeper
	session   tier.Session
	listed    listing
	topics    map[storage.TopicID]string
	deletions map[storage.TopicID]int64 // of the topics that are certain to be gone
	doubts    map[tier.Key]doubt
	differ    map[tier.Name]bool // replaces sweeper.unique
}

// judgeOrphans retires the orphans that are not needed, and reports the segments that no partition serves.
// entries are those of the table from before the listing.
func (w *sweeper) judgeOrphans(ctx context.Context, s tier.Session, entries []tier.Entry, listed listing) (err error) {
	m := w.m
	j := &judge{sweeper: w, session: s, listed: listed, differ: map[tier.Name]bool{}}
	if j.topics, j.deletions, err = m.deletedTopics(); err != nil {
		return err
	}
	if j.doubts, err = m.doubtedStarts(); err != nil {
		return err
	}
	orphans, err := j.orphans(ctx)
	if err != nil {
		return err
	}
	var unused, retired []tier.Name
	for _, e := range entries {
		lostTopic := j.topics[e.Key.Topic] == "" && j.deletions[e.Key.Topic] == 0
		if (lostTopic || j.doubts[e.Key].hides(e.Name)) && listed.of(e.Name) != absent {
			unused = append(unused, e.Name)
		}
	}
	var errs partitionErrors
	for _, n := range orphans {
		fate, err := j.fate(ctx, n)
		if end := errs.add(n.Key, err); end != nil {
			return end
		}
		if err == nil && fate == fateUnused {
			unused = append(unused, n)
		} else if err == nil && fate == fateRetired {
			retired = append(retired, n)
		}
	}
	w.unique = j.differ
	if w.publish(func(c *Comparison) { c.Unused = len(unused) }); len(unused) > 0 {
		m.o.Store.Report(storage.Event{Kind: storage.EventTierUnused, File: fmt.Sprintf("%v/%v", m.bucket, unused[0]), Count: len(unused)})
	}
	if err := errors.Join(j.retire(ctx, retired), j.forgetDeletions(ctx)); err != nil {
		return err
	}
	return errs.result()
}

// isOrphan reports whether a segment has no record, and will get none.
func (m *Manager) isOrphan(n tier.Name) (bool, error) {
	if _, pending := m.state.pending.Load(n); pending { // first: an upload is pending until it has its record
		return false, nil
	}
	has, err := m.o.Table.Has(n)
	return !has && err == nil, err
}

// orphans returns the orphans of the listing that no other store needs.
func (j *judge) orphans(ctx context.Context) (names []tier.Name, err error) {
	found := listing{}
	for n, s := range j.listed {
		if orphan, err := j.m.isOrphan(n); err != nil {
			return nil, err
		} else if orphan {
			found[n] = s
		}
	}
	if len(found) == 0 {
		return nil, nil
	}
	others, err := j.m.others(ctx, j.session)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(found.names(), others.Need), nil
}

func (j *judge) fate(ctx context.Context, n tier.Name) (fate, error) {
	m, name := j.m, j.topics[n.Key.Topic]
	if j.deletions[n.Key.Topic] != 0 {
		return fateRetired, nil
	}
	l, err := m.o.Store.Partition(storage.TopicPartition{Topic: name, Index: n.Key.Partition})
	if err != nil || tier.KeyOf(l) != n.Key { // the segment may be all that is left of the partition
		return fateUnused, nil
	}
	if j.doubts[n.Key].hides(n) {
		return fateUnused, nil
	}
	f := l.Frontiers()
	from := max(n.Base, f.LogStart)
	if from >= n.Next {
		return fateRetired, nil
	}
	var copies []object.Info
	for next := from; next < n.Next; next = copies[len(copies)-1].Next {
		e, found, err := m.o.Table.Entry(n.Key, next)
		switch {
		case err != nil:
			return fateUnused, err
		case found && e.Base <= next && j.listed.of(e.Name) == sizesOf(&e):
			copies = append(copies, e.Segment().Info)
		case next >= owner.Inside(l).LocalStart() && n.Next <= f.LogEnd:
			return fateWaits, nil
		default:
			return fateUnused, nil
		}
	}
	return j.compareWith(ctx, n, from, copies)
}

// compareWith returns the fate of an orphan whose offsets from an offset on are in segments of the table. These may
// have other records, if the store has lost both its table and its log.
//
// The same offsets are no proof either after a repair, which may have filled them with empty batches.
func (j *judge) compareWith(ctx context.Context, n tier.Name, from int64, copies []object.Info) (fate, error) {
	own, first := j.listed.of(n), &copies[0]
	// The index is put last, so an upload without one has failed, and its repetition needs no download.
	if own.data < 0 || own.index < 0 && first.Base == n.Base && first.Next == n.Next && first.Size == own.data {
		return fateRetired, nil
	}
	if !j.unique[n] {
		info := object.Info{Name: n.String(), Base: n.Base, Next: n.Next, Size: own.data}
		// A difference is remembered, and a request can return wrong bytes of an intact object.
		for range object.ReadTries {
			if contained, err := object.Contained(ctx, j.session.Bucket, info, from, copies); contained || err != nil {
				return fateRetired, err
			}
		}
	}
	j.differ[n] = true
	return fateUnused, nil
}

// retire records that segments are retired, unless they have got a record meanwhile. No partition has used them
// since they were put, so their delay counts from then.
func (j *judge) retire(ctx context.Context, names []tier.Name) error {
	m := j.m
	for some := range slices.Chunk(names, retireCount) {
		err := m.state.update(ctx, func(end int64) (records []tier.Record, _ error) {
			for _, n := range some {
				if orphan, err := m.isOrphan(n); err != nil {
					return nil, err
				} else if orphan {
					e := tier.Entry{Name: n, Retired: min(j.listed[n].modified, m.now()), RetiredAt: end}
					records = append(records, e.Record())
				}
			}
			return records, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// forgetDeletions removes the records of deleted topics of which nothing is left. It waits for the delay, since
// the put of a failed upload may arrive late.
func (j *judge) forgetDeletions(ctx context.Context) error {
	m, done := j.m, maps.Clone(j.deletions)
	cutoff := m.o.Clock.Cutoff(m.o.DeleteDelay)
	for _, topic := range slices.SortedFunc(maps.Keys(done), tier.CompareTopics) {
		if cutoff.IsStray(done[topic]) {
			if err := m.state.write(ctx, tier.Deletion(topic, m.now())); err != nil {
				return err
			}
		}
	}
	maps.DeleteFunc(done, func(_ storage.TopicID, at int64) bool { return !cutoff.IsOld(at) })
	for n := range j.listed {
		delete(done, n.Key.Topic)
	}
	keys, err := m.o.Table.Keys()
	for _, k := range keys {
		delete(done, k.Topic)
	}
	if err != nil || len(done) == 0 {
		return err
	}
	points := m.points.Load()
	if points == nil {
		return nil
	}
	saved, err := (*points).Topics(ctx, j.session)
	if err != nil {
		return err
	}
	var records []tier.Record
	for _, topic := range slices.SortedFunc(maps.Keys(done), tier.CompareTopics) {
		if !saved[topic] {
			records = append(records, tier.Deletion(topic, 0))
		}
	}
	return m.state.write(ctx, records...)
}
