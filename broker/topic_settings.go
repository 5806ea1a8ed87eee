package broker

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/internal/topicconfig"
)

// defaults returns the configurations of topics that do not set them.
func (r *role) defaults() *topicconfig.Defaults {
	d := topicconfig.Defaults(r.store.TopicDefaults())
	return &d
}

// settingsOf returns what was set for a topic.
func settingsOf(t *oncelog.TopicInfo) topicconfig.Settings {
	return topicconfig.Of(&topicconfig.Topic{Name: t.Name, Config: topicconfig.Config(t.Config), Stored: t.Stored, Foreign: t.Foreign})
}

// changeSettings stores what change makes of the settings of a topic. No other change comes in
// between.
func (r *role) changeSettings(ctx context.Context, name string, change func(*topicconfig.Settings) error) error {
	return r.store.ChangeTopic(ctx, name, func(c *oncelog.TopicConfig) error {
		info, err := r.store.Topic(name) // for what the configuration does not say
		if err != nil {
			return err
		}
		s := settingsOf(&info)
		if err := change(&s); err != nil {
			return err
		}
		return s.Apply((*topicconfig.Config)(c), r.defaults())
	})
}

// defaultFactor returns the replication factor of a topic whose creator does not say it.
func (t *topology) defaultFactor() int {
	if t.cluster == nil {
		return 1
	}
	return len(t.brokerIDs())
}

const minInSync = "min.insync.replicas"

// checkInSync refuses a value of min.insync.replicas that a cluster can never have.
func (t *topology) checkInSync(value string) error {
	if t.cluster == nil || t.options.AnyReplication {
		return nil
	}
	if n, err := strconv.Atoi(strings.TrimSpace(value)); err == nil && n > len(t.brokerIDs()) {
		return refusal.New(errorcode.InvalidConfig,
			fmt.Sprintf("%s=%d is not possible: there are %d nodes", minInSync, n, len(t.brokerIDs())))
	}
	return nil
}

// placement is where clients see the replicas of a topic.
type placement struct {
	topicconfig.Placement
	first   int32 // id of the first broker
	brokers int   // 0: every node of a cluster has every partition
}

func (t *topology) placement(p topicconfig.Placement) placement {
	if t.cluster != nil {
		return placement{Placement: p}
	}
	return placement{p, t.node(), t.options.VirtualBrokers}
}

func (t *topology) placementOf(info *oncelog.TopicInfo) placement {
	return t.placement(topicconfig.PlacementOf((*topicconfig.Config)(&info.Config)))
}

// replicas returns the ids of the brokers of a partition; the first one leads.
func (p placement) replicas(partition int32) []int32 {
	if int(partition) < len(p.Assigned) {
		return shifted(p.Assigned[partition], p.first-1)
	}
	list := make([]int32, min(max(p.Factor, 1), p.brokers))
	for i := range list {
		list[i] = p.first + (partition+int32(i))%int32(p.brokers)
	}
	return list
}

// with returns the placement in which the partitions from an index on have these brokers.
func (p placement) with(from int32, replicas ...[]int32) topicconfig.Placement {
	next := p.Placement
	if p.brokers == 0 {
		return next
	}
	next.Assigned = make([][]int32, max(len(p.Assigned), int(from)+len(replicas)))
	for i := range next.Assigned {
		ids := p.replicas(int32(i))
		if given := i - int(from); given >= 0 && given < len(replicas) {
			ids = replicas[given]
		}
		next.Assigned[i] = shifted(ids, 1-p.first)
	}
	return next
}

func shifted(ids []int32, by int32) []int32 {
	list := make([]int32, len(ids))
	for i, id := range ids {
		list[i] = id + by
	}
	return list
}
