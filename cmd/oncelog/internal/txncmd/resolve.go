package txncmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/txn"
)

// verdict is the outcome that an operator gives a transaction.
type verdict struct {
	id       string
	prepared txn.PreparedID // "" for a transaction that is not prepared
	commit   bool
}

// outcome returns "committed" or "aborted".
func (v *verdict) outcome() string {
	if v.commit {
		return "committed"
	}
	return "aborted"
}

// check returns an error unless t is the transaction that the verdict is about.
func (v *verdict) check(t *transaction) error {
	switch {
	case t.prepared == v.prepared:
		return nil
	case t.lastCommitted == v.prepared:
		return fmt.Errorf("the prepared transaction %s of %q is already committed; nothing was changed", v.prepared, t.id)
	case t.prepared == "":
		return fmt.Errorf("%q has no prepared transaction: its state is %s; nothing was changed", t.id, t.state)
	}
	return fmt.Errorf("the prepared transaction of %q is %s, not %q, so its application may be running; "+
		"nothing was changed", t.id, t.prepared, v.prepared)
}

// errNotForced explains the risk to an operator who has not chosen an outcome.
var errNotForced = errors.New(`nothing was changed, because --force is missing.
Only the application's database knows whether a prepared transaction must commit. If you can, start the
application, which then ends the transaction correctly. A wrong outcome cannot be undone: readers get events
for a change that never happened, or miss the events of a change that did.
Otherwise fence the application in its database, and read the prepared id there, as the help describes.
Add '--force commit' if the database has this id, and '--force abort' if it has the last committed id or none`)

func newResolveCommand() *cobra.Command {
	var r run
	var force, prepared string
	cmd := &cobra.Command{
		Use:   "resolve {DIR | --server HOST:PORT} ID",
		Short: "Force the outcome of a prepared transaction (writes)",
		Long:  txnResolveHelp, Example: txnResolveExamples, Args: cobra.ExactArgs(2),
		ValidArgsFunction: r.Broker.Complete(client.TransactionalIDs), SuggestFor: []string{"commit", "force"},
	}
	cmd.Flags().StringVar(&force, "force", "", "the `outcome`, commit or abort, which must match the database (required)")
	cmd.Flags().StringVar(&prepared, "prepared-id", "", "the `id` that 'oncelog txn describe' shows (required)")
	ui.CompleteChoices(cmd, "force", "commit", "abort")
	check := func() error {
		switch prepared = strings.ToLower(strings.TrimSpace(prepared)); {
		case force == "":
			return errNotForced
		case force != "commit" && force != "abort":
			return fmt.Errorf("--force %q: want commit or abort", force)
		case prepared == "":
			return errors.New("--prepared-id is missing: 'oncelog txn list --prepared' shows it")
		}
		return nil
	}
	return r.Command(cmd, 1, check, func(ctx context.Context, args []string) error {
		v := &verdict{args[0], txn.PreparedID(prepared), force == "commit"}
		t, partitions, err := r.backend().force(ctx, v)
		r.showWithPartitions(t, partitions, r.showEnded)
		return err
	})
}

// done returns the remark about a verdict that has taken effect.
func (v *verdict) done() string {
	return fmt.Sprintf("%s the prepared transaction %s of %q and fenced its producer", v.outcome(), v.prepared, v.id)
}
