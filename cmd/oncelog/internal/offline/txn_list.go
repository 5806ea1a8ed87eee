package offline

import (
	"fmt"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/txn"
)

func newTxnListCommand() *cobra.Command {
	i := newInspection()
	var filter txn.Filter
	var pattern string
	var longer time.Duration
	cmd := &cobra.Command{
		Use:     "list DIR...",
		Short:   "List transactional ids and the state of their transactions",
		Long:    txnListHelp,
		Example: txnListExamples,
		Args:    ui.Usage(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if longer < 0 {
				return ui.UsageError(cmd, fmt.Errorf("--longer-than %v: want a duration, such as 10m", longer))
			}
			if pattern != "" {
				if filter.Pattern, err = regexp.Compile(pattern); err != nil {
					return ui.UsageError(cmd, fmt.Errorf("--pattern: %w", err))
				}
			}
			return i.run(cmd, args, func() error { return i.list(filter, longer) })
		},
	}
	cmd.Flags().Var(statesFlag{&filter.States}, "state", "only in these `states`, with commas between them")
	cmd.Flags().Int64SliceVar(&filter.ProducerIDs, "producer-id", nil, "only of these producer `ids`, with commas between them")
	cmd.Flags().DurationVar(&longer, "longer-than", 0, "only open for longer than this, such as 10m")
	cmd.Flags().StringVar(&pattern, "pattern", "", "only ids that match this regular expression as a whole")
	i.flags(cmd, true)
	return cmd
}

func (i *inspection) list(f txn.Filter, longer time.Duration) error {
	if err := i.view.open(transactionLog); err != nil {
		return err
	}
	if i.noTransactions(); i.view.absent != nil {
		i.unread = append(i.unread, i.view.absent)
	}
	for d := range i.view.store.Transactions().All(f) {
		if longer > 0 && (!isOpen(d.State) || i.view.time().Sub(d.Start) <= longer) {
			continue
		}
		i.showTransaction(&d)
	}
	return nil
}
