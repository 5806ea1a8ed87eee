package steer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/grouplag"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/log"
)

// NewGroupCommand returns the command group, for directories and for brokers.
func NewGroupCommand() *cobra.Command {
	cmd, s := offline.NewGroupCommand(), &session{}
	s.orServer(child(cmd, "list"), 0, groupListHelp, s.listGroups)
	describe := child(cmd, "describe")
	s.orServer(describe, 1, groupDescribeHelp, func(ctx context.Context, args []string) error {
		isolation, err := offline.ParseIsolation(describe.Flag("isolation").Value.String())
		if err != nil {
			return ui.UsageError(describe, err)
		}
		return s.describeGroup(ctx, args[0], isolation)
	})
	describe.ValidArgsFunction = s.broker.Complete(client.Groups)
	cmd.AddCommand(newGroupResetCommand(), newGroupDeleteCommand())
	return cmd
}

// group is what a broker knows of a consumer group of either protocol.
type group struct {
	kadm.ListedGroup
	members []member
}

type member struct {
	id, instance, clientID, host string
	assigned                     kadm.TopicsSet
}

// withMembers returns the groups with their members. A group that is deleted meanwhile has none.
func (s *session) withMembers(ctx context.Context, listed []kadm.ListedGroup) ([]group, error) {
	var classic, consumer []string
	for _, g := range listed {
		switch strings.ToLower(g.GroupType) {
		case "consumer":
			consumer = append(consumer, g.Group)
		case "classic", "":
			classic = append(classic, g.Group)
		}
	}
	members := map[string][]member{}
	err := errors.Join(s.classicMembers(ctx, classic, members), s.consumerMembers(ctx, consumer, members))
	groups := make([]group, len(listed))
	for i, g := range listed {
		groups[i] = group{g, members[g.Group]}
	}
	return groups, err
}

// classicMembers adds the members of groups that use JoinGroup. A group without any gets an empty list.
func (s *session) classicMembers(ctx context.Context, names []string, to map[string][]member) error {
	if len(names) == 0 {
		return nil
	}
	described, err := s.admin.DescribeGroups(ctx, names...)
	for name, g := range described {
		if g.Err != nil && !errors.Is(g.Err, kerr.GroupIDNotFound) {
			err = ui.AddError(err, fmt.Errorf("group %q: %w", name, g.Err))
			continue
		}
		to[name] = []member{}
		for _, m := range g.Members {
			one := member{id: m.MemberID, instance: orEmpty(m.InstanceID), clientID: m.ClientID, host: m.ClientHost}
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
func (s *session) consumerMembers(ctx context.Context, names []string, to map[string][]member) error {
	if len(names) == 0 {
		return nil
	}
	described, err := s.admin.DescribeConsumerGroups(ctx, names...)
	for name, g := range described {
		if g.Err != nil && !errors.Is(g.Err, kerr.GroupIDNotFound) {
			err = ui.AddError(err, fmt.Errorf("group %q: %w", name, g.Err))
			continue
		}
		to[name] = []member{}
		for i := range g.Members {
			m := &g.Members[i]
			to[name] = append(to[name], member{m.MemberID, orEmpty(m.InstanceID), m.ClientID, m.ClientHost, m.Assignment})
		}
	}
	return err
}

func orEmpty(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

// errNoGroup is about a group that the broker does not list.
var errNoGroup = errors.New("'oncelog group list' shows all that it has")

// group returns one group, or errNoGroup.
func (s *session) group(ctx context.Context, name string) (*group, error) {
	listed, err := s.admin.ListGroups(ctx)
	g, found := listed[name]
	if !found {
		return nil, cmp.Or(err, fmt.Errorf("the broker shows no group %q: %w", name, errNoGroup))
	}
	groups, err := s.withMembers(ctx, []kadm.ListedGroup{g})
	return &groups[0], err
}

func (s *session) listGroups(ctx context.Context, _ []string) error {
	listed, listErr := s.admin.ListGroups(ctx)
	if listErr == nil && len(listed) == 0 {
		s.note("the broker shows no groups")
	}
	groups, err := s.withMembers(ctx, listed.Sorted())
	for i := range groups {
		s.showGroup(&groups[i])
	}
	return errors.Join(listErr, err)
}

func (s *session) showGroup(g *group) {
	s.Out.Begin("group")
	s.Out.String("group", g.Group)
	s.text("type", strings.ToLower(g.GroupType))
	s.text("protocol", g.ProtocolType)
	s.text("state", g.State)
	s.Out.OptionalInt("members", int64(len(g.members)), g.members != nil)
	s.Out.End()
}

func (s *session) describeGroup(ctx context.Context, name string, isolation log.Isolation) error {
	g, err := s.group(ctx, name)
	if err != nil {
		return err
	}
	committed, err := s.admin.FetchOffsets(ctx, name)
	if err = cmp.Or(err, committed.Error()); err != nil {
		return fmt.Errorf("offsets of group %q: %w", name, err)
	}
	partitions := committed.Partitions()
	s.showGroup(g)
	for _, m := range g.members {
		s.showMember(&m)
		partitions.Merge(m.assigned)
	}
	e, err := s.extents(ctx, partitions.Topics())
	for _, t := range partitions.Sorted() {
		for _, p := range t.Partitions {
			c, found := committed.Lookup(t.Topic, p)
			if !found {
				c.Offset = kadm.Offset{Topic: t.Topic, Partition: p, At: grouplag.NoOffset, LeaderEpoch: -1}
			}
			reader := slices.IndexFunc(g.members, func(m member) bool { return m.assigned.Lookup(t.Topic, p) })
			client := ""
			if reader >= 0 {
				client = g.members[reader].clientID
			}
			s.showOffset(&c.Offset, e.of(t.Topic, p), isolation, client)
		}
	}
	return err
}

func (s *session) showMember(m *member) {
	partitions := 0
	m.assigned.Each(func(string, int32) { partitions++ })
	s.Out.Begin("member")
	s.Out.String("member", m.id)
	s.text("instance", m.instance)
	s.text("client", m.clientID)
	s.text("host", m.host)
	s.Out.Int("partitions", int64(partitions))
	s.Out.End()
}

func (s *session) showOffset(c *kadm.Offset, e extent, isolation log.Isolation, client string) {
	offsets, known := grouplag.Of(c.At, e.start, e.end)
	if held := min(offsets, e.end-e.stable); isolation == log.ReadCommitted && e.known && held > 0 {
		offsets -= held
		s.note("%s-%d: %d more offsets wait behind an ongoing transaction; see 'oncelog txn list'", c.Topic, c.Partition, held)
	}
	s.Out.Begin("offset")
	s.Out.String("topic", c.Topic)
	s.Out.Int("partition", int64(c.Partition))
	s.Out.OptionalInt("offset", c.At, c.At >= 0)
	s.Out.OptionalInt("last_stable", e.stable, e.known)
	s.Out.OptionalInt("log_end", e.end, e.known)
	s.Out.OptionalInt("lag", offsets, known && e.known)
	s.Out.OptionalInt("leader_epoch", int64(c.LeaderEpoch), c.LeaderEpoch >= 0)
	s.text("client", client)
	s.Out.String("metadata", c.Metadata)
	s.Out.End()
}

func newGroupDeleteCommand() *cobra.Command {
	s := &session{}
	var topics []string
	cmd := s.command(&cobra.Command{Use: "delete GROUP", Short: "Delete a group, or its offsets for some topics", Long: groupDeleteHelp,
		Example: groupDeleteExamples, Args: cobra.ExactArgs(1), ValidArgsFunction: s.broker.Complete(client.Groups)}, nil,
		func(ctx context.Context, args []string) error {
			if len(topics) > 0 {
				return s.deleteOffsets(ctx, args[0], topics)
			}
			return s.deleteGroup(ctx, args[0])
		})
	cmd.Flags().StringArrayVar(&topics, "topic", nil, "delete only the offsets of this `topic`; can be repeated")
	s.broker.CompleteFlag(cmd, "topic", client.Topics)
	return cmd
}

func (s *session) deleteGroup(ctx context.Context, name string) error {
	r, err := s.admin.DeleteGroup(ctx, name)
	switch err = cmp.Or(err, r.Err); {
	case errors.Is(err, kerr.GroupIDNotFound):
		return fmt.Errorf("the broker has no group %q: %w", name, errNoGroup)
	case errors.Is(err, kerr.NonEmptyGroup):
		return fmt.Errorf("group %q has members: stop its consumers first; 'oncelog group describe' shows them", name)
	case err != nil:
		return fmt.Errorf("group %q: %w", name, explained(err, r.ErrMessage))
	}
	s.Out.Begin("change")
	s.Out.String("group", name)
	s.Out.String("change", "deleted")
	s.Out.End()
	return nil
}

func (s *session) deleteOffsets(ctx context.Context, name string, topics []string) error {
	committed, err := s.admin.FetchOffsets(ctx, name)
	if err != nil {
		return fmt.Errorf("offsets of group %q: %w", name, err)
	}
	all, chosen := committed.Partitions(), kadm.TopicsSet{}
	for _, t := range topics {
		if chosen[t] = all[t]; len(all[t]) == 0 {
			return fmt.Errorf("group %q has no offsets for topic %q; nothing was deleted", name, t)
		}
	}
	deleted, err := s.admin.DeleteOffsets(ctx, name, chosen)
	if err != nil {
		return fmt.Errorf("group %q: %w", name, err)
	}
	for _, t := range chosen.Sorted() {
		for _, p := range t.Partitions {
			if refused := deleted[t.Topic][p]; refused != nil {
				err = ui.AddError(err, fmt.Errorf("%s-%d: %w", t.Topic, p, refused))
				continue
			}
			s.Out.Begin("deleted")
			s.Out.String("topic", t.Topic)
			s.Out.Int("partition", int64(p))
			s.Out.Int("deleted_offset", committed[t.Topic][p].At)
			s.Out.End()
		}
	}
	return err
}
