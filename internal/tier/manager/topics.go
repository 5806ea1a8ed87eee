package manager

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
)

// DeleteTopic deletes a topic, and records that in the table. A topic that is only absent from the catalog keeps
// its segments and its restore points, because the disk may have lost it.
func (m *Manager) DeleteTopic(ctx context.Context, name string) error {
	c := m.o.Store
	t, found := c.Topic(name)
	id := storage.TopicID(t.MemoryID())
	if !found || c.Total(storage.TierState) == 0 {
		return c.DeleteTopic(ctx, name)
	}
	m.state.deleting.Store(id, nil)
	defer m.state.deleting.Delete(id)
	// The record comes first, so that no crash leaves the segments behind. Deleting must work without it too.
	unrecorded := m.state.write(ctx, tier.Deletion(id, m.now()))
	if err := c.DeleteTopic(ctx, name); err != nil || unrecorded == nil {
		return err
	}
	err := m.state.write(ctx, tier.Deletion(id, m.now())) // a full disk has room now
	if err != nil && (t.Tiered || m.HasSegments(id)) {
		c.Report(storage.Event{Kind: storage.EventDeletionPending, File: name,
			Err: fmt.Errorf("its segments stay in the bucket until you delete the objects below segments/%v: %w", id, err)})
	} else if err != nil {
		c.Report(storage.Event{Kind: storage.EventMaintenanceFailed, File: "record the deletion of the topic " + name, Err: err})
	}
	return nil
}

// HasSegments reports whether the table has a topic, whose entry in a rebuilt manifest would not show that.
func (m *Manager) HasSegments(topic storage.TopicID) bool {
	keys, _ := m.o.Table.Keys() // a table that cannot be read takes no record either
	return slices.ContainsFunc(keys, func(k tier.Key) bool { return k.Topic == topic })
}

// topics returns the names of all topics by id. sure is false if a crash may bring another one back.
func (m *Manager) topics() (names map[storage.TopicID]string, sure bool) {
	names = map[storage.TopicID]string{}
	for _, t := range m.o.Store.Topics() {
		names[t.MemoryID()] = t.Name
	}
	return names, !m.o.Store.InDoubt()
}

// deletedTopics returns the result of topics, and the part of Table.Deletions whose topics are certain to be gone.
func (m *Manager) deletedTopics() (names map[storage.TopicID]string, deleted map[storage.TopicID]int64, err error) {
	deleted, err = m.o.Table.Deletions()
	names, sure := m.topics()
	maps.DeleteFunc(deleted, func(id storage.TopicID, _ int64) bool { return !sure || names[id] != "" })
	return names, deleted, err
}

// forgetDeleted retires the segments of the topics that were deleted, and removes the released offsets of all
// topics that are gone and have no segments.
func (m *Manager) forgetDeleted(ctx context.Context) error {
	keys, err := m.o.Table.Keys() // first: a topic exists before its records do
	if err != nil {
		return err
	}
	names, deleted, err := m.deletedTopics()
	for i := 0; i < len(keys) && err == nil; i++ {
		if k := keys[i]; names[k.Topic] == "" {
			err = m.state.forget(ctx, k, func() bool {
				x, err := m.o.Table.Extent(k)
				return deleted[k.Topic] != 0 || err == nil && x.Segments == 0 && !m.o.Store.InDoubt()
			})
		}
	}
	if err != nil {
		return err
	}
	return m.cancelDeletions(ctx)
}

// cancelDeletions removes the records of the deletions that have failed.
func (m *Manager) cancelDeletions(ctx context.Context) error {
	return m.state.update(ctx, func(int64) (records []tier.Record, err error) {
		asked, err := m.o.Table.Deletions()
		maps.DeleteFunc(asked, func(id storage.TopicID, _ int64) bool { _, running := m.state.deleting.Load(id); return running })
		if len(asked) == 0 {
			return nil, err
		}
		names, _ := m.topics()
		for _, id := range slices.SortedFunc(maps.Keys(asked), tier.CompareTopics) {
			if names[id] != "" {
				records = append(records, tier.Deletion(id, 0))
			}
		}
		return records, nil
	})
}
