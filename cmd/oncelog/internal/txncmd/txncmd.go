package txncmd

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/source"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/txn"
)

// NewCommand returns the command txn.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "txn",
		Short:   "Show transactions, and end those that hang",
		Long:    txnHelp,
		Example: txnExamples,
		Args:    ui.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newListCommand(), newDescribeCommand(), newHangingCommand(), newAbortCommand(), newResolveCommand())
	return cmd
}

// backend reads and ends transactions. A method may return a partial result together with an error.
type backend interface {
	// list calls visit for the transactional ids that match the filter, in order.
	list(ctx context.Context, f txn.Filter, visit func(*transaction)) error
	// describe returns a transactional id and the partitions of its transaction.
	describe(ctx context.Context, id string) (*transaction, []participant, error)
	// abort aborts the transaction of an id. It returns the new state and the partitions that were unblocked.
	abort(ctx context.Context, id string) (*transaction, []participant, error)
	// force commits or aborts a prepared transaction, and returns the same as abort.
	force(ctx context.Context, v *verdict) (*transaction, []participant, error)
	// findHanging returns the transactions that are unknown to the coordinator, and aborts them if q.end is set.
	findHanging(ctx context.Context, q *hangingQuery) ([]hanging, error)
}

// run is one run of a subcommand.
type run struct{ source.Run }

func (r *run) backend() backend {
	if r.View != nil {
		return directories{r.View}
	}
	return broker{&r.Session}
}

func newListCommand() *cobra.Command {
	var r run
	var filter txn.Filter
	var pattern string
	var longer time.Duration
	cmd := &cobra.Command{
		Use: "list {DIR... | --server HOST:PORT}", Short: "List transactional ids and the state of their transactions",
		Long: txnListHelp, Example: txnListExamples, Args: cobra.MinimumNArgs(1),
	}
	cmd.Flags().Var(statesFlag{&filter.States}, "state", "only in these `states`, with commas between them")
	cmd.Flags().Int64SliceVar(&filter.ProducerIDs, "producer-id", nil,
		"only of these producer `ids`, with commas between them")
	cmd.Flags().BoolVar(&filter.Prepared, "prepared", false, "only prepared transactions, which wait for their application")
	cmd.Flags().DurationVar(&longer, "longer-than", 0, "only transactions open for longer than this, such as 10m")
	cmd.Flags().StringVar(&pattern, "pattern", "", "only ids that match this regular expression as a whole")
	r.AddClock(cmd)
	check := func() (err error) {
		if longer < 0 {
			return fmt.Errorf("--longer-than %v: want a duration, such as 10m", longer)
		}
		if pattern != "" {
			if filter.Pattern, err = regexp.Compile(pattern); err != nil {
				return fmt.Errorf("--pattern: %w", err)
			}
		}
		return nil
	}
	return r.Command(cmd, 0, check, func(ctx context.Context, _ []string) error {
		return r.backend().list(ctx, filter, func(t *transaction) {
			if longer == 0 || t.isOpen() && r.Now().Sub(t.start) > longer {
				r.showTransaction(t, t.prepared != "")
			}
		})
	})
}

func newDescribeCommand() *cobra.Command {
	var r run
	cmd := &cobra.Command{
		Use: "describe {DIR... | --server HOST:PORT} ID", Short: "Print a transactional id, and what it holds back",
		Long: txnDescribeHelp, Example: txnDescribeExamples, Args: cobra.MinimumNArgs(2),
		ValidArgsFunction: r.Broker.Complete(client.TransactionalIDs),
	}
	r.AddClock(cmd)
	return r.Command(cmd, 1, nil, func(ctx context.Context, args []string) error {
		t, partitions, err := r.backend().describe(ctx, args[0])
		r.showWithPartitions(t, partitions, r.showParticipant)
		return err
	})
}

func newAbortCommand() *cobra.Command {
	var r run
	cmd := &cobra.Command{
		Use: "abort {DIR | --server HOST:PORT} ID", Short: "Abort the ongoing transaction of an id (writes)",
		Long: txnAbortHelp, Example: txnAbortExamples, Args: cobra.ExactArgs(2),
		ValidArgsFunction: r.Broker.Complete(client.TransactionalIDs),
	}
	return r.Command(cmd, 1, nil, func(ctx context.Context, args []string) error {
		t, partitions, err := r.backend().abort(ctx, args[0])
		r.showWithPartitions(t, partitions, r.showEnded)
		return err
	})
}

// hangingQuery has the flags of 'txn hanging'.
type hangingQuery struct {
	topic     string // "": all
	partition int32  // negative: all
	timeout   time.Duration
	end       bool
}

// idleMin returns how long a transaction must be idle to count as hanging. Kafka also adds five minutes.
func (q *hangingQuery) idleMin() time.Duration { return q.timeout + 5*time.Minute }

func (q *hangingQuery) check() error {
	switch {
	case q.timeout < 0:
		return fmt.Errorf("--max-transaction-timeout %v: want a duration, such as 15m", q.timeout)
	case q.partition >= 0 && q.topic == "":
		return errors.New("--partition needs --topic")
	}
	return nil
}

func newHangingCommand() *cobra.Command {
	var r run
	var q hangingQuery
	cmd := &cobra.Command{
		Use:   "hanging {DIR... | --server HOST:PORT}",
		Short: "Find transactions that never end (--end writes abort markers)",
		Long:  txnHangingHelp, Example: txnHangingExamples, Args: cobra.MinimumNArgs(1),
	}
	cmd.Flags().StringVar(&q.topic, "topic", "", "only in partitions of this topic")
	cmd.Flags().Int32Var(&q.partition, "partition", -1, "only in this partition of --topic")
	cmd.Flags().DurationVar(&q.timeout, "max-transaction-timeout", 15*time.Minute,
		"the longest timeout that a producer may ask for (transaction.max.timeout.ms)")
	cmd.Flags().BoolVar(&q.end, "end", false, "abort the hanging transactions (writes)")
	r.AddClock(cmd)
	return r.Command(cmd, 0, q.check, func(ctx context.Context, _ []string) error {
		found, err := r.backend().findHanging(ctx, &q)
		for i := range found {
			r.showHanging(&found[i])
		}
		if err == nil && len(found) > 0 && !q.end {
			return &ui.ExitError{Code: ui.ExitDamaged}
		}
		return err
	})
}

// statesFlag is a flag for transaction states, with Kafka's names. It can be given several
// times, or with commas.
type statesFlag struct{ states *[]txn.State }

func (f statesFlag) String() string { return strings.Join(stateNames(*f.states), ",") }
func (f statesFlag) Type() string   { return "states" }

// GetSlice implements ui.Collector.
func (f statesFlag) GetSlice() []string { return stateNames(*f.states) }

func (f statesFlag) Set(text string) error {
	for name := range strings.SplitSeq(text, ",") {
		n := slices.IndexFunc(loggedStates, func(s txn.State) bool { return strings.EqualFold(s.String(), strings.TrimSpace(name)) })
		if n < 0 {
			return fmt.Errorf("no state %q: want %s", name, strings.Join(stateNames(loggedStates), ", "))
		}
		*f.states = append(*f.states, loggedStates[n])
	}
	return nil
}

// loggedStates are the possible states in the transaction log.
var loggedStates = []txn.State{txn.Empty, txn.Ongoing, txn.PrepareCommit, txn.PrepareAbort, txn.CompleteCommit, txn.CompleteAbort}

func stateNames(states []txn.State) []string {
	names := make([]string, len(states))
	for i, s := range states {
		names[i] = s.String()
	}
	return names
}
