package oncelog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/log"
)

// The functions in this file keep a group that has missed nothing from being refused. The offset of a group that has read
// everything is often that of a marker. Once that is deleted, nothing shows that it was no record. So before a log start
// rises, the store reads from the offsets of the groups to their first committed record. If it finds none below the new
// start, it notes that range as a gap, and moves the offsets in it to its end. A crash before the deletion is harmless,
// because those groups would have skipped the gap anyway.
//
// The gap also stays in memory. So an open reader can pass it, a commit of that reader's position does not move the group
// back, and offsets that could not be written on a full disk are written once the deletion has made room.
//
// Kafka does not move offsets, so those of its clients stay. A client that has not joined its group commits the same
// records as the library. So an unmarked offset moves only if the program has used its group since the store was opened,
// or if no broker serves the store and no client has ever joined the group.

// gapTime limits how long a deletion waits for the groups, before and after it. A failure stops no deletion.
const gapTime = 5 * time.Second

// gap is a range of offsets without a committed record.
type gap struct {
	log      *log.Log // Another log of the partition may have other records at those offsets.
	from, to int64
}

// gaps has the last gap that a deletion has found in each partition. The zero value has none.
type gaps struct {
	isDue   atomic.Bool // Offsets may lie in a gap, and have not been moved yet.
	leaving sync.Mutex  // is held while offsets are moved, so that no deletion overtakes the move that it needs

	mu          sync.Mutex // leaf
	byPartition map[TopicPartition]gap
	own         map[string]bool // the groups with offsets that the program has used
}

// note adds a gap, and joins it with the previous one if they meet.
func (g *gaps) note(tp TopicPartition, next gap) {
	g.mu.Lock()
	defer g.mu.Unlock()
	last, found := g.byPartition[tp]
	if found && last.log == next.log && next.from <= last.to && last.from <= next.to {
		next.from = min(next.from, last.from)
		next.to = max(next.to, last.to)
	}
	if g.byPartition == nil {
		g.byPartition = map[TopicPartition]gap{}
	}
	g.byPartition[tp] = next
	g.isDue.Store(true)
}

// afterGap returns the end of the gap that has an offset, or else that offset.
func (g *Groups) afterGap(tp TopicPartition, offset int64) int64 {
	g.gaps.mu.Lock()
	last := g.gaps.byPartition[tp]
	g.gaps.mu.Unlock()
	if offset < last.from || offset >= last.to {
		return offset
	}
	if !g.isCurrent(tp, last) {
		return offset
	}
	return last.to
}

// isCurrent reports whether a partition still has the log of a gap.
func (g *Groups) isCurrent(tp TopicPartition, of gap) bool {
	l, err := g.store.readable(tp)
	return err == nil && l == of.log
}

// afterGaps returns the commits with afterGap applied. It does not change its argument.
func (g *Groups) afterGaps(commits []OffsetCommit) []OffsetCommit {
	isCopy := false
	for i := range commits {
		offset := g.afterGap(commits[i].Partition, commits[i].Offset)
		if offset == commits[i].Offset {
			continue
		}
		if !isCopy {
			commits, isCopy = slices.Clone(commits), true
		}
		commits[i].Offset = offset
	}
	return commits
}

// noteOwn notes that the program uses the offsets of a group.
func (g *Groups) noteOwn(group string) {
	if g.store.options.ReadOnly || g.store.follows {
		return
	}
	g.gaps.mu.Lock()
	defer g.gaps.mu.Unlock()
	if g.gaps.own[group] {
		return
	}
	if g.gaps.own == nil {
		g.gaps.own = map[string]bool{}
	}
	g.gaps.own[group] = true
	if len(g.gaps.byPartition) > 0 {
		g.gaps.isDue.Store(true)
	}
}

// isOwn reports whether an offset belongs to the program, and not to a Kafka client.
func (g *Groups) isOwn(at offsets.Position) bool {
	hasBroker := g.store.isServed.Load() || g.store.defaults.Load() != nil
	if at.IsMarked || (!hasBroker && !at.WasJoined) {
		return true
	}
	g.gaps.mu.Lock()
	defer g.gaps.mu.Unlock()
	return g.gaps.own[at.Group]
}

// beforeDeletion moves the groups that will miss nothing to some new log starts. It returns the function to call after
// the deletion.
func (g *Groups) beforeDeletion(ctx context.Context, starts map[TopicPartition]int64) (after func()) {
	before, cancel := context.WithTimeout(ctx, gapTime)
	defer cancel()
	g.reportGaps(ctx, g.findGaps(before, starts))
	_ = g.leaveGaps(before) // The call after the deletion tries again.
	return func() {
		after, cancel := context.WithTimeout(ctx, gapTime)
		defer cancel()
		g.reportGaps(ctx, g.leaveGaps(after))
	}
}

// reportGaps reports an error, unless the deletion itself has been stopped.
func (g *Groups) reportGaps(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil && !isAny(err, stops) {
		g.store.catalog.Report(Event{Kind: EventMaintenanceFailed, File: "moving committed offsets past deleted markers", Err: err})
	}
}

// findGaps notes the gaps that reach from the offset of a group to a new log start.
func (g *Groups) findGaps(ctx context.Context, starts map[TopicPartition]int64) error {
	behind := map[TopicPartition][]int64{}
	partitions := slices.SortedFunc(maps.Keys(starts), TopicPartition.Compare)
	err := g.offsets.EachPosition(ctx, partitions, func(at offsets.Position) {
		mayBeOwn := !at.WasJoined || g.isOwn(at) // The program may yet open a reader for the group.
		if mayBeOwn && at.Offset < starts[at.Partition] {
			behind[at.Partition] = append(behind[at.Partition], g.afterGap(at.Partition, at.Offset))
		}
	})
	for _, tp := range slices.SortedFunc(maps.Keys(behind), TopicPartition.Compare) {
		if failed := g.findGap(ctx, tp, behind[tp], starts[tp]); failed != nil && err == nil {
			err = fmt.Errorf("read %s: %w", tp, failed)
		}
	}
	return err
}

// findGap is findGaps for one partition. It begins with the highest offset, and ends at the first group that will miss a
// record, because the groups behind it will miss that record too.
func (g *Groups) findGap(ctx context.Context, tp TopicPartition, positions []int64, start int64) error {
	l, err := g.store.readable(tp)
	if err != nil {
		return err
	}
	slices.Sort(positions)
	to := start
	for _, from := range slices.Backward(slices.Compact(positions)) {
		if isGap, err := g.store.isGap(ctx, tp, from, to); !isGap {
			return err
		}
		g.gaps.note(tp, gap{log: l, from: from, to: start})
		to = min(from, start)
	}
	return nil
}

// isGap reports whether the offsets in [from, to) are known to have no committed record. Mostly the first batch decides,
// so each read takes only one batch, or as many bytes as the earlier reads together.
func (s *Store) isGap(ctx context.Context, tp TopicPartition, from, to int64) (bool, error) {
	v := consumerview.View{Isolation: ReadCommitted, Position: from}
	defer v.Close()
	for skipped := 0; v.Position < to; {
		at := v.Position
		f, err := s.readUntil(ctx, tp, at, log.ReadOptions{Isolation: ReadCommitted, BytesMax: min(max(skipped, 1), bulkBytes)})
		if errors.Is(err, ErrOffsetOutOfRange) { // An earlier deletion has overtaken the group.
			return false, nil
		}
		if err != nil {
			return false, err
		}
		skipped += f.Len()
		v.Reset(f)
		hasRecord := v.Next() && v.Record().Offset < to
		v.Close()
		f.Close()
		isUndecided := v.Position == at // An ongoing transaction begins there.
		if hasRecord || isUndecided || v.Err() != nil {
			return false, v.Err()
		}
	}
	return true, nil
}

// readUntil reads a partition, and waits for the bucket until ctx ends.
func (s *Store) readUntil(ctx context.Context, tp TopicPartition, offset int64, o log.ReadOptions) (*Fetched, error) {
	for ctx.Err() == nil {
		f, download, err := s.tryRead(tp, offset, o, nil)
		if download == nil {
			return f, err
		}
		f.Close()
		select {
		case <-download:
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}

// leaveGaps moves the program's offsets that lie in a gap to its end, if there may be any.
func (g *Groups) leaveGaps(ctx context.Context) error {
	if err := wait.Lock(ctx, &g.gaps.leaving); err != nil {
		return err
	}
	defer g.gaps.leaving.Unlock()
	if !g.gaps.isDue.Swap(false) {
		return nil
	}
	g.gaps.mu.Lock()
	partitions := slices.SortedFunc(maps.Keys(g.gaps.byPartition), TopicPartition.Compare)
	g.gaps.mu.Unlock()
	isDone, err := g.offsets.Advance(ctx, partitions, func(at offsets.Position) int64 {
		if end := g.afterGap(at.Partition, at.Offset); end > at.Offset && g.isOwn(at) {
			return end
		}
		return at.Offset
	})
	if !isDone {
		g.gaps.isDue.Store(true)
	}
	return err
}

// tendGaps moves the offsets that a deletion has had to leave, and forgets the logs and groups that are gone.
func (g *Groups) tendGaps(ctx context.Context) error {
	g.gaps.mu.Lock()
	outdated := maps.Clone(g.gaps.byPartition)
	gone := slices.Collect(maps.Keys(g.gaps.own))
	g.gaps.mu.Unlock()
	maps.DeleteFunc(outdated, g.isCurrent)
	gone = slices.DeleteFunc(gone, func(group string) bool {
		_, err := g.offsets.Describe(ctx, group)
		return !errors.Is(err, ErrUnknownGroup)
	})
	g.gaps.mu.Lock()
	maps.DeleteFunc(g.gaps.byPartition, func(tp TopicPartition, last gap) bool { return outdated[tp] == last })
	for _, group := range gone {
		delete(g.gaps.own, group)
	}
	g.gaps.mu.Unlock()
	return g.leaveGaps(ctx)
}
