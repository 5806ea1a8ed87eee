package members

import (
	"context"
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
		return s.Out.Flush()
	})
	return cmd
}
