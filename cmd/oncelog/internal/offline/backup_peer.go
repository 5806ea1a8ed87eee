package offline

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clustercmd"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/cluster/node"
	"github.com/oncelog/oncelog/internal/store/datadir"
)

// peerFlags name the node of a cluster that a backup comes from.
type peerFlags struct {
	address string
	keys    clustercmd.KeyFlags
}

func (p *peerFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.address, "peer", "", "copy from the running node with this `HOST:PORT` in --cluster, instead of DIR")
	p.keys.Add(cmd, "with --peer: ")
}

// checkArguments checks the arguments and flags of both kinds of backups.
func (b *backup) checkArguments(cmd *cobra.Command, args []string) error {
	switch p := b.peer; {
	case p.address == "" && p != peerFlags{}:
		return ui.UsageError(cmd, errors.New("the flags of a cluster need --peer"))
	case p.address == "":
		return ui.Usage(cobra.ExactArgs(2))(cmd, args)
	case len(args) != 1 || b.noLinks:
		return ui.UsageError(cmd, errors.New("want 'oncelog backup --peer HOST:PORT TO', without DIR and --no-links"))
	}
	if err := b.peer.keys.Check(); err != nil {
		return ui.UsageError(cmd, err)
	}
	if err := member.CheckAddress(b.peer.address); err != nil {
		return ui.UsageError(cmd, fmt.Errorf("--peer: %w", err))
	}
	return nil
}

// fromPeer copies the store of a running node.
func (b *backup) fromPeer(ctx context.Context) error {
	dialer, err := b.peer.keys.Dialer()
	if err != nil {
		return err
	}
	err = node.Backup(ctx, dialer, b.peer.address, b.to, oncelog.Options{})
	if errors.Is(err, node.ErrUnreachable) {
		err = fmt.Errorf("%w\n--peer takes the address in --cluster of a node that runs, and --cluster-key the key of the nodes", err)
	}
	if err != nil {
		return stoppedBackup(ctx, err)
	}
	return b.showCopy(ctx)
}

// needsRaftLog reports whether the directory is a node that has stopped with records that only its Raft log has.
func (b *backup) needsRaftLog() bool {
	needs, err := node.HasUnapplied(b.fs, b.dir)
	if err != nil {
		fmt.Fprintf(b.Stderr, "oncelog: the copy may lack the newest records, because the Raft log of %s cannot be read: %v\n", b.dir, err)
	}
	return needs
}

// fromStoppedNode copies a node whose partitions cannot be used as they are, because it has crashed, was copying, or
// had not applied its whole Raft log. The result is what a detach would give.
func (b *backup) fromStoppedNode(ctx context.Context) error {
	found, err := node.BackupStopped(ctx, b.dir, b.to, oncelog.Options{})
	if errors.Is(err, oncelog.ErrLocked) && !errors.Is(err, oncelog.ErrSnapshotTarget) {
		err = fmt.Errorf("%s belongs to a node of a cluster that is running or was not stopped cleanly, so its files may lack records. "+
			"Copy from a running node instead: oncelog backup --peer HOST:PORT TO, with the node's address in --cluster, and its --cluster-key if it has one. "+
			"If the cluster has no leader, stop the node first", b.dir)
	}
	if err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: stoppedBackup(ctx, err)}
	}
	if found.RolledBack {
		fmt.Fprintf(b.Stderr, "oncelog: %s\n", clustercmd.DescribeRollback(b.to))
	}
	shown := b.showCopy(ctx)
	if loss := clustercmd.LossOf(b.to, found); loss != nil { // such a copy may need a repair before it opens
		return loss
	}
	return shown
}

// checkTorn returns an error if the copy is that of a detached store with parts of transactions.
func (b *backup) checkTorn() error {
	lines, err := datadir.ReadTorn(b.fs, b.to)
	if err != nil {
		return fmt.Errorf("the copy is complete, but: %w", err)
	}
	return clustercmd.LossOf(b.to, node.Detached{Torn: lines})
}

// showCopy writes the sums of a copy that a node has given.
func (b *backup) showCopy(ctx context.Context) error {
	b.checkPlace()
	store, err := oncelog.Open(b.to, oncelog.Options{ReadOnly: true})
	if err != nil {
		return fmt.Errorf("the copy is complete, but: %w", err)
	}
	m := store.Metrics()
	b.Out.Begin("summary")
	b.Out.String("copy", b.to)
	b.Out.Int("partitions", int64(m.Partitions))
	b.Out.Int("refused", int64(m.Refused))
	b.Out.Size("bytes", m.Bytes)
	b.Out.Size("shared_bytes", 0)
	b.Out.End()
	b.showTiered(ctx)
	return errors.Join(store.Close(context.WithoutCancel(ctx)), b.Out.Flush())
}
