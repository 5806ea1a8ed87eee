package oncelog

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/log"
)

// The functions in this file make the Start of a reader apply only once to its group. A program may commit only the
// partitions that had records. After a restart, it would skip what has arrived in the others, or take them for new ones and
// read their whole history. So the first commit that follows from a reader also stores where that reader has begun in the
// partitions without an offset. NewReader cannot store that, because its caller may only want to look at the group.

// closedStartsMax is the number of closed readers whose starts wait for a commit.
const closedStartsMax = 100

// readerStart is where the readers of a subscription have begun. Only readers that have got records count.
type readerStart struct {
	of    subscription
	topic TopicID
	// turn is held while the offsets are stored. Other commits of the group wait for it, so that none is replaced by a start.
	turn *wait.Turn

	// Guarded by Groups.mu.
	offsets map[int32]int64 // by partition; those that may not be stored yet
	readers int             // open ones
}

// noteStart passes the starts of the sources to the group, if they are new. The reader has just fetched records.
func (r *Reader) noteStart() {
	o := &r.options
	isNew := !r.isStartNoted && o.Group != "" && o.Topic != "" && o.Start != Earliest()
	if !isNew || len(r.sources) == 0 {
		return
	}
	r.isStartNoted = true
	begun := make(map[int32]int64, len(r.sources))
	for _, s := range r.sources {
		// A read reports why a partition is not available.
		if offset, err := r.view().locate(s.TopicPartition, s.start, o.Isolation); err == nil && offset >= 0 {
			begun[s.Index] = offset
		}
	}
	r.start = r.store.groups.joinStart(r.start, subscription{o.Group, o.Topic}, r.sources[0].topicID, begun)
}

// joinStart adds where a reader has begun to the start of its subscription, and returns that. joined is the result of the
// reader's last call, or nil.
func (g *Groups) joinStart(joined *readerStart, of subscription, topic TopicID, begun map[int32]int64) *readerStart {
	g.mu.Lock()
	defer g.mu.Unlock()
	start := g.starts[of]
	if start == nil || start.topic != topic {
		start = &readerStart{of: of, topic: topic, turn: wait.NewTurn()}
		g.starts[of] = start
	}
	if start != joined {
		start.readers++
	}
	maps.Copy(begun, start.offsets) // The reader that was first has decided.
	start.offsets = begun
	return start
}

// leaveStart is called for a reader that is closed. Its program may still commit what it has read.
func (g *Groups) leaveStart(start *readerStart) {
	g.mu.Lock()
	defer g.mu.Unlock()
	start.readers--
	if len(start.offsets) > 0 {
		g.closedStarts = append(g.closedStarts, start)
		if len(g.closedStarts) <= closedStartsMax {
			return
		}
		start = g.closedStarts[0]
		g.closedStarts = g.closedStarts[1:]
	}
	if g.starts[start.of] == start {
		g.forgetClosedStartLocked(start.of)
	}
}

// forgetClosedStartLocked forgets the start of a subscription, unless one of its readers is open.
func (g *Groups) forgetClosedStartLocked(of subscription) {
	if start := g.starts[of]; start != nil && start.readers == 0 {
		delete(g.starts, of)
	}
}

// storeStarts precedes a commit, and stores the starts from which that follows. With isSent, they get the mark of offsets
// that a transaction has sent. They stay if that aborts, because the reader then returns to them.
func (g *Groups) storeStarts(ctx context.Context, group string, commits []OffsetCommit, isSent bool) error {
	for _, start := range g.startsBefore(group, commits) {
		if err := g.storeStart(ctx, start, isSent); err != nil {
			return fmt.Errorf("commit where the reader of topic %q has begun: %w", start.of.topic, err)
		}
	}
	return nil
}

// startsBefore returns the starts that are not stored yet, and from which some commits follow. It leaves out a topic that
// the group also reads from elsewhere, because the commits may come from that reader.
func (g *Groups) startsBefore(group string, commits []OffsetCommit) (found []*readerStart) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.starts) == 0 {
		return nil
	}
	for i := range commits {
		c := &commits[i]
		start := g.starts[subscription{group, c.Partition.Topic}]
		if start == nil || g.readers[start.of] > start.readers {
			continue
		}
		begun, isKnown := start.offsets[c.Partition.Index]
		if isKnown && c.Offset >= begun && !slices.Contains(found, start) {
			found = append(found, start)
		}
	}
	return found
}

// storeStart commits the offsets of a start in the partitions that have none.
func (g *Groups) storeStart(ctx context.Context, start *readerStart, isSent bool) error {
	if err := start.turn.Lock(ctx); err != nil {
		return err
	}
	defer start.turn.Unlock()
	g.mu.Lock()
	begun := maps.Clone(start.offsets)
	g.mu.Unlock()
	missing, err := g.missingOffsets(ctx, start, begun)
	if err != nil {
		return err
	}
	if isSent {
		missing = offsets.WithSentMark(missing)
	}
	for some := range slices.Chunk(missing, startCommitMax) {
		if err := g.prepare(ctx, start.of.group, some); err != nil {
			return err
		}
		if _, err := g.offsets.Commit(ctx, start.of.group, some, log.AppendOptions{}); err != nil {
			return err
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for index := range begun {
		delete(start.offsets, index)
	}
	return nil
}

// missingOffsets returns those offsets of a start whose partitions have neither a committed nor a pending one. The last
// partition comes first, so that the others never look like new ones.
func (g *Groups) missingOffsets(ctx context.Context, start *readerStart, begun map[int32]int64) (missing []OffsetCommit, err error) {
	if id, _ := g.store.catalog.TopicID(start.of.topic); id != start.topic {
		return nil, nil
	}
	var partitions []TopicPartition
	for _, index := range slices.Backward(slices.Sorted(maps.Keys(begun))) {
		partitions = append(partitions, TopicPartition{Topic: start.of.topic, Index: index})
	}
	committed, err := g.Fetch(ctx, nil, start.of.group, partitions, true)
	for _, c := range committed {
		if c.Err == nil && c.Offset < 0 {
			missing = append(missing, OffsetOf(c.Partition, begun[c.Partition.Index]))
		}
	}
	return missing, err
}
