package offsets

import (
	"context"
	"errors"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

// Rewind moves committed offsets back to the end of partitions that lost records: new records
// take their offsets, and the groups have not read those. end returns the end of a partition,
// or -1 if it lost nothing. It is called with locks held and must not call the store. Pending
// offsets stay: abort the transactions of Overtaken first.
//
// Rewind returns once its changes are on the device, at any level: after another power loss the
// log may have grown beyond the old offsets, which would look right then. all is false if a
// partition is absent or cannot be read; no offset of it is returned either, and the next start
// calls Rewind again.
//
// Errors: that of ctx, those of log.Log.Append.
func (s *Store) Rewind(ctx context.Context, end func(topic.Partition) int64) (all bool, err error) {
	all = s.logs.Complete() == nil
	for p := range s.present() {
		if _, unread := s.follow(ctx, p); unread != nil {
			all, err = false, errors.Join(err, ctx.Err())
			continue
		}
		p.mu.Unlock()
		err = errors.Join(err, s.rewind(ctx, p, end))
	}
	return all, err
}

// Overtaken returns the producers whose ongoing transactions cannot commit their offsets after a
// Rewind with the same end: a pending offset lies beyond the end, or would lose against the record
// that moves the committed one back. It leaves out the partitions for which Rewind reports false.
func (s *Store) Overtaken(ctx context.Context, end func(topic.Partition) int64) (producers []int64) {
	for p := range s.present() {
		if s.flushed(ctx, p) != nil {
			continue
		}
		if _, err := s.follow(ctx, p); err != nil {
			continue
		}
		for id, x := range p.table.transactions {
			if slices.ContainsFunc(x.list, func(v *pending) bool {
				at := end(topic.Partition{Topic: v.entry.topic.name, Index: v.entry.partition})
				return at >= 0 && max(v.offset, v.entry.committed.offset) > at
			}) {
				producers = append(producers, id)
			}
		}
		p.mu.Unlock()
	}
	return producers
}

func (s *Store) rewind(ctx context.Context, p *partition, end func(topic.Partition) int64) error {
	if err := s.flushed(ctx, p); err != nil {
		return err
	}
	endOf := func(e *entry) int64 { return end(topic.Partition{Topic: e.topic.name, Index: e.partition}) }
	beyond := func(e *entry) bool { return e.isCommitted() && endOf(e) >= 0 && e.committed.offset > endOf(e) }
	names, err := s.names(ctx, p, func(g *groupState) bool { return g.any(beyond) })
	if err != nil || len(names) == 0 {
		return err
	}
	_, err = s.rewrite(ctx, p, names, func(g *groupState, r *rewrite) {
		r.deleteEntries(g, func(e *entry) bool {
			if beyond(e) {
				r.recommit(e, endOf(e), r.at)
			}
			return false
		})
	})
	if err != nil {
		return err
	}
	return s.sync(ctx, p)
}

// sync waits until the records of a partition are on the disk.
func (s *Store) sync(ctx context.Context, p *partition) error {
	l, err := s.follow(ctx, p)
	if err != nil {
		return err
	}
	p.mu.Unlock()
	return l.Sync(ctx)
}
