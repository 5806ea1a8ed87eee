package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/offsets"
	"github.com/oncelog/oncelog/internal/topic"
)

func newGroupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "group",
		Short:   "Show consumer groups, and how far behind they are",
		Long:    groupHelp,
		Example: groupExamples,
		Args:    unknownCommand,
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
		Args:    usage(cobra.MinimumNArgs(1)),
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
	o.begin("group")
	o.string("group", g.Name)
	o.string("type", g.Kind.String())
	if protocol := g.ProtocolType; protocol != "" || o.json {
		o.string("protocol", protocol)
	} else {
		o.string("protocol", "-")
	}
	o.optionalInt("generation", int64(g.Generation), classic && g.Generation >= 0)
	o.optionalInt("members", int64(g.Members), g.Members >= 0)
	o.int("partitions", int64(g.Offsets))
	o.int("pending", int64(g.Pending))
	o.int("transactions", int64(g.Transactions))
	o.end()
}
