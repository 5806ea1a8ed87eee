package oncelog

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/internal/basics/text"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/txn"
)

// The functions in this file keep a pipeline from missing or repeating input while it is stopped or behind. Its offsets
// have offsets.PipelineMark, so expiry and the cleaner wait for it. Retention and DeleteRecords do not wait, because they
// bound the disk and erase values. So the pipeline ends with an error if they overtake it.

// startCommitMax is the number of offsets in one commit of the offsets at which a group begins.
const startCommitMax = 1000

// commitStart commits the offsets at which the workers begin, because their transactions include only those that have
// moved. The group is then complete for tools, and a partition without an offset must have been added later. Such a
// partition begins at 0, so that the first read notices deleted records.
func (p *pipeline) commitStart() error {
	partitions := 0
	for _, w := range p.workers {
		partitions += len(w.reader.sources)
	}
	committed, err := p.store.groups.FetchAll(p.working, make([]OffsetCommitted, 0, partitions), p.o.Group, false)
	if err != nil {
		return fmt.Errorf("read the offsets: %w", err)
	}
	hasBegun := map[string]bool{}
	for _, c := range committed {
		if c.Metadata == offsets.PipelineMark {
			hasBegun[c.Partition.Topic] = true
		}
	}
	byPartition := func(c OffsetCommitted, tp TopicPartition) int { return c.Partition.Compare(tp) }
	start := make([]OffsetCommit, 0, partitions)
	for _, w := range p.workers {
		for _, s := range w.reader.sources {
			_, hasOffset := slices.BinarySearchFunc(committed, s.TopicPartition, byPartition)
			if hasBegun[s.Topic] && !hasOffset {
				w.reader.moveTo(s, 0)
			}
			start = append(start, p.offsetOf(s))
		}
	}
	left := len(start)
	for some := range slices.Chunk(start, startCommitMax) {
		left -= len(some)
		o := CommitOptions{NoWait: left > 0} // They all go to one log, so the last wait covers the others.
		err := p.patiently(p.working, func() error { return p.store.groups.Commit(p.working, p.o.Group, some, o) })
		if err != nil {
			return fmt.Errorf("commit the first offsets: %w", err)
		}
	}
	return nil
}

// checkFormerInputs returns an error if the group has a pipeline's offsets in a compacted topic that is no input. That
// topic would keep its deleted keys for ever. Removing the mark instead would let an input that comes back miss deletions.
//
// The start of the pipeline reads and writes the same offsets, so it waits for them or reports why it cannot.
func (p *pipeline) checkFormerInputs() error {
	_, _ = p.store.groups.markPipelines(p.caller)
	committed, _ := p.store.groups.FetchAll(p.caller, nil, p.o.Group, false)
	for _, c := range committed {
		topic := c.Partition.Topic
		isInput := topic == p.o.Topic || slices.Contains(p.o.MoreTopics, topic)
		if isInput || c.Metadata != offsets.PipelineMark {
			continue
		}
		if config, _ := p.store.TopicConfig(topic); config.Cleanup&CleanupCompact != 0 {
			return fmt.Errorf("%w: the compacted topic %q is no input any more, but would keep its deleted keys for this group for ever; "+
				"read it again, or remove the group's offsets in it with Groups.DeleteOffsets", ErrInvalidOptions, topic)
		}
	}
	return nil
}

// offsetOf returns the position of a source as the pipeline commits it.
func (p *pipeline) offsetOf(s *source) OffsetCommit {
	offset := s.offsetIn(p.store)
	offset.Metadata = offsets.PipelineMark
	return offset
}

// explainOutside returns the error of a pipeline whose position is outside of its input.
func (p *pipeline) explainOutside(e *outsideError) error {
	what := fmt.Sprintf("the offsets %d to %d of %s were deleted before the pipeline read them", e.Requested, e.LogStart-1, e.partition)
	nearest := e.LogStart
	if e.Requested > e.LogStart {
		what = fmt.Sprintf("the group's offset %d is beyond the end of %s", e.Requested, e.partition)
		nearest = e.LogEnd
	}
	place := "--server HOST:PORT"
	if p.store.catalog.Member() == nil && !p.store.isServed.Load() {
		place = text.ShellWord(p.store.Dir())
	}
	group := text.ShellWord(p.o.Group)
	if strings.HasPrefix(p.o.Group, "-") {
		group = "-- " + group
	}
	return fmt.Errorf("%s: %w; to go on at offset %d, commit that with Groups.Commit, "+
		"or move each such offset of the group to the nearest one that exists, with: oncelog group reset --by 0 %s %s",
		what, e.OffsetError, nearest, place, group)
}

// warnOfReset logs an EventOffsetReset.
func (p *pipeline) warnOfReset(e Event) {
	p.store.warnings().Warn("a pipeline continues at another offset, because its input has lost records",
		"group", p.o.Group, "topic", e.Partition.Topic, "partition", e.Partition.Index, "from", e.From, "to", e.To, "error", e.Err)
}

// firstWorkerID matches the transactional id of a pipeline's first worker, and captures its group.
var firstWorkerID = regexp.MustCompile(`(?s)^` + newWorkerIDs("pipeline", "(.*)").nth(0) + `$`)

// findPipelines notes the groups whose pipelines have run before the store was opened. Up to release 0.11.0, their offsets
// had no mark, and only the transactional ids show whose they are.
func (g *Groups) findPipelines() {
	for d := range g.store.transactions.All(txn.Filter{Pattern: firstWorkerID}) {
		g.unmarked = append(g.unmarked, firstWorkerID.FindStringSubmatch(d.TransactionalID)[1])
	}
}

// markPipelines marks the offsets of those groups. It must precede each decision that depends on the marks. It reports
// whether all are marked.
func (g *Groups) markPipelines(ctx context.Context) (isDone bool, err error) {
	g.mu.Lock()
	groups := g.unmarked
	g.mu.Unlock()
	left, err := g.offsets.MarkPipelines(ctx, groups)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unmarked = left
	return len(left) == 0, err
}

// firstUnread returns the offset from which on the cleaner must keep the tombstones of a partition. If that is not known,
// it keeps them all. It still removes old values then, and other calls report why offsets cannot be read.
func (g *Groups) firstUnread(ctx context.Context, tp TopicPartition) int64 {
	if isDone, _ := g.markPipelines(ctx); !isDone {
		return 0
	}
	first, err := g.offsets.FirstUnread(ctx, tp)
	if err != nil {
		return 0
	}
	return first
}
