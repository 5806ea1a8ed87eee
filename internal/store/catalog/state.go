package catalog

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// StateTopic returns which partitions of a state topic are present.
func (c *Catalog) StateTopic(name string) statetopic.Topic {
	t := c.stateTopic(name)
	for _, p := range c.partitionMap.of(name) {
		t.Here = append(t.Here, p.Index)
	}
	return t
}

// HasPartitions reports whether any partition of a topic is present.
func (c *Catalog) HasPartitions(name string) bool { return len(c.partitionMap.of(name)) > 0 }

// stateTopic is StateTopic without the list of partitions, which it would have to allocate.
func (c *Catalog) stateTopic(name string) statetopic.Topic {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if t, exists := c.topics[name]; exists {
		s := statetopic.Topic{Name: name, Exists: true, Node: c.node, Total: t.Partitions, Assumed: t.Assumed}
		if t.Unproven {
			s.Total = 0
		}
		return s
	}
	total := c.cluster[name]
	return statetopic.Topic{Name: name, Exists: total > 0, Node: c.node && c.cluster == nil, Total: total}
}

// StatePartitionOf returns the partition of a state topic that has the records of an id.
// Errors are those of statetopic.Topic.PartitionOf.
func (c *Catalog) StatePartitionOf(name, id string) (topic.Partition, error) {
	t := c.stateTopic(name)
	return t.PartitionOf(id)
}

// StateLog returns the log of a partition of a state topic. Errors: a *topic.StateError if it
// is absent, unreadable or damaged; log.ErrClosed.
func (c *Catalog) StateLog(tp topic.Partition) (*log.Log, error) {
	l, err := c.Partition(tp)
	return l, statetopic.LogError(tp, err)
}

// StateLogs gives access to the partitions of one state topic.
type StateLogs struct {
	catalog *Catalog
	name    string
}

// StateLogs returns the partitions of a state topic.
func (c *Catalog) StateLogs(name string) StateLogs { return StateLogs{c, name} }

// PartitionOf is StatePartitionOf.
func (s StateLogs) PartitionOf(id string) (topic.Partition, error) {
	return s.catalog.StatePartitionOf(s.name, id)
}

// Nth returns the partition that n others precede, of those that are present.
func (s StateLogs) Nth(n int) (topic.Partition, bool) { return s.catalog.Nth(s.name, n) }

// Complete is statetopic.Topic.Complete.
func (s StateLogs) Complete() error {
	t := s.catalog.StateTopic(s.name)
	return t.Complete()
}

// Partition is StateLog.
func (s StateLogs) Partition(tp topic.Partition) (*log.Log, error) { return s.catalog.StateLog(tp) }

// CheckOffset is Catalog.CheckOffset.
func (s StateLogs) CheckOffset(o *storage.OffsetCommit) error { return s.catalog.CheckOffset(o) }

// CheckOffset returns an ErrUnknownPartition if the partition of an offset does not exist, or if it
// belongs to another topic than the one that was read.
func (c *Catalog) CheckOffset(o *storage.OffsetCommit) error {
	if _, err := c.Partition(o.Partition); errors.Is(err, ErrUnknownPartition) {
		return fmt.Errorf("commit an offset: %w", err)
	}
	if o.TopicID != (storage.TopicID{}) && c.TopicName(o.TopicID) != o.Partition.Topic {
		return fmt.Errorf("commit an offset: %w: the topic of %s does not have the id %s; read the new topic from its start",
			ErrUnknownPartition, o.Partition, o.TopicID)
	}
	return nil
}

// vacant reports whether a state topic has no partition left, so that CreateTopic may create
// it again. A state topic that was created here has one partition.
func (c *Catalog) vacant(t *datadir.Topic) bool {
	here := c.partitionMap.of(t.Name)
	return c.member == nil && datadir.IsState(t.Name) && (t.Foreign && len(here) == 0 || !t.Foreign && len(here) == 1 && here[0].missing)
}

// Former reports whether an earlier opening may have put records of a state topic into wrong
// partitions, because it assumed another number of partitions.
func (c *Catalog) Former(name string) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.topics[name].Former > 0
}

// ForgetFormer resets Former. Call it when these records were moved. Errors: log.ErrReadOnly,
// log.ErrClosed, those of the file system.
func (c *Catalog) ForgetFormer(name string) error {
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	i, found := c.manifest.Find(name)
	if !found || c.manifest.Topics[i].Former == 0 {
		return nil
	}
	if err := c.changeable(); err != nil {
		return err
	}
	t := c.manifest.Topics[i]
	t.Former = 0
	if err := c.commit(c.manifest.With(t)); err != nil {
		return err
	}
	c.setTopics(c.manifest)
	return nil
}
