package groupcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouplag"
	"github.com/oncelog/oncelog/internal/store/scan"
)

// plan returns the move of each partition that the flags select, in order.
func (r *reset) plan(ctx context.Context, name string, committed positions) (moves []move, err error) {
	targets := r.file.offsets
	if r.kind == toGroup {
		other, err := r.editor.committed(ctx, r.other)
		if err != nil {
			return nil, fmt.Errorf("--to-group: %w", err)
		}
		targets = other.offsets
	}
	partitions, err := r.choose(ctx, name, committed, targets)
	if err != nil {
		return nil, err
	}
	for _, tp := range partitions {
		moves = append(moves, move{Partition: tp, from: offsetOf(committed, tp)})
	}
	if err := r.editor.setExtents(ctx, moves); err != nil {
		return nil, err
	}
	for _, m := range moves {
		switch {
		case !m.Known:
			return nil, fmt.Errorf("there is no partition %s: choose the others with --topic", m.Partition)
		case m.from < 0 && (r.kind == byOffsets || r.kind == byTime):
			return nil, fmt.Errorf("--by: the group has no offset for %s", m.Partition)
		}
	}
	if r.kind == toTime || r.kind == byTime {
		if targets, err = r.searchTimes(ctx, moves); err != nil {
			return nil, err
		}
	}
	for i := range moves {
		r.aim(&moves[i], targets)
	}
	return moves, nil
}

// choose returns the partitions that the flags select, in order. With a file or another group, it returns
// only partitions of targets.
func (r *reset) choose(ctx context.Context, name string, committed, targets positions) ([]topic.Partition, error) {
	listed, owner := committed, fmt.Sprintf("group %q", name)
	switch r.kind {
	case toGroup:
		listed, owner = targets, fmt.Sprintf("group %q", r.other)
	case toFile:
		listed, owner = targets, fmt.Sprintf("the file %q", r.other)
	}
	copies := r.kind == toGroup || r.kind == toFile
	switch {
	case len(listed) == 0 && copies:
		return nil, fmt.Errorf("%s has no offsets", owner)
	case len(listed) == 0 && len(r.topics) == 0:
		return nil, fmt.Errorf("%s has no offsets: name a topic with --topic", owner)
	case len(r.topics) == 0:
		return slices.SortedFunc(maps.Keys(listed), topic.Partition.Compare), nil
	}
	chosen, err := r.editor.partitions(ctx, r.topics, r.only)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(chosen, topic.Partition.Compare)
	if chosen = slices.Compact(chosen); !copies {
		return chosen, nil
	}
	var kept []topic.Partition
	for _, tp := range chosen {
		if _, found := listed[tp]; found {
			kept = append(kept, tp)
		} else if len(r.only) > 0 {
			return nil, fmt.Errorf("%s has no offset for %s", owner, tp)
		}
	}
	for _, t := range r.topics {
		if !slices.ContainsFunc(kept, func(tp topic.Partition) bool { return tp.Topic == t }) {
			return nil, fmt.Errorf("%s has no offsets for topic %q", owner, t)
		}
	}
	return kept, nil
}

// searchTimes returns the new offset of each partition for a target that is a time or a duration.
func (r *reset) searchTimes(ctx context.Context, moves []move) (positions, error) {
	times, ends := positions{}, positions{}
	for _, m := range moves {
		ends[m.Partition] = m.End
		if r.kind == toTime {
			times[m.Partition] = r.amount
			continue
		}
		switch anchor, err := r.anchor(ctx, &m); {
		case err != nil:
			return nil, fmt.Errorf("read %s: %w", m.Partition, err)
		case anchor.Exists && anchor.Timestamp == batch.None:
			return nil, fmt.Errorf("--by: the record at offset %d of %s has no timestamp", anchor.Offset, m.Partition)
		case anchor.Exists:
			times[m.Partition] = anchor.Timestamp + r.amount
		}
	}
	found, err := r.editor.offsetsAt(ctx, times, ends)
	if err != nil {
		return nil, err
	}
	for _, m := range moves {
		at, searched := found[m.Partition]
		// Timestamps can be out of order, but --by never moves against its direction.
		if r.kind == byTime && (!searched || (r.amount < 0) != (at < m.from)) {
			at = m.from
		}
		found[m.Partition] = at
	}
	return found, nil
}

// anchor returns the record from whose time --by counts: the last one before the group's offset for a move
// back, and the next one for a move forward.
func (r *reset) anchor(ctx context.Context, m *move) (scan.Found, error) {
	records, at := r.editor.records(m.Partition), min(max(m.from, m.Start), m.End)
	switch {
	case r.amount < 0:
		return records.Last(ctx, m.Start, at, 1, scan.Any)
	case r.amount > 0:
		return records.First(ctx, at, m.End, scan.Any)
	}
	return scan.Found{}, nil
}

// aim sets the new offset. One outside of the partition becomes its nearest end, as with Kafka's tool.
func (r *reset) aim(m *move, targets positions) {
	switch r.kind {
	case toEarliest:
		m.to = m.Start
	case toLatest:
		m.to = m.End
	case toOffset:
		m.to = r.amount
	case byOffsets:
		m.to = m.from + min(r.amount, m.End+1) // which cannot overflow
	default:
		if m.to = offsetOf(targets, m.Partition); m.to == grouplag.NoOffset {
			return
		}
	}
	if inside := min(max(m.to, m.Start), m.End); inside != m.to {
		r.Note("%s starts at %d and ends at %d: its offset becomes %d", m.Partition, m.Start, m.End, inside)
		m.to = inside
	}
}
