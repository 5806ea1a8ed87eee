package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/follow"
	"github.com/oncelog/oncelog/internal/hook"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/txn"
)

func newTxnAbortCommand() *cobra.Command {
	i := newInspection()
	cmd := &cobra.Command{
		Use:     "abort DIR ID",
		Short:   "Abort the ongoing transaction of an id (writes)",
		Long:    txnAbortHelp,
		Example: txnAbortExamples,
		Args:    ui.Usage(cobra.ExactArgs(2)),
		RunE: func(cmd *cobra.Command, args []string) error {
			return i.run(cmd, args[:1], func() error { return i.abort(cmd, args[1]) })
		},
	}
	i.flags(cmd, false)
	return cmd
}

// abort checks the id in a read-only view first, so that a wrong id writes nothing.
func (i *inspection) abort(cmd *cobra.Command, id string) (err error) {
	if err := memberRefusal(i.view.fs, i.view.dirs[0], true); err != nil {
		return err
	}
	if err := i.view.open(transactionLog); err != nil {
		return err
	}
	before, err := i.describe(cmd, id)
	if err == nil {
		err = abortable(&before)
	}
	if err != nil {
		return err
	}
	i.view.close()
	s, closeStore, err := openToEnd(&i.view, i.view.dirs[0], i.stderr)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeStore()) }()
	c, ctx := s.Transactions(), cmd.Context()
	if err := c.Abort(ctx, id); err != nil {
		return fmt.Errorf("abort the transaction of %q: %w", id, err)
	}
	if err := s.Sync(ctx); err != nil { // including the markers
		return fmt.Errorf("the transaction of %q is aborted, but: %w", id, err)
	}
	after, err := c.Describe(ctx, id)
	if err != nil {
		return err
	}
	i.showTransaction(&after)
	for _, tp := range before.Partitions {
		i.showAborted(s, tp, slices.Contains(after.Partitions, tp))
	}
	return nil
}

// showAborted prints the row of a partition in which a transaction was aborted. If its marker
// is not written yet (left), it reports that instead.
func (i *inspection) showAborted(s *oncelog.Store, tp topic.Partition, left bool) {
	l, err := hook.StoreLog(s, tp)
	switch {
	case left && errors.Is(err, oncelog.ErrUnknownPartition):
		i.unread = append(i.unread, fmt.Errorf("%s: the transaction is aborted and stays open here: the partition lies in another directory, and the broker writes the marker when it starts with all of them", tp))
		return
	case left:
		if err == nil {
			err = cmp.Or(l.Failed(), errors.New("the marker could not be written"))
		}
		i.unread = append(i.unread, fmt.Errorf("%s: the transaction is aborted and stays open here until a store is opened that can write the marker: %w", tp, err))
		return
	case err != nil: // the topic was deleted
		return
	}
	f := l.Frontiers()
	i.out.BeginChild("partition")
	i.out.String("partition", tp.String())
	i.out.Int("last_stable", f.LastStable)
	i.out.Int("log_end", f.LogEnd)
	i.out.End()
}

// abortable returns an error unless the transaction is ongoing.
func abortable(d *txn.Description) error {
	switch d.State {
	case txn.Ongoing:
		return nil
	case txn.PrepareCommit, txn.PrepareAbort:
		return fmt.Errorf("the transaction of %q is decided (%s) and cannot be aborted: it completes when a program, such as a broker, opens the directory", d.TransactionalID, d.State)
	}
	return fmt.Errorf("%q has no open transaction: its state is %s; 'oncelog txn hanging' finds those that the transaction log does not know", d.TransactionalID, d.State)
}

// openToEnd opens a log directory for writing, to end transactions, with all other maintenance
// disabled as far as possible. The error includes advice.
func openToEnd(v *view, dir string, stderr io.Writer) (_ *oncelog.Store, closeStore func() error, err error) {
	clean := follow.HasCleanMark(v.fs, dir)
	fsys := &InterruptibleFS{FS: v.fs, Ctx: context.Background(), Read: v.watch.read}
	warn := func(e oncelog.Event) {
		if e.Kind == oncelog.EventReplicated {
			ui.Note(stderr, "%s: %v", dir, e.Err)
		}
	}
	s, err := oncelog.Open(dir, oncelog.Options{FS: fsys, MetadataDir: v.metadata, Events: warn, RetentionInterval: forever, ProducerExpiration: forever, OffsetsRetention: forever,
		Transactions: oncelog.TransactionOptions{Manual: true}})
	switch {
	case errors.Is(err, oncelog.ErrLocked):
		return nil, nil, fmt.Errorf("%w, or end the transaction there; nothing was changed", err)
	case err != nil:
		return nil, nil, err
	case !clean:
		fmt.Fprintf(stderr, "oncelog: %s was not stopped cleanly: it was recovered, as 'oncelog recover' does\n", dir)
	}
	return s, func() error {
		if err := s.Close(context.Background()); err != nil {
			return fmt.Errorf("close %s: %w; 'oncelog recover' brings it in order", dir, err)
		}
		return nil
	}, nil
}
