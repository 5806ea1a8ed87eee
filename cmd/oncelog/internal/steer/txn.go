package steer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/offline"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// NewTxnCommand returns the command txn, for directories and for brokers.
func NewTxnCommand() *cobra.Command {
	cmd, s := offline.NewTxnCommand(), &session{}
	list, describe, hanging, abort := child(cmd, "list"), child(cmd, "describe"), child(cmd, "hanging"), child(cmd, "abort")
	s.orServer(list, 0, txnListHelp, func(ctx context.Context, _ []string) error { return s.listTransactions(ctx, list.Flags()) }, "at")
	s.orServer(describe, 1, txnDescribeHelp, s.describeTransaction, "at")
	s.orServer(hanging, 0, txnHangingHelp, func(ctx context.Context, _ []string) error { return s.findHanging(ctx, hanging.Flags()) }, "at")
	s.orServer(abort, 1, txnAbortHelp, s.abort)
	describe.ValidArgsFunction, abort.ValidArgsFunction = s.broker.Complete(client.TransactionalIDs), s.broker.Complete(client.TransactionalIDs)
	return cmd
}

// isOpen reports whether a transaction is ongoing or not completed yet.
func isOpen(d *kadm.DescribedTransaction) bool {
	return d.State == "Ongoing" || strings.HasPrefix(d.State, "Prepare")
}

// transactions returns the transactional ids in these states and of these producers, in order.
// An empty list selects all.
func (s *session) transactions(ctx context.Context, producers []int64, states []string, keep func(id string) bool) ([]kadm.DescribedTransaction, error) {
	listed, err := s.admin.ListTransactions(ctx, producers, states)
	ids := slices.DeleteFunc(listed.TransactionalIDs(), func(id string) bool { return !keep(id) })
	slices.Sort(ids)
	var all []kadm.DescribedTransaction
	for some := range slices.Chunk(ids, 1000) {
		described, failed := s.admin.DescribeTransactions(ctx, some...)
		err = ui.AddError(err, failed)
		for _, d := range described.Sorted() {
			if d.Err == nil {
				all = append(all, d)
			} else if !errors.Is(d.Err, kerr.TransactionalIDNotFound) { // it has expired meanwhile
				err = ui.AddError(err, fmt.Errorf("transactional id %q: %w", d.TxnID, d.Err))
			}
		}
	}
	return all, err
}

func (s *session) listTransactions(ctx context.Context, flags *pflag.FlagSet) error {
	producers, producersErr := flags.GetInt64Slice("producer-id")
	longer, longerErr := flags.GetDuration("longer-than")
	if longer < 0 {
		longerErr = fmt.Errorf("--longer-than %v: want a duration, such as 10m", longer)
	}
	pattern, err := regexp.Compile(`^(?:` + cmp.Or(flags.Lookup("pattern").Value.String(), `(?s).*`) + `)$`)
	if err != nil {
		err = fmt.Errorf("--pattern: %w", err)
	}
	if err = cmp.Or(producersErr, longerErr, err); err != nil {
		return err
	}
	states := strings.FieldsFunc(flags.Lookup("state").Value.String(), func(r rune) bool { return r == ',' })
	all, err := s.transactions(ctx, producers, states, pattern.MatchString)
	for i := range all {
		if d := &all[i]; longer == 0 || isOpen(d) && time.Since(time.UnixMilli(d.StartTimestamp)) > longer {
			s.showTransaction(d)
		}
	}
	return err
}

func (s *session) showTransaction(d *kadm.DescribedTransaction) {
	var start time.Time
	if d.StartTimestamp >= 0 {
		start = time.UnixMilli(d.StartTimestamp)
	}
	partitions := 0
	d.Topics.Each(func(string, int32) { partitions++ })
	s.Out.Begin("transaction")
	s.Out.String("transactional_id", d.TxnID)
	s.Out.Int("producer_id", d.ProducerID)
	s.Out.Int("epoch", int64(d.ProducerEpoch))
	s.Out.String("state", d.State)
	s.Out.Time("start", start)
	s.Out.Duration("open_for", time.Since(start), isOpen(d) && !start.IsZero())
	s.Out.Duration("timeout", time.Duration(d.TimeoutMillis)*time.Millisecond, true)
	s.Out.Int("partitions", int64(partitions))
	s.Out.End()
}

// transaction returns one transactional id.
func (s *session) transaction(ctx context.Context, id string) (*kadm.DescribedTransaction, error) {
	described, err := s.admin.DescribeTransactions(ctx, id)
	d, missing := described.On(id, nil)
	switch err = cmp.Or(err, missing, d.Err); {
	case errors.Is(err, kerr.TransactionalIDNotFound) || id == "":
		return nil, fmt.Errorf("the broker has no transactional id %q: 'oncelog txn list' shows all that it has", id)
	case err != nil:
		return nil, fmt.Errorf("transactional id %q: %w", id, err)
	}
	return &d, nil
}

func (s *session) describeTransaction(ctx context.Context, args []string) error {
	d, err := s.transaction(ctx, args[0])
	if err != nil {
		return err
	}
	if s.showTransaction(d); len(d.Topics) == 0 {
		return nil
	}
	producers, producersErr := s.admin.DescribeProducers(ctx, d.Topics)
	e, err := s.extents(ctx, d.Topics.Topics())
	for _, t := range d.Topics.Sorted() {
		for _, p := range t.Partitions {
			there := producers[t.Topic].Partitions[p]
			if there.Err != nil && !errors.Is(there.Err, kerr.UnknownTopicOrPartition) {
				err = ui.AddError(err, fmt.Errorf("producers of %s-%d: %w", t.Topic, p, there.Err))
			}
			own, wrote := there.ActiveProducers[d.ProducerID]
			wrote = wrote && own.CurrentTxnStartOffset >= 0
			at := e.of(t.Topic, p)
			s.Out.BeginChild("partition")
			s.Out.String("partition", fmt.Sprintf("%s-%d", t.Topic, p))
			s.Out.OptionalInt("first_offset", own.CurrentTxnStartOffset, wrote)
			s.Out.OptionalInt("last_stable", at.stable, at.known)
			s.Out.OptionalBool("holds_back", wrote && max(own.CurrentTxnStartOffset, at.start) == at.stable, at.known && there.Err == nil && producersErr == nil)
			s.Out.OptionalInt("log_end", at.end, at.known)
			s.Out.OptionalInt("held_offsets", at.end-at.stable, at.known)
			s.Out.End()
		}
	}
	return errors.Join(producersErr, err)
}

// abort ends a transaction as a new producer with its id does, which is also how Kafka's tools do it.
func (s *session) abort(ctx context.Context, args []string) error {
	before, err := s.transaction(ctx, args[0])
	switch {
	case err != nil:
		return err
	case before.State != "Ongoing" && isOpen(before):
		return fmt.Errorf("the transaction of %q is decided (%s) and cannot be aborted: the broker completes it", before.TxnID, before.State)
	case before.State != "Ongoing":
		return fmt.Errorf("%q has no open transaction: its state is %s; 'oncelog txn hanging' finds those that the coordinator does not know", before.TxnID, before.State)
	}
	if err := s.fence(ctx, before); err != nil {
		return fmt.Errorf("abort the transaction of %q: %w", before.TxnID, err)
	}
	after, err := s.transaction(ctx, before.TxnID)
	if err != nil {
		return err
	}
	s.showTransaction(after)
	e, err := s.extents(ctx, before.Topics.Topics())
	for _, t := range before.Topics.Sorted() {
		for _, p := range t.Partitions {
			at := e.of(t.Topic, p)
			s.Out.BeginChild("partition")
			s.Out.String("partition", fmt.Sprintf("%s-%d", t.Topic, p))
			s.Out.OptionalInt("last_stable", at.stable, at.known)
			s.Out.OptionalInt("log_end", at.end, at.known)
			s.Out.End()
		}
	}
	return err
}

// fence gives the id a new epoch, and returns when its transaction has ended.
func (s *session) fence(ctx context.Context, d *kadm.DescribedTransaction) error {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID, request.TransactionTimeoutMillis = &d.TxnID, d.TimeoutMillis
	for {
		response, err := request.RequestWith(ctx, s.client)
		if err != nil || response.ErrorCode != kerr.ConcurrentTransactions.Code {
			if err == nil {
				err = kerr.ErrorForCode(response.ErrorCode)
			}
			return err
		}
		select {
		case <-time.After(20 * time.Millisecond): // for the markers
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
