package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/store/datadir"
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
		fmt.Fprintf(s.Stderr, "oncelog: %s is a plain store. If this node was behind the others, it lacks their latest records. "+
			"Keep the other nodes stopped, or clients will see two histories\n", args[0])
		if d.RolledBack {
			fmt.Fprintf(s.Stderr, "oncelog: %s\n", DescribeRollback(args[0]))
		}
		s.Out.Begin("detached")
		s.Out.String("dir", args[0])
		s.Out.Int("term", int64(d.Term))
		s.Out.Int("last_entry", int64(d.Last))
		s.Out.Int("unconfirmed_entries", int64(d.Last-min(d.Commit, d.Last)))
		s.Out.End()
		return cmp.Or(s.Out.Flush(), LossOf(args[0], d))
	})
	return cmd
}

// DescribeRollback returns the note for a store in which a detach has undone a copy.
func DescribeRollback(dir string) string {
	note := "the node had not finished a copy from another node, so the store is as it was before that copy, with whole transactions"
	if kept, _ := fs.Glob(os.DirFS(dir), datadir.CopiedPattern); len(kept) > 0 { // the pattern is valid
		note += fmt.Sprintf(". The partitions that it had copied whole are in %s; remove them if you do not need them", filepath.Join(dir, datadir.CopiedPattern))
	}
	return note
}

// LossOf returns the error of node.Detached.Loss with its advice and its exit status, or nil.
func LossOf(dir string, d node.Detached) error {
	loss := d.Loss(dir)
	if loss == nil {
		return nil
	}
	return &ui.ExitError{Code: ui.ExitDamaged, Err: fmt.Errorf("%w\nIf there is another node, use that one, and keep this directory; else see 'oncelog verify' and 'oncelog repair'", loss)}
}
