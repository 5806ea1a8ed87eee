package groupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/store/grouplag"
	"github.com/oncelog/oncelog/log"
)

// broker is the backend for a running broker.
type broker struct{ *remote.Session }

// withMembers returns the groups with their members. A group that is deleted meanwhile has none.
func (s broker) withMembers(ctx context.Context, listed []kadm.ListedGroup) ([]group, error) {
	var classic, consumer, shares []string
	for _, g := range listed {
		switch strings.ToLower(g.GroupType) {
		case "consumer":
			consumer = append(consumer, g.Group)
		case kindShare:
			shares = append(shares, g.Group)
		case "classic", "":
			classic = append(classic, g.Group)
		}
	}
	members := map[string][]member{}
	err := errors.Join(s.classicMembers(ctx, classic, members), s.consumerMembers(ctx, consumer, members),
		s.shareMembers(ctx, shares, members))
	groups := make([]group, len(listed))
	for i, g := range listed {
		groups[i] = group{
			name: g.Group, kind: strings.ToLower(g.GroupType), protocol: g.ProtocolType, state: g.State,
			memberCount: -1,
		}
		if list, known := members[g.Group]; known {
			groups[i].members, groups[i].memberCount = list, len(list)
		}
	}
	return groups, err
}

// classicMembers adds the members of groups that use JoinGroup. A group without any gets an empty list.
func (s broker) classicMembers(ctx context.Context, names []string, to map[string][]member) error {
	if len(names) == 0 {
		return nil
	}
	described, err := s.Admin.DescribeGroups(ctx, names...)
	for name, g := range described {
		if g.Err != nil && !errors.Is(g.Err, kerr.GroupIDNotFound) {
			err = ui.AddError(err, fmt.Errorf("group %q: %w", name, g.Err))
			continue
		}
		to[name] = []member{}
		for _, m := range g.Members {
			one := member{id: m.MemberID, instance: remote.OrEmpty(m.InstanceID), clientID: m.ClientID, host: m.ClientHost}
			if assignment, ok := m.Assigned.AsConsumer(); ok {
				for _, t := range assignment.Topics {
					one.assigned.Add(t.Topic, t.Partitions...)
				}
			}
			to[name] = append(to[name], one)
		}
	}
	return err
}

// consumerMembers is classicMembers for the protocol of KIP-848.
func (s broker) consumerMembers(ctx context.Context, names []string, to map[string][]member) error {
	if len(names) == 0 {
		return nil
	}
	described, err := s.Admin.DescribeConsumerGroups(ctx, names...)
	for name, g := range described {
		if g.Err != nil && !errors.Is(g.Err, kerr.GroupIDNotFound) {
			err = ui.AddError(err, fmt.Errorf("group %q: %w", name, g.Err))
			continue
		}
		to[name] = []member{}
		for i := range g.Members {
			m := &g.Members[i]
			one := member{m.MemberID, remote.OrEmpty(m.InstanceID), m.ClientID, m.ClientHost, m.Assignment}
			to[name] = append(to[name], one)
		}
	}
	return err
}

// errNoGroup is about a group that does not exist.
var errNoGroup = errors.New("'oncelog group list' shows all groups")

// group returns one group, or errNoGroup.
func (s broker) group(ctx context.Context, name string) (*group, error) {
	listed, err := client.ListGroups(ctx, s.Admin)
	g, found := listed[name]
	if !found {
		return nil, cmp.Or(err, fmt.Errorf("the broker shows no group %q: %w", name, errNoGroup))
	}
	groups, err := s.withMembers(ctx, []kadm.ListedGroup{g})
	return &groups[0], err
}

func (s broker) list(ctx context.Context, _ bool) ([]group, error) {
	listed, listErr := client.ListGroups(ctx, s.Admin)
	if listErr == nil && len(listed) == 0 {
		s.Note("the broker shows no groups")
	}
	groups, err := s.withMembers(ctx, listed.Sorted())
	s.addLag(ctx, groups)
	return groups, errors.Join(listErr, err)
}

func (s broker) describe(ctx context.Context, name string, isolation log.Isolation) (*group, []offset, error) {
	g, err := s.group(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	if g.kind == kindShare {
		return g, nil, s.describeShare(ctx, g)
	}
	committed, err := s.Admin.FetchOffsets(ctx, name)
	if err = cmp.Or(err, committed.Error()); err != nil {
		return nil, nil, fmt.Errorf("offsets of group %q: %w", name, err)
	}
	partitions := committed.Partitions()
	for _, m := range g.members {
		partitions.Merge(m.assigned)
	}
	var all []offset
	e, err := s.Extents(ctx, partitions.Topics())
	for _, t := range partitions.Sorted() {
		for _, p := range t.Partitions {
			c := offset{OffsetCommitted: noCommit(topic.Partition{Topic: t.Topic, Index: p}), Extent: e.Of(t.Topic, p)}
			if o, found := committed.Lookup(t.Topic, p); found {
				c.Offset, c.LeaderEpoch, c.Metadata = o.At, o.LeaderEpoch, o.Metadata
			}
			if i := slices.IndexFunc(g.members, func(m member) bool { return m.assigned.Lookup(t.Topic, p) }); i >= 0 {
				c.client = g.members[i].clientID
			}
			lag, known := grouplag.Of(c.Offset, c.Start, c.End)
			c.lag, c.lagKnown = lag, known && c.Known
			if missed := grouplag.Missed(c.Offset, c.Start); c.Known && missed > 0 {
				s.Note("%s: offsets %d to %d were deleted before the group read them, and do not count as lag",
					c.Partition, c.Offset, c.Start-1)
			}
			if held := grouplag.Held(lag, c.Stable, c.End); isolation == log.ReadCommitted && c.Known && held > 0 {
				c.lag -= held
				s.Note("%s: %d more offsets wait behind an ongoing transaction; see 'oncelog txn list'",
					c.Partition, held)
			}
			all = append(all, c)
		}
	}
	return g, all, err
}

func (s broker) mayBeCompacted(ctx context.Context, name string) bool {
	described, _ := s.Admin.DescribeTopicConfigs(ctx, name) // The user may lack that right.
	for _, t := range described {
		for _, c := range t.Configs {
			if c.Key == "cleanup.policy" {
				return strings.Contains(c.MaybeValue(), "compact")
			}
		}
	}
	return true
}
