package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

func newDetachCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "detach DIR",
		Short:   "Make the directory of a stopped node a plain store",
		Long:    detachHelp,
		Example: detachExamples,
		Args:    ui.Usage(cobra.ExactArgs(1)),
	}
	var s ui.Session
	s.Bind(cmd, func(ctx context.Context, args []string) error {
		ctx, stop := ui.Interruptible(ctx)
		defer stop()
		d, err := node.Detach(ctx, args[0], oncelog.Options{})
		if err != nil {
			return err
		}
		fmt.Fprintf(s.Stderr, "oncelog: %s is a plain store. What the cluster acknowledged without this node is lost in it. "+
			"Keep the other nodes stopped, or clients will see two histories\n", args[0])
		s.Out.Begin("detached")
		s.Out.String("dir", args[0])
		s.Out.Int("term", int64(d.Term))
		s.Out.Int("last_entry", int64(d.Last))
		s.Out.Int("unconfirmed_entries", int64(d.Last-min(d.Commit, d.Last)))
		s.Out.End()
		return cmp.Or(s.Out.Flush(), lossOf(d))
	})
	return cmd
}

// lossOf returns an error if the store lacks something that the node had acknowledged.
func lossOf(d node.Detached) error {
	var errs []error
	if d.Lost != nil {
		errs = append(errs, fmt.Errorf("what came after entry %d is lost, because the node's files were damaged: %w", d.Last, d.Lost))
	}
	if len(d.Damaged) > 0 {
		errs = append(errs, fmt.Errorf("%d partitions, such as %s, were damaged and may lack records", len(d.Damaged), d.Damaged[0]))
	}
	if len(errs) == 0 {
		return nil
	}
	return &ui.ExitError{Code: ui.ExitDamaged, Err: fmt.Errorf("%w\nIf there is another node, detach and use that one; else see 'oncelog verify' and 'oncelog repair'", errors.Join(errs...))}
}
