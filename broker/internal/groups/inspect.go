package groups

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/membership"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/brokerstatus"
)

// describe describes a group. One that has only offsets is an empty classic group.
func (c *Coordinator) describe(ctx context.Context, name string) (membership.Description, error) {
	if m, found := c.pipelineMember(name); found {
		return describePipeline(m), nil
	}
	g, err := c.lock(ctx, name)
	if err != nil {
		return membership.Description{}, err
	}
	known, d := g.machine.Known(), g.machine.Describe(&c.config)
	c.unlock(g)
	if known {
		return d, nil
	}
	if _, err = c.store.Groups().Describe(ctx, name); errors.Is(err, oncelog.ErrUnknownGroup) {
		return d, nil
	}
	d.State = membership.Empty
	return d, err
}

// Describer returns a function that describes groups for one request. It caches the descriptions, because a
// request may name a group very often, and describing a group can take much longer than encoding the result.
func (c *Coordinator) Describer(ctx context.Context) func(name string) (membership.Description, error) {
	described := map[string]*membership.Description{}
	return func(name string) (membership.Description, error) {
		if d := described[name]; d != nil {
			return *d, nil
		}
		d, err := c.describe(ctx, name)
		if err == nil && d.State != membership.Dead {
			described[name] = &d
		}
		return d, err
	}
}

// List returns the groups of the store, and those in memory as they are now, by name.
func (c *Coordinator) List(ctx context.Context) (list []kmsg.ListGroupsResponseGroup, err error) {
	live := append(c.names(), owner.Inside(c.store).PipelineGroups()...)
	stored, err := c.store.Groups().List(ctx)
	groups := make(map[string]kmsg.ListGroupsResponseGroup, len(stored))
	for _, info := range stored {
		a := kmsg.ListGroupsResponseGroup{Group: info.Name, GroupState: string(membership.Empty), GroupType: "classic",
			ProtocolType: info.ProtocolType}
		switch info.Kind {
		case oncelog.GroupStreams: // only Kafka knows more of them
			a.GroupType = "streams"
		case oncelog.GroupShare:
			a.GroupType, a.ProtocolType = "share", "share"
		case oncelog.GroupConsumer:
			a.GroupType, a.ProtocolType = "consumer", "consumer"
		}
		if groups[info.Name] = a; info.Members != 0 {
			live = append(live, info.Name)
		}
	}
	slices.Sort(live)
	for _, name := range slices.Compact(live) {
		d, failed := c.describe(ctx, name)
		if err = cmp.Or(err, failed); failed != nil || d.State == membership.Dead {
			continue
		}
		a := kmsg.ListGroupsResponseGroup{Group: name, GroupState: string(d.State), GroupType: "classic",
			ProtocolType: d.ProtocolType}
		if d.Consumer {
			a.GroupType = "consumer"
		} else if d.Share {
			a.GroupType = "share"
		}
		groups[name] = a
	}
	return slices.SortedFunc(maps.Values(groups),
		func(a, b kmsg.ListGroupsResponseGroup) int { return strings.Compare(a.Group, b.Group) }), err
}

// Active returns the groups that have members, by name.
func (c *Coordinator) Active() (all []brokerstatus.Group) {
	pipelines := owner.Inside(c.store).PipelineGroups()
	for _, name := range pipelines {
		all = append(all, brokerstatus.Group{Name: name, State: string(membership.Stable), Members: 1})
	}
	for _, name := range c.names() {
		g := c.enter(name)
		if g.machine != nil && g.machine.Summary().Members > 0 && !slices.Contains(pipelines, name) {
			state, consumer := g.machine.State()
			all = append(all, brokerstatus.Group{Name: name, State: string(state), Consumer: consumer,
				Members: g.machine.Summary().Members, Share: g.machine.IsShare()})
		}
		c.unlock(g)
	}
	slices.SortFunc(all, func(a, b brokerstatus.Group) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Assigned returns the partitions that the members of a consumer group have.
func (c *Coordinator) Assigned(group string) []oncelog.TopicPartition {
	if m, found := c.pipelineMember(group); found {
		return m.Assigned
	}
	topics := c.topics.now().topics
	g := c.enter(group)
	defer c.unlock(g)
	if g.machine == nil {
		return nil
	}
	return namePartitions(g.machine.Assigned(topics), topics)
}

// Members returns the members of a group, by id.
func (c *Coordinator) Members(group string) (all []brokerstatus.Member) {
	if m, found := c.pipelineMember(group); found {
		return []brokerstatus.Member{m}
	}
	topics := c.topics.now().topics
	g := c.enter(group)
	defer c.unlock(g)
	if g.machine == nil {
		return nil
	}
	for _, m := range g.machine.Describe(&c.config).Members {
		own, known := g.machine.AssignedTo(m.ID, topics)
		all = append(all, brokerstatus.Member{ID: m.ID, InstanceID: m.Instance, ClientID: m.ClientID, Host: m.ClientHost,
			Assigned: namePartitions(own, topics), AssignedKnown: known})
	}
	return all
}

// namePartitions returns partitions with the names of their topics, and omits those of deleted topics.
func namePartitions(partitions []membership.Partition, topics *membership.Topics) (all []oncelog.TopicPartition) {
	for _, p := range partitions {
		if t := topics.Identified(p.Topic); t != nil {
			all = append(all, oncelog.TopicPartition{Topic: t.Name, Index: p.Index})
		}
	}
	return all
}
