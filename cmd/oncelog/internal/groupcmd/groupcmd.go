package groupcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/source"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/store/offsets"
	"github.com/oncelog/oncelog/log"
)

// NewCommand returns the command group.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "group",
		Short:   "Show groups and their lag; reset and delete them",
		Long:    groupHelp,
		Example: groupExamples,
		Args:    ui.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newListCommand(), newDescribeCommand(), newResetCommand(), newDeleteCommand())
	return cmd
}

// backend reads consumer groups. A method may return a partial result together with an error.
type backend interface {
	// list returns all groups, in order. Without needsLag it omits their lag if that is expensive.
	list(ctx context.Context, needsLag bool) ([]group, error)
	// describe returns a group and its offsets, with the lag of a consumer at an isolation level.
	describe(ctx context.Context, name string, isolation log.Isolation) (*group, []offset, error)
	// mayBeCompacted reports whether a topic is compacted, or its configuration cannot be read.
	mayBeCompacted(ctx context.Context, topic string) bool
}

// run is one run of list or describe.
type run struct{ source.Run }

func (r *run) backend() backend {
	if r.View != nil {
		return directories{r.View}
	}
	return broker{&r.Session}
}

func newListCommand() *cobra.Command {
	var r run
	cmd := &cobra.Command{
		Use: "list {DIR... | --server HOST:PORT}", Short: "List the consumer groups",
		Long: groupListHelp, Example: groupListExamples, Args: cobra.MinimumNArgs(1),
	}
	order := cmd.Flags().String("sort", "name", "name, or lag for the largest lag first")
	ui.CompleteChoices(cmd, "sort", "name", "lag")
	check := func() error {
		if *order != "name" && *order != "lag" {
			return fmt.Errorf("--sort %q: want name or lag", *order)
		}
		return nil
	}
	return r.Command(cmd, 0, check, func(ctx context.Context, _ []string) error {
		groups, err := r.backend().list(ctx, *order == "lag")
		if *order == "lag" {
			slices.SortStableFunc(groups, byLag)
		}
		for i := range groups {
			r.showGroup(&groups[i])
		}
		return err
	})
}

func newDescribeCommand() *cobra.Command {
	var r run
	var isolation log.Isolation
	cmd := &cobra.Command{
		Use:   "describe {DIR... | --server HOST:PORT} GROUP",
		Short: "Print what a consumer group committed, and how far it is behind",
		Long:  groupDescribeHelp, Example: groupDescribeExamples, Args: cobra.MinimumNArgs(2),
		ValidArgsFunction: r.Broker.Complete(client.Groups),
	}
	level := cmd.Flags().String("isolation", log.ReadUncommitted.String(),
		"isolation level for the lag: read_uncommitted or read_committed")
	check := func() (err error) {
		isolation, err = offline.ParseIsolation(*level)
		return err
	}
	return r.Command(cmd, 1, check, func(ctx context.Context, args []string) error {
		g, offsets, err := r.backend().describe(ctx, args[0], isolation)
		if g == nil {
			return err
		}
		r.showGroup(g)
		for i := range g.members {
			r.showMember(&g.members[i])
		}
		for i := range offsets {
			r.showOffset(&offsets[i])
		}
		for i := range g.progress {
			r.showProgress(&g.progress[i])
		}
		r.noteHeldTombstones(ctx, offsets)
		return err
	})
}

// noteHeldTombstones names the compacted topics in which a pipeline is behind, because deleted keys stay there.
func (r *run) noteHeldTombstones(ctx context.Context, all []offset) {
	noted := ""
	for _, c := range all {
		isBehind := c.Metadata == offsets.PipelineMark && c.Known && c.Offset < c.End
		if !isBehind || c.Partition.Topic == noted {
			continue
		}
		noted = c.Partition.Topic
		if r.backend().mayBeCompacted(ctx, noted) {
			r.Note("the cleaner keeps the tombstones of topic %q, with their keys, until this pipeline has read them; "+
				"if it is gone for good, delete the group through a broker, or with Groups.Delete", noted)
		}
	}
}
