package broker

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
)

// GroupStatus describes a consumer group that has members. The store has its offsets.
type GroupStatus struct {
	Name     string
	State    string // by Kafka's names, such as "Stable"
	Consumer bool   // it uses the protocol of KIP-848, not the classic one
	Members  int
}

// Groups returns the groups that have members, by name. In a cluster only the leader has any.
func (b *Broker) Groups() (all []GroupStatus) {
	c := b.role().groups
	for _, name := range c.names() {
		g := c.enter(name)
		if g.machine != nil && g.machine.Summary().Members > 0 {
			state, consumer := g.machine.State()
			all = append(all, GroupStatus{name, string(state), consumer, g.machine.Summary().Members})
		}
		c.unlock(g)
	}
	slices.SortFunc(all, func(a, b GroupStatus) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Assigned returns the partitions that the members of a consumer group have. In a cluster only the
// leader knows any.
func (b *Broker) Assigned(group string) (all []oncelog.TopicPartition) {
	c := b.role().groups
	topics := c.topics.now().topics
	g := c.enter(group)
	defer c.unlock(g)
	if g.machine == nil {
		return nil
	}
	for _, p := range g.machine.Assigned(topics) {
		if t := topics.Identified(p.Topic); t != nil {
			all = append(all, oncelog.TopicPartition{Topic: t.Name, Index: p.Index})
		}
	}
	return all
}
