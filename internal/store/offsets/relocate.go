package offsets

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// Relocate moves committed offsets into the partition that their group belongs to. They are in
// another one if the number of partitions was not known when they were committed. Of two
// offsets for a partition, the one committed last stays.
//
// Relocate is for a start, and returns once its changes are durable. all is false if a
// partition is absent or cannot be read, or a transaction is ongoing; the next start calls
// Relocate again.
//
// Errors: that of ctx, those of log.Log.Append.
func (s *Store) Relocate(ctx context.Context) (all bool, err error) {
	all = true
	for p := range s.present() {
		names, unread := s.names(ctx, p, func(g *groupState) bool { return len(g.topics) > 0 && !s.belongs(g.name, p) })
		if unread != nil {
			all, err = false, errors.Join(err, ctx.Err())
			continue
		}
		for _, name := range names {
			moved, e := s.relocate(ctx, p, name)
			all, err = all && moved, errors.Join(err, e)
		}
	}
	return all, err
}

// belongs reports whether a group belongs to a partition. It returns true if the partition of
// the group is not known.
func (s *Store) belongs(group string, p *partition) bool {
	tp, _ := s.logs.PartitionOf(group)
	return tp == p.Partition || tp.Topic == ""
}

// relocate moves the offsets of a group out of a partition. It returns false if that is not
// possible yet.
func (s *Store) relocate(ctx context.Context, from *partition, group string) (bool, error) {
	offsets, ready, err := s.misplaced(ctx, from, group)
	if err != nil || !ready {
		return false, err
	}
	var partitions []topic.Partition
	for i := range offsets {
		partitions = append(partitions, offsets[i].Partition)
	}
	there, err := s.Fetch(ctx, nil, group, partitions, FetchOptions{})
	if err != nil { // the partition of the group is absent or damaged
		return false, nil
	}
	var commits []Commit
	for i, o := range offsets {
		if o.CommitMs > there[i].CommitMs {
			commits = append(commits, Commit{Partition: o.Partition, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: o.Metadata})
		}
	}
	if _, err := s.Commit(ctx, group, commits, log.AppendOptions{}); err != nil {
		return false, err
	}
	_, err = s.rewrite(ctx, from, []string{group}, func(g *groupState, r *rewrite) {
		r.deleteEntries(g, func(*entry) bool { return true })
	})
	return err == nil, err
}

// misplaced returns the offsets that a group committed in a partition. ready is false while a
// transaction is ongoing there.
func (s *Store) misplaced(ctx context.Context, p *partition, group string) (offsets []Committed, ready bool, err error) {
	if _, err := s.follow(ctx, p); err != nil {
		return nil, false, err
	}
	defer p.mu.Unlock()
	g := p.table.groups[group]
	if g == nil || g.transactions > 0 {
		return nil, g == nil, nil
	}
	for _, t := range g.topics {
		for _, e := range t.entries {
			if e.isCommitted() {
				offsets = append(offsets, committed(topic.Partition{Topic: t.name, Index: e.partition}, &e.committed))
			}
		}
	}
	return offsets, true, nil
}
