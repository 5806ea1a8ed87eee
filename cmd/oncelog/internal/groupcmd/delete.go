package groupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/remote"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

func newDeleteCommand() *cobra.Command {
	s := broker{&remote.Session{}}
	var topics []string
	cmd := s.Command(&cobra.Command{Use: "delete GROUP", Short: "Delete a group, or its offsets for some topics", Long: groupDeleteHelp,
		Example: groupDeleteExamples, Args: cobra.ExactArgs(1), ValidArgsFunction: s.Broker.Complete(client.Groups)}, nil,
		func(ctx context.Context, args []string) error {
			s.Broker.Announce()
			if len(topics) > 0 {
				return s.deleteOffsets(ctx, args[0], topics)
			}
			return s.deleteGroup(ctx, args[0])
		})
	cmd.Flags().StringArrayVar(&topics, "topic", nil, "delete only the offsets of this `topic`; can be repeated")
	s.Broker.CompleteFlag(cmd, "topic", client.Topics)
	return cmd
}

func (s broker) deleteGroup(ctx context.Context, name string) error {
	r, err := s.Admin.DeleteGroup(ctx, name)
	switch err = cmp.Or(err, r.Err); {
	case errors.Is(err, kerr.GroupIDNotFound):
		return fmt.Errorf("the broker has no group %q: %w", name, errNoGroup)
	case errors.Is(err, kerr.NonEmptyGroup):
		return hasMembers(name)
	case err != nil:
		return fmt.Errorf("group %q: %w", name, remote.Explained(err, r.ErrMessage))
	}
	s.Out.Begin("change")
	s.Out.String("group", name)
	s.Out.String("change", "deleted")
	s.Out.End()
	return nil
}

func hasMembers(name string) error {
	return fmt.Errorf("group %q has members: stop its consumers first; 'oncelog group describe %s' shows them", name, ui.LastArgument(name))
}

func (s broker) deleteOffsets(ctx context.Context, name string, topics []string) error {
	if g, _ := s.group(ctx, name); g != nil && g.kind == kindShare { // The next request reports a missing group.
		return s.deleteShareOffsets(ctx, name, topics)
	}
	committed, err := s.Admin.FetchOffsets(ctx, name)
	if err != nil {
		return fmt.Errorf("offsets of group %q: %w", name, err)
	}
	all, chosen := committed.Partitions(), kadm.TopicsSet{}
	for _, t := range topics {
		if chosen[t] = all[t]; len(all[t]) == 0 {
			return fmt.Errorf("group %q has no offsets for topic %q; nothing was deleted", name, t)
		}
	}
	deleted, err := s.Admin.DeleteOffsets(ctx, name, chosen)
	if err != nil {
		return fmt.Errorf("group %q: %w", name, err)
	}
	for _, t := range chosen.Sorted() {
		for _, p := range t.Partitions {
			if refused := deleted[t.Topic][p]; refused != nil {
				err = ui.AddError(err, fmt.Errorf("%s-%d: %w", t.Topic, p, refused))
				continue
			}
			s.showDeleted(topic.Partition{Topic: t.Topic, Index: p}, committed[t.Topic][p].At)
		}
	}
	return err
}

func (s broker) showDeleted(tp topic.Partition, offset int64) {
	s.Out.Begin("deleted")
	s.Out.String("topic", tp.Topic)
	s.Out.Int("partition", int64(tp.Index))
	s.Out.OptionalInt("deleted_offset", offset, offset >= 0)
	s.Out.End()
}
