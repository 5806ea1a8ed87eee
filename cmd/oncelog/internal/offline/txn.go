package offline

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

// NewTxnCommand returns the command txn.
func NewTxnCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "txn",
		Short:   "Show transactions, and end those that hang",
		Long:    txnHelp,
		Example: txnExamples,
		Args:    ui.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newTxnListCommand(), newTxnDescribeCommand(), newTxnHangingCommand(), newTxnAbortCommand())
	return cmd
}

// inspection is shared by the commands that read state topics.
type inspection struct {
	view   view
	format string
	out    *ui.Output
	stderr io.Writer
	unread []error // errors of partitions that could not be read; the others are shown
}

func newInspection() *inspection { return &inspection{view: view{fs: vfs.Machine()}} }

// flags adds the common flags, and with ages the one for the time by which ages are computed.
func (i *inspection) flags(cmd *cobra.Command, ages bool) {
	ui.OutputFlag(cmd, &i.format)
	if ages {
		cmd.Flags().Var(clockFlag{&i.view.now}, "at", "compute ages as of this time, such as that of a copy, instead of now")
	}
}

// inspectionGCPercent limits the garbage beside the state that was read. With Go's default,
// printing a long list doubles the memory of the process.
const inspectionGCPercent = 30

// run opens an output, calls look, and returns its error with an exit code.
func (i *inspection) run(cmd *cobra.Command, dirs []string, look func() error) (err error) {
	if i.out, err = ui.NewOutput(cmd.OutOrStdout(), i.format); err != nil {
		return ui.UsageError(cmd, err)
	}
	if os.Getenv("GOGC") == "" {
		defer debug.SetGCPercent(debug.SetGCPercent(inspectionGCPercent))
	}
	i.stderr = cmd.ErrOrStderr()
	i.view.setDirs(dirs)
	i.view.watch.progress, i.view.watch.name = ui.NewProgress(i.stderr), i.view.name()
	defer i.view.close()
	err = look()
	i.view.watch.done()
	if e := i.out.Flush(); e != nil && err == nil {
		err = fmt.Errorf("write the output: %w", e)
	}
	return i.ended(err)
}

// ended reports what could not be read, and returns the error of the run with its exit code.
func (i *inspection) ended(err error) error {
	code := ui.ExitOK
	for _, e := range slices.Concat(i.view.damage, i.unread) {
		advice := ""
		if isDamaged(e) && !errors.Is(e, oncelog.ErrPartitionMissing) {
			advice = "; 'oncelog verify' shows all of the damage"
		}
		ui.Note(i.stderr, "%v%s", e, advice)
		if code = max(code, ui.ExitDamaged); !isDamaged(e) {
			code = ui.ExitFailed
		}
	}
	switch _, coded := errors.AsType[*ui.ExitError](err); {
	case coded:
		return err
	case err != nil && isDamaged(err):
		return &ui.ExitError{Code: ui.ExitDamaged, Err: err}
	case err != nil:
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	case code != ui.ExitOK:
		return &ui.ExitError{Code: code}
	}
	return nil
}

// isDamaged reports whether an error means that data is damaged, and not that it could not be
// read.
func isDamaged(err error) bool {
	return IsDamage(err) || refusedAsDamaged(err) || errors.Is(err, txn.ErrCorrupt) || errors.Is(err, oncelog.ErrOffsetsDamaged)
}

// transactionLog selects the partitions of __transaction_state.
func transactionLog(tp topic.Partition) bool { return tp.Topic == topic.TransactionState }

// noTransactions reports that the transaction log does not exist.
func (i *inspection) noTransactions() {
	if i.view.absent == nil && !i.view.has(topic.TransactionState) {
		fmt.Fprintf(i.stderr, "oncelog: %s has no %s: no transactional id was used here\n", i.view.name(), topic.TransactionState)
	}
}

// describe returns one transactional id.
func (i *inspection) describe(cmd *cobra.Command, id string) (txn.Description, error) {
	d, err := i.view.store.Transactions().Describe(cmd.Context(), id)
	if errors.Is(err, txn.ErrUnknownID) {
		return d, fmt.Errorf("no transactional id %q in %s; 'oncelog txn list' shows all that are", id, i.view.name())
	}
	return d, err
}

// isOpen reports whether a transaction is ongoing or not completed yet.
func isOpen(s txn.State) bool {
	return s == txn.Ongoing || s == txn.PrepareCommit || s == txn.PrepareAbort
}

// showTransaction prints the row of a transactional id.
func (i *inspection) showTransaction(d *txn.Description) {
	o, open := i.out, isOpen(d.State) && !d.Start.IsZero()
	o.Begin("transaction")
	o.String("transactional_id", d.TransactionalID)
	o.Int("producer_id", d.Producer.ID)
	o.Int("epoch", int64(d.Producer.Epoch))
	o.String("state", d.State.String())
	o.Time("start", d.Start)
	o.Duration("open_for", i.view.time().Sub(d.Start), open)
	o.Duration("timeout", d.Timeout, true)
	o.Time("updated", d.Updated)
	o.Int("partitions", int64(len(d.Partitions)))
	o.End()
}

// statesFlag is a flag for transaction states, with Kafka's names. It can be given several
// times, or with commas.
type statesFlag struct{ states *[]txn.State }

func (f statesFlag) String() string { return stateNames(*f.states, ",") }
func (f statesFlag) Type() string   { return "states" }

// GetSlice implements ui.Collector.
func (f statesFlag) GetSlice() []string { return strings.Split(f.String(), ",") }

func (f statesFlag) Set(text string) error {
	for name := range strings.SplitSeq(text, ",") {
		n := slices.IndexFunc(loggedStates, func(s txn.State) bool { return strings.EqualFold(s.String(), strings.TrimSpace(name)) })
		if n < 0 {
			return fmt.Errorf("no state %q: want %s", name, stateNames(loggedStates, ", "))
		}
		*f.states = append(*f.states, loggedStates[n])
	}
	return nil
}

// loggedStates are the possible states in the transaction log.
var loggedStates = []txn.State{txn.Empty, txn.Ongoing, txn.PrepareCommit, txn.PrepareAbort, txn.CompleteCommit, txn.CompleteAbort}

func stateNames(states []txn.State, between string) string {
	names := make([]string, len(states))
	for i, s := range states {
		names[i] = s.String()
	}
	return strings.Join(names, between)
}
