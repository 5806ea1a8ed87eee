package offline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/hook"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

func newTxnHangingCommand() *cobra.Command {
	h := &hanging{inspection: newInspection()}
	cmd := &cobra.Command{
		Use:     "hanging DIR...",
		Short:   "Find transactions that never end (--end ends them: writes)",
		Long:    txnHangingHelp,
		Example: txnHangingExamples,
		Args:    ui.Usage(cobra.MinimumNArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := CheckHangingFlags(h.timeout, h.topic, h.partition); err != nil {
				return ui.UsageError(cmd, err)
			}
			return h.run(cmd, args, func() error { return h.look(cmd.Context()) })
		},
	}
	cmd.Flags().StringVar(&h.topic, "topic", "", "only in partitions of this topic")
	cmd.Flags().Int32Var(&h.partition, "partition", -1, "only in this partition of --topic")
	cmd.Flags().DurationVar(&h.timeout, "max-transaction-timeout", 15*time.Minute, "the longest timeout that a producer may ask for (transaction.max.timeout.ms)")
	cmd.Flags().BoolVar(&h.end, "end", false, "abort them (writes)")
	h.flags(cmd, true)
	return cmd
}

// CheckHangingFlags returns what is wrong with the flags of 'txn hanging'.
func CheckHangingFlags(timeout time.Duration, topic string, partition int32) error {
	switch {
	case timeout < 0:
		return fmt.Errorf("--max-transaction-timeout %v: want a duration, such as 15m", timeout)
	case partition >= 0 && topic == "":
		return errors.New("--partition needs --topic")
	}
	return nil
}

// HangingSlack is how much older than the longest timeout a transaction must be, as in Kafka.
const HangingSlack = 5 * time.Minute

// hanging is one run of 'txn hanging'.
type hanging struct {
	*inspection
	topic     string
	partition int32 // −1: all
	timeout   time.Duration
	end       bool
}

// keep selects the partitions that have to be loaded.
func (h *hanging) keep(tp topic.Partition) bool { return transactionLog(tp) || h.wanted(tp) }

func (h *hanging) wanted(tp topic.Partition) bool {
	return (h.topic == "" || h.topic == tp.Topic) && (h.partition < 0 || h.partition == tp.Index)
}

func (h *hanging) look(ctx context.Context) error {
	if err := h.view.open(h.keep); err != nil {
		return err
	}
	if err := h.there(); err != nil {
		return err
	}
	if len(h.view.damage) > 0 {
		code := ui.ExitFailed
		if slices.ContainsFunc(h.view.damage, isDamaged) {
			code = ui.ExitDamaged
		}
		return &ui.ExitError{Code: code, Err: errors.New("without the whole transaction log it is not known which transactions it knows")}
	}
	found, unknown := h.view.store.Transactions().Hanging(ctx, h.timeout+HangingSlack)
	switch {
	case unknown != nil && !errors.Is(unknown, txn.ErrUnavailable):
		return unknown
	case unknown != nil && h.end:
		return fmt.Errorf("nothing was ended: transactions are open that may be listed in a part of the transaction log that is not here, and committed there: %w", unknown)
	}
	rows := make([]hangingRow, 0, len(found))
	for _, one := range found {
		if !h.wanted(one.Partition) {
			continue
		}
		r := hangingRow{Hanging: one, dir: h.view.dirOf(one.Partition)}
		var err error
		if r.held, err = heldBack(h.view.store, one.Partition); err != nil {
			return fmt.Errorf("%s: %w", one.Partition, err)
		}
		rows = append(rows, r)
	}
	h.noteUnread()
	var err error
	if h.end && len(rows) > 0 {
		h.view.close()
		err = h.endAll(ctx, rows)
	}
	for i := range rows {
		h.show(&rows[i])
	}
	switch {
	case unknown != nil:
		return fmt.Errorf("transactions are open of which it is not known whether they hang: %w", unknown)
	case err != nil || len(rows) == 0 || h.end:
		return err
	}
	return &ui.ExitError{Code: ui.ExitDamaged}
}

// there returns an error if --topic or --partition does not exist.
func (h *hanging) there() error {
	if h.topic == "" {
		return nil
	}
	for _, t := range h.view.store.Topics() {
		for _, n := range t.Partitions {
			if h.wanted(topic.Partition{Topic: t.Name, Index: n}) {
				return nil
			}
		}
	}
	var all Contents
	for _, dir := range h.view.dirs {
		c, err := ListContents(h.view.fs, dir)
		if err != nil {
			return err
		}
		all.Partitions = append(all.Partitions, c.Partitions...)
	}
	slices.SortFunc(all.Partitions, topic.Partition.Compare)
	return all.Absent(h.view.name(), topic.Partition{Topic: h.topic, Index: h.partition})
}

// noteUnread records the partitions that could not be read.
func (h *hanging) noteUnread() {
	for _, t := range h.view.store.Topics() {
		for _, n := range t.Partitions {
			tp := topic.Partition{Topic: t.Name, Index: n}
			if _, err := h.view.store.Partition(tp); err != nil && h.wanted(tp) {
				h.unread = append(h.unread, fmt.Errorf("%s: %w", tp, err))
			}
		}
	}
}

// hangingRow is a hanging transaction with the values of its row.
type hangingRow struct {
	txn.Hanging
	held
	dir   string // the log directory of the partition
	ended bool
}

// endAll aborts the transactions that have not changed since they were found. It opens only
// directories with such transactions.
func (h *hanging) endAll(ctx context.Context, rows []hangingRow) error {
	for _, dir := range h.view.dirs {
		if !slices.ContainsFunc(rows, func(r hangingRow) bool { return r.dir == dir }) {
			continue
		}
		if err := h.endIn(ctx, dir, rows); err != nil {
			return err
		}
	}
	return nil
}

// endIn aborts the transactions in one directory.
func (h *hanging) endIn(ctx context.Context, dir string, rows []hangingRow) (err error) {
	s, closeStore, err := openToEnd(&h.view, dir, h.stderr)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeStore()) }()
	for i := range rows {
		r := &rows[i]
		if r.dir != dir {
			continue
		}
		l, err := hook.StoreLog(s, r.Partition)
		if err != nil {
			return fmt.Errorf("%s: %w", r.Partition, err)
		}
		if info, known := l.Producer(r.Producer.ID); !known || info.TxnFirst != r.First {
			r.ended = true // by its producer, or when the store was opened
			continue
		}
		if err := h.endOne(ctx, s, l, r); err != nil {
			return fmt.Errorf("end the transaction of producer id %d in %s: %w", r.Producer.ID, r.Partition, err)
		}
		r.ended = true
	}
	return nil
}

// endOne aborts one transaction. If the broker has several directories, this store does not
// have the whole transaction log, so use what was read before.
func (h *hanging) endOne(ctx context.Context, s *oncelog.Store, l *log.Log, r *hangingRow) error {
	if len(h.view.dirs) == 1 {
		return s.Transactions().EndHanging(ctx, r.Hanging)
	}
	info, _ := l.Producer(r.Producer.ID)
	m := batch.Marker{Producer: info.Producer, CoordinatorEpoch: max(info.CoordinatorEpoch, 0), Timestamp: time.Now().UnixMilli()}
	return s.Transactions().WriteMarkers(ctx, []txn.MarkerRequest{{Marker: m, Partitions: []topic.Partition{r.Partition}}})[0][0]
}

func (h *hanging) show(r *hangingRow) {
	o := h.out
	o.Begin("hanging")
	o.String("partition", r.Partition.String())
	o.Int("producer_id", r.Producer.ID)
	o.Int("epoch", int64(r.Producer.Epoch))
	o.Int("first_offset", r.First)
	o.Time("last_write", r.Last)
	o.Duration("idle_for", h.view.time().Sub(r.Last), true)
	o.Int("last_stable", r.lastStable)
	o.Int("log_end", r.logEnd)
	o.OptionalInt("held_records", r.records, r.counted)
	o.Size("held_bytes", r.bytes)
	o.Bool("ended", r.ended)
	o.End()
}
