package offsets

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
)

// PipelineMark is the metadata of the offsets that a pipeline commits. Such an offset never expires, because the pipeline
// would then repeat its input, and the cleaner keeps the tombstones after it.
//
// The mark is part of the offset, so it is replicated, copied and deleted with it, and needs no format of its own. A
// consumer that takes the group over removes it with its first commit.
const PipelineMark = "oncelog-pipeline"

func (e *entry) isOfPipeline() bool { return e.isCommitted() && e.committed.metadata == PipelineMark }

// FirstUnread returns the lowest offset that a pipeline has committed in a partition, or math.MaxInt64 if none reads it.
func (s *Store) FirstUnread(ctx context.Context, tp topic.Partition) (int64, error) {
	first := int64(math.MaxInt64)
	for p := range s.present() {
		if _, err := s.follow(ctx, p); err != nil {
			return 0, err
		}
		for g := range p.table.pipelines {
			first = min(first, g.firstUnread(tp))
		}
		p.mu.Unlock()
	}
	return first, nil
}

// firstUnread is FirstUnread for one group.
func (g *groupState) firstUnread(tp topic.Partition) int64 {
	t := g.topic(tp.Topic)
	e := g.entry(tp.Topic, tp.Index)
	hasOffset := e != nil && e.isCommitted()
	switch {
	case hasOffset && e.isOfPipeline():
		return e.committed.offset
	case !hasOffset && t != nil && slices.ContainsFunc(t.entries, (*entry).isOfPipeline):
		return 0 // The partition was added later. Its tombstones may delete keys that the pipeline has read in another one.
	}
	return math.MaxInt64
}

// MarkPipelines adds PipelineMark to the offsets of some groups, unless they have other metadata, or Kafka's consumers
// have joined the group. It returns the groups that need another call, because of an error or a commit in progress.
func (s *Store) MarkPipelines(ctx context.Context, groups []string) (left []string, err error) {
	for _, name := range groups {
		isDone, failure := s.markPipeline(ctx, name)
		if !isDone {
			left = append(left, name)
		}
		err = errors.Join(err, failure)
	}
	return left, err
}

func (s *Store) markPipeline(ctx context.Context, name string) (isDone bool, err error) {
	lacksMark := func(e *entry) bool {
		return e.isCommitted() && e.committed.metadata == "" && e.topic.group.records.isEmpty()
	}
	g, p, _, err := s.group(ctx, name)
	if p == nil {
		return err == nil, err
	}
	isDone = g == nil || !g.any(lacksMark)
	p.mu.Unlock()
	if isDone {
		return true, nil
	}
	isBusy := false
	_, err = s.rewrite(ctx, p, []string{name}, func(g *groupState, r *rewrite) {
		for _, t := range g.topics {
			for _, e := range t.entries {
				switch {
				case !lacksMark(e):
				case e.pending != nil || r.isUnread(e): // The older offset would replace that commit.
					isBusy = true
				default:
					r.recommitAs(e, e.committed.offset, e.committed.commitMs, PipelineMark)
				}
			}
		}
	})
	return err == nil && !isBusy, err
}

// sentMark is the metadata of the offsets that a program has sent in a transaction while KeepSent was in effect.
const sentMark = "oncelog-transaction"

// KeepSent exempts the offsets of WithSentMark from the retention. A broker calls it if the retention is only its default,
// which is meant for Kafka's clients. A program that runs a pipeline by hand would repeat its input after a pause.
func (s *Store) KeepSent() { s.keepsSent.Store(true) }

// KeepsSent reports whether KeepSent was called.
func (s *Store) KeepsSent() bool { return s.keepsSent.Load() }

// WithSentMark returns the commits with a mark for KeepSent in those that have no metadata. It does not change its argument.
func WithSentMark(commits []Commit) []Commit {
	isBare := func(c Commit) bool { return c.Metadata == "" && c.ExpireMs == 0 }
	if !slices.ContainsFunc(commits, isBare) {
		return commits
	}
	marked := slices.Clone(commits)
	for i := range marked {
		if isBare(marked[i]) {
			marked[i].Metadata = sentMark
		}
	}
	return marked
}
