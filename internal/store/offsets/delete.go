package offsets

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// Delete deletes the offsets that a group committed for partitions. It also deletes those
// that are pending in ongoing transactions, which then commit nothing there. Offsets that are
// committed during the call may stay. Delete returns how many partitions had an offset, once
// the deletion is durable.
//
// Errors: *DamageError, those of log.Log.Append.
func (s *Store) Delete(ctx context.Context, group string, partitions []topic.Partition) (int, error) {
	p, err := s.flushedGroup(ctx, group)
	if err != nil || p == nil {
		return 0, err
	}
	next := 0
	return s.rewrite(ctx, p, []string{group}, func(g *groupState, r *rewrite) {
		for ; next < len(partitions) && !r.full(); next++ {
			if e := g.entry(partitions[next].Topic, partitions[next].Index); e != nil {
				r.deleteEntry(e)
			}
		}
		r.more = next < len(partitions)
	})
}

// DeleteGroup deletes a group: its offsets, including pending ones, and the records of the
// group itself. The caller makes sure that the group has no active members.
//
// Errors: ErrUnknownGroup, ErrShareState, *DamageError, those of log.Log.Append.
func (s *Store) DeleteGroup(ctx context.Context, group string) error {
	p, err := s.flushedGroup(ctx, group)
	if err != nil {
		return err
	}
	known, shared := false, false
	if p != nil {
		_, err = s.rewrite(ctx, p, []string{group}, func(g *groupState, r *rewrite) {
			known = true
			if shared = g.records.hasShareState(); shared {
				return
			}
			if r.deleteEntries(g, func(*entry) bool { return true }); !r.more {
				r.deleteGroup(g)
			}
		})
	}
	switch {
	case err != nil:
		return err
	case shared:
		return fmt.Errorf("%w: %q", ErrShareState, group)
	case !known:
		return fmt.Errorf("%w: %q", ErrUnknownGroup, group)
	}
	return nil
}

// DeleteTopic deletes the offsets of all groups for a topic that was deleted, including
// pending ones: they mean nothing in a new topic of the same name. It returns how many it
// deleted. It continues after an error of a partition. If it has found offsets that it cannot
// delete, the error wraps ErrTopicRemains.
func (s *Store) DeleteTopic(ctx context.Context, name string) (n int, err error) {
	for p := range s.present() {
		deleted, e := s.deleteTopicIn(ctx, p, name)
		n += deleted
		err = errors.Join(err, e)
	}
	return n, err
}

// deleteTopicIn is DeleteTopic for one partition.
func (s *Store) deleteTopicIn(ctx context.Context, p *partition, name string) (int, error) {
	// A commit that has found the topic before its deletion holds the turn until it has appended.
	// Later commits do not find the topic.
	if err := p.lockTurn(ctx); err != nil {
		return 0, err
	}
	p.unlockTurn()
	if err := s.flushed(ctx, p); err != nil {
		return 0, err
	}
	names, err := s.names(ctx, p, func(g *groupState) bool { return g.topic(name) != nil })
	if err != nil {
		return 0, err
	}
	deleted, err := s.rewrite(ctx, p, names, func(g *groupState, r *rewrite) {
		r.deleteEntries(g, func(e *entry) bool { return e.topic.name == name })
	})
	if err != nil {
		return deleted, fmt.Errorf("%w: %w", ErrTopicRemains, err)
	}
	return deleted, nil
}

// flushedGroup returns the partition of a group once all records appended before are below
// its high watermark, or nil if nothing was ever committed.
func (s *Store) flushedGroup(ctx context.Context, group string) (*partition, error) {
	if err := checkGroup(group); err != nil {
		return nil, err
	}
	p, l, err := s.followGroup(ctx, group)
	if errors.Is(err, topic.ErrUnknownPartition) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	p.mu.Unlock()
	return p, flush(ctx, l)
}

// flushed returns once all records appended to a partition before the call are below its
// high watermark.
func (s *Store) flushed(ctx context.Context, p *partition) error {
	l, err := s.follow(ctx, p)
	if err != nil {
		return err
	}
	p.mu.Unlock()
	return flush(ctx, l)
}

func flush(ctx context.Context, l *log.Log) error {
	if f := l.Frontiers(); f.LogEnd > f.HighWatermark {
		return l.Await(ctx, f.LogEnd, log.DurabilityDefault)
	}
	return nil
}

// names returns the names of the groups in a partition that wanted is true of, sorted.
func (s *Store) names(ctx context.Context, p *partition, wanted func(*groupState) bool) ([]string, error) {
	if _, err := s.follow(ctx, p); err != nil {
		return nil, err
	}
	defer p.mu.Unlock()
	var names []string
	for _, g := range p.table.groups {
		if wanted(g) {
			names = append(names, g.name)
		}
	}
	slices.Sort(names)
	return names, nil
}
