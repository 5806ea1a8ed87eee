package oncelog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/consumerview"
)

// This file keeps a reader of a Topic up to date with that topic's partitions. Each fetch compares one channel to
// find out whether the store's partitions have changed, and a waiting fetch also waits for that channel.

// newSource returns a source that is not yet one of the reader's.
func (r *Reader) newSource(tp TopicPartition) *source {
	s := &source{TopicPartition: tp, view: consumerview.View{Isolation: r.options.Isolation}}
	s.view.Keep = func() *batch.Records { return r.keepUnpacked(s) }
	return s
}

// addSource makes the reader read a source.
func (r *Reader) addSource(s *source) {
	s.index = len(r.sources)
	r.sources = append(r.sources, s)
	r.byName[s.TopicPartition] = s
}

// followTopic adopts or reports the partitions that the reader's topic has gained. The caller holds the guard.
func (r *Reader) followTopic(ctx context.Context) error {
	if r.options.Topic == "" {
		return nil
	}
	view := r.view()
	layout := view.catalog.LayoutChanged() // It is read first, so that no later change is missed.
	if layout == r.layoutChanged {
		return nil
	}
	sources, err := r.presentSources(ctx, view)
	if err != nil {
		return err
	}
	r.layoutChanged = layout
	if !slices.Equal(sources, r.sources) {
		r.replaceSources(sources)
	}
	return nil
}

// presentSources returns the sources that the reader would have after followTopic, without changing it.
func (r *Reader) presentSources(ctx context.Context, view *Store) ([]*source, error) {
	if r.options.Topic == "" || view.catalog.LayoutChanged() == r.layoutChanged {
		return r.sources, nil
	}
	t, _ := view.catalog.Topic(r.options.Topic)
	if len(t.Partitions) == 0 { // The next read reports the deletion.
		return r.sources, nil
	}
	var sources, added []*source
	for _, index := range t.Partitions {
		tp := TopicPartition{Topic: t.Name, Index: index}
		s := r.find(tp)
		if s == nil {
			s = r.newSource(tp)
			s.topicID = t.ID
			added = append(added, s)
		}
		sources = append(sources, s)
	}
	if !r.options.FollowNewPartitions {
		r.reportUnread(added)
		return r.sources, nil
	}
	if err := r.locateAdded(ctx, view, added); err != nil {
		return nil, fmt.Errorf("read the new partitions of topic %q: %w", t.Name, err)
	}
	return sources, nil
}

// reportUnread emits an event for partitions that the reader does not read, unless it has reported as many before.
func (r *Reader) reportUnread(unread []*source) {
	n := len(unread)
	if r.unread.Swap(int32(n)) >= int32(n) {
		return
	}
	first, last := unread[0], unread[n-1]
	r.store.catalog.Report(Event{
		Kind: EventPartitionsUnread, Partition: first.TopicPartition, Group: r.options.Group,
		From: int64(first.Index), To: int64(last.Index), Count: n,
	})
}

// locateAdded moves new sources to the committed offsets of the reader's group, or else to their first records.
func (r *Reader) locateAdded(ctx context.Context, view *Store, added []*source) error {
	var names []TopicPartition
	for _, s := range added {
		l, err := view.readable(s.TopicPartition)
		if err != nil {
			return err
		}
		s.log = l
		s.view.Position = l.Frontiers().LogStart
		names = append(names, s.TopicPartition)
	}
	if r.options.Group == "" || len(added) == 0 {
		return nil
	}
	committed, err := r.store.groups.Fetch(ctx, nil, r.options.Group, names, true)
	for i, c := range committed {
		err = errors.Join(err, c.Err)
		if c.Offset >= 0 && !r.store.isReplaced(added[i]) { // A read-only store can be older than the view.
			added[i].view.Position = c.Offset
		}
	}
	return err
}

// replaceSources makes the reader read other sources. Those that it keeps stay at their positions.
func (r *Reader) replaceSources(sources []*source) {
	r.drop()
	r.watches.close() // They have room for the old sources only.
	old := r.sources
	r.sources, r.due, r.next = nil, nil, 0
	clear(r.byName)
	for _, s := range sources {
		r.addSource(s)
		s.watched = false
		s.due = false
		r.markDue(s)
	}
	for _, s := range old {
		if r.find(s.TopicPartition) == nil {
			s.due = true // A Scan that is still in it must not add it to r.due.
			s.view.Close()
		}
	}
}

// startLaterPartitionsAtFirst is for a new reader that follows new partitions. Its group has begun in the topic if
// it has a committed offset there. Partitions after the last such one were added since, so Start is not for them.
func (r *Reader) startLaterPartitionsAtFirst(ctx context.Context, partitions []TopicPartition) error {
	committed, err := r.store.groups.Fetch(ctx, nil, r.options.Group, partitions, true)
	if err != nil {
		return err
	}
	for i, c := range slices.Backward(committed) {
		if c.Offset >= 0 {
			for _, s := range r.sources[i+1:] {
				s.start = Earliest()
			}
			break
		}
	}
	return nil
}
