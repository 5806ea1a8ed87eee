package offline

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/offsets"
	"github.com/oncelog/oncelog/internal/topic"
)

// NewGroupCommand returns the command group.
func NewGroupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "group",
		Short:   "Show consumer groups and their lag; reset and delete them",
		Long:    groupHelp,
		Example: groupExamples,
		Args:    ui.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newGroupListCommand(), newGroupDescribeCommand())
	return cmd
}

func newGroupListCommand() *cobra.Command {
	i := newInspection()
	cmd := &cobra.Command{
		Use:     "list DIR...",
		Short:   "List the consumer groups",
		Long:    groupListHelp,
		Example: groupListExamples,
		Args:    ui.Usage(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return i.run(cmd, args, func() error { return i.listGroups(cmd) })
		},
	}
	i.flags(cmd, false)
	return cmd
}

func (i *inspection) listGroups(cmd *cobra.Command) error {
	if err := i.view.open(committedOffsets); err != nil {
		return err
	}
	groups, err := i.view.store.Groups().Groups(cmd.Context())
	if err == nil {
		i.noGroups()
	}
	for n := range groups {
		i.showGroup(&groups[n])
	}
	return err
}

// committedOffsets selects the partitions of __consumer_offsets.
func committedOffsets(tp topic.Partition) bool { return tp.Topic == topic.ConsumerOffsets }

// noGroups reports why there are no groups.
func (i *inspection) noGroups() {
	if !i.view.has(topic.ConsumerOffsets) {
		fmt.Fprintf(i.stderr, "oncelog: %s has no %s: no group has committed anything here\n", i.view.name(), topic.ConsumerOffsets)
	}
}

func (i *inspection) showGroup(g *oncelog.GroupInfo) {
	o, classic := i.out, g.Kind == offsets.KindClassic
	o.Begin("group")
	o.String("group", g.Name)
	o.String("type", g.Kind.String())
	if protocol := g.ProtocolType; protocol != "" || o.JSON {
		o.String("protocol", protocol)
	} else {
		o.String("protocol", "-")
	}
	o.OptionalInt("generation", int64(g.Generation), classic && g.Generation >= 0)
	o.OptionalInt("members", int64(g.Members), g.Members >= 0)
	o.Int("partitions", int64(g.Offsets))
	o.Int("pending", int64(g.Pending))
	o.Int("transactions", int64(g.Transactions))
	o.End()
}
