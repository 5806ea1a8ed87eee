package catalog

import (
	"slices"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// proveStates determines how many partitions the state topics that Kafka created have, and
// corrects numbers that an earlier startup stored.
func (s *startup) proveStates() error {
	c := s.c
	if s.manifest.IsMember() {
		return nil
	}
	hasForeign := slices.ContainsFunc(s.manifest.Topics, func(t datadir.Topic) bool { return t.Foreign })
	c.node = c.node || (hasForeign && !c.found.Own)
	for _, name := range [...]string{topic.ConsumerOffsets, topic.TransactionState, topic.ShareGroupState} {
		i, found := s.manifest.Find(name)
		if !found || !s.manifest.Topics[i].Foreign {
			continue
		}
		t := s.manifest.Topics[i]
		if t.Partitions, t.Assumed = s.countPartitions(t); t.Partitions == 0 {
			t.Partitions, t.Unproven = max(s.manifest.Topics[i].Partitions, 1), true
		}
		if stored := s.stored(t); name == topic.ConsumerOffsets && !t.Unproven && stored > 0 && stored != t.Partitions {
			t.Former = stored
		}
		if t != s.manifest.Topics[i] {
			s.manifest, s.changed = s.manifest.With(t), true
		}
	}
	c.setTopics(s.manifest)
	return nil
}

// countPartitions returns how many partitions a state topic has, or 0 if that is not known.
// assumed is set if others may be in another directory.
func (s *startup) countPartitions(t datadir.Topic) (total int32, assumed bool) {
	c := s.c
	if c.found.Own { // the store has created the topic, and has lost its manifest since
		return 1, false
	}
	if total := c.cluster[t.Name]; total > 0 {
		return total, false
	}
	found := c.StateTopic(t.Name)
	found.Total = s.stored(t)
	total, proven := statetopic.Count(found, c.checkpoints.StatePartitions(), func(tp topic.Partition) *log.Log { return c.partitionMap.find(tp).log })
	return total, !proven
}

// stored returns the number of partitions that an earlier startup stored, or 0.
func (s *startup) stored(t datadir.Topic) int32 {
	c := s.c
	if i, found := c.manifest.Find(t.Name); found && c.manifest.Topics[i].ID == t.ID {
		return c.manifest.Topics[i].Partitions
	}
	return 0
}
