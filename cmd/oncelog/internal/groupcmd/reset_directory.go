package groupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/source"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/internal/store/scan"
	"github.com/oncelog/oncelog/log"
)

// The methods in this file make directories an editor. All but write and restart use the read-only view, so that a dry
// run or a mistake writes nothing.

func (d directories) announce() { d.Note("acting on %s", d.Name()) }

func (d directories) committed(ctx context.Context, name string) (standing, error) {
	if err := d.RefuseNode(); err != nil {
		return standing{}, err
	}
	g, err := d.load(ctx, name, committedOffsets)
	if err != nil {
		return standing{}, err
	}
	if g.Group.Kind == oncelog.GroupShare {
		partitions, err := d.progress(ctx, name)
		return standing{offsets: startsOf(partitions), share: true}, err
	}
	if g.Group.Members > 0 {
		d.Note("group %q had members when its broker stopped: any that still run will overwrite its offsets", name)
	}
	isMarked := func(c oncelog.OffsetCommitted) bool { return c.Metadata == offsets.PipelineMark }
	return standing{offsets: committedIn(&g), isPipeline: slices.ContainsFunc(g.Committed, isMarked)}, nil
}

func (d directories) partitions(_ context.Context, topics []string, only []int32) (all []topic.Partition, err error) {
	if err := d.Open(func(tp topic.Partition) bool { return slices.Contains(topics, tp.Topic) }); err != nil {
		return nil, err
	}
	for _, name := range topics {
		for _, index := range append([]int32{-1}, only...) { // -1 checks the topic
			if err := d.CheckPartition(topic.Partition{Topic: name, Index: index}); err != nil {
				return nil, err
			}
		}
	}
	if i := slices.IndexFunc(only, func(index int32) bool { return index < 0 }); i >= 0 {
		return nil, fmt.Errorf("--partition %d: partitions are counted from 0", only[i])
	}
	for _, t := range d.Store.Topics() {
		for _, index := range t.Partitions {
			if slices.Contains(topics, t.Name) && (len(only) == 0 || slices.Contains(only, index)) {
				all = append(all, topic.Partition{Topic: t.Name, Index: index})
			}
		}
	}
	return all, nil
}

func (d directories) setExtents(_ context.Context, moves []move) error {
	set := setOf(moves)
	if err := d.Open(func(tp topic.Partition) bool { return set.Lookup(tp.Topic, tp.Index) }); err != nil {
		return err
	}
	for i := range moves {
		switch l, err := d.Store.Partition(moves[i].Partition); {
		case err == nil:
			moves[i].Extent = source.ExtentOf(l.Frontiers())
		case !errors.Is(err, oncelog.ErrUnknownPartition):
			return fmt.Errorf("%s: %w", moves[i].Partition, err)
		}
	}
	return nil
}

func (d directories) records(tp topic.Partition) scan.Partition {
	return func(ctx context.Context, from, to int64, visit func(*batch.Record) bool) error {
		l, err := d.Store.Partition(tp)
		if err != nil {
			return err
		}
		return scan.Log(l, log.ReadUncommitted)(ctx, from, to, visit)
	}
}

func (d directories) offsetsAt(ctx context.Context, times, ends positions) (positions, error) {
	offsets := positions{}
	for tp, ms := range times {
		l, err := d.Store.Partition(tp)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", tp, err)
		}
		indexed, err := l.OffsetForTime(ms, log.ReadUncommitted)
		if err == nil {
			offsets[tp], err = d.records(tp).AtTime(ctx, ms, indexed.Offset, ends[tp])
		}
		if err != nil {
			return nil, fmt.Errorf("search %s by time: %w", tp, err)
		}
	}
	return offsets, nil
}

// openForChange closes the view, and opens the directory for writing.
func (d directories) openForChange() (s *oncelog.Store, closeStore func() error, err error) {
	d.Close()
	if s, closeStore, err = d.OpenWritable(d.Dirs[0]); errors.Is(err, oncelog.ErrLocked) {
		err = fmt.Errorf("%s is in use: stop its broker, or use --server; nothing was changed", d.Name())
	}
	return s, closeStore, err
}

func (d directories) write(ctx context.Context, group string, commits, removals []move, done func(*move)) (err error) {
	s, closeStore, err := d.openForChange()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeStore()) }()
	for len(commits) > 0 {
		n := movesInCommit(group, commits)
		if err := commitTo(ctx, s, group, commits[:n], done); err != nil {
			return fmt.Errorf("commit the offsets of group %q: %w", group, err)
		}
		commits = commits[n:]
	}
	if len(removals) == 0 {
		return nil
	}
	partitions := make([]topic.Partition, len(removals))
	for i := range removals {
		partitions[i] = removals[i].Partition
	}
	if _, err := s.Groups().DeleteOffsets(ctx, group, partitions); err != nil {
		return fmt.Errorf("delete offsets of group %q: %w", group, err)
	}
	for i := range removals {
		done(&removals[i])
	}
	return nil
}

// commitTo commits the new offsets of some moves. If they do not fit into a batch, it commits each half by
// itself.
func commitTo(ctx context.Context, s *oncelog.Store, group string, moves []move, done func(*move)) error {
	offsets := make([]oncelog.OffsetCommit, len(moves))
	for i, m := range moves {
		offsets[i] = oncelog.OffsetCommit{Partition: m.Partition, Offset: m.to, LeaderEpoch: -1, Metadata: m.metadata}
	}
	err := s.Groups().Commit(ctx, group, offsets, oncelog.CommitOptions{})
	if half := len(moves) / 2; half > 0 && errors.Is(err, oncelog.ErrBatchTooLarge) {
		if err := commitTo(ctx, s, group, moves[:half], done); err != nil {
			return err
		}
		return commitTo(ctx, s, group, moves[half:], done)
	}
	if err != nil {
		return err
	}
	for i := range moves {
		done(&moves[i])
	}
	return nil
}
