package clustercmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/cluster/node"
)

// failover is one run of that command.
type failover struct {
	ui.Session
	keys       KeyFlags
	mainIsLost bool
}

func newFailoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "failover DIR",
		Short:   "Let a stopped standby take over from a lost site",
		Long:    failoverHelp,
		Example: failoverExamples,
		Args:    ui.Usage(cobra.ExactArgs(1)),
	}
	f := &failover{}
	f.keys.Add(cmd, "")
	cmd.Flags().BoolVar(&f.mainIsLost, "main-is-lost", false, "take over; without this flag, the command only checks")
	f.Bind(cmd, func(ctx context.Context, args []string) error {
		if err := f.keys.Check(); err != nil {
			return ui.UsageError(cmd, err)
		}
		return f.run(ctx, args[0])
	})
	return cmd
}

func (f *failover) run(ctx context.Context, dir string) error {
	ctx, stop := ui.Interruptible(ctx)
	defer stop()
	dialer, err := f.keys.Dialer()
	if err != nil {
		return err
	}
	result, err := node.Failover(ctx, dir, node.FailoverOptions{Dialer: dialer, OnlyCheck: !f.mainIsLost})
	switch {
	case errors.Is(err, node.ErrDamaged):
		return &ui.ExitError{Code: ui.ExitDamaged, Err: err}
	case errors.Is(err, oncelog.ErrLocked):
		return fmt.Errorf("%w\nStop the standby first. While it runs, 'oncelog cluster status' shows its lag", err)
	case err != nil:
		return err
	}
	if result.RolledBack {
		ui.Note(f.Stderr, "%s", DescribeRollback(dir))
	}
	switch {
	case f.mainIsLost:
		ui.Note(f.Stderr, "start node %d with its usual command line, and move the clients to it. "+
			"It has the only copy until you add two nodes with 'oncelog cluster add'", result.Node)
	case result.WasVoter:
		ui.Note(f.Stderr, "node %d is a voter, not a standby, and nothing was changed. If its cluster is only stopped, start it instead. "+
			"With --main-is-lost, this node takes over, the records that it lacks are given up, "+
			"and all other nodes, including the standbys, stop for good once they reach it", result.Node)
	default:
		ui.Note(f.Stderr, "no voter answers, and nothing was changed. With --main-is-lost, node %d takes over, "+
			"the records that it lacks are given up, and the main site stops for good once it reaches this node", result.Node)
	}
	f.Out.Begin("failover")
	f.Out.Int("node", int64(result.Node))
	f.Out.Bool("taken_over", f.mainIsLost)
	f.Out.Time("complete_until", result.Until)
	f.Out.End()
	return f.Out.Flush()
}
