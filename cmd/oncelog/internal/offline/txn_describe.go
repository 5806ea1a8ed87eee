package offline

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/consumerview"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

func newTxnDescribeCommand() *cobra.Command {
	i := newInspection()
	cmd := &cobra.Command{
		Use:     "describe DIR... ID",
		Short:   "Print a transactional id, and what it holds back",
		Long:    txnDescribeHelp,
		Example: txnDescribeExamples,
		Args:    ui.Usage(cobra.MinimumNArgs(2)),
		RunE: func(cmd *cobra.Command, args []string) error {
			last := len(args) - 1
			return i.run(cmd, args[:last], func() error { return i.describeTransaction(cmd, args[last]) })
		},
	}
	i.flags(cmd, true)
	return cmd
}

func (i *inspection) describeTransaction(cmd *cobra.Command, id string) error {
	if err := i.view.open(transactionLog); err != nil {
		return err
	}
	d, err := i.describe(cmd, id)
	if err != nil {
		return err
	}
	if len(d.Partitions) == 0 {
		i.showTransaction(&d)
		return nil
	}
	// Open the directories again with these partitions. The transaction may have changed since.
	if err := i.view.open(func(tp topic.Partition) bool { return transactionLog(tp) || slices.Contains(d.Partitions, tp) }); err != nil {
		return err
	}
	if d, err = i.describe(cmd, id); err != nil {
		return err
	}
	i.showTransaction(&d)
	for _, tp := range d.Partitions {
		i.showParticipant(&d, tp)
	}
	return nil
}

// showParticipant prints the row of a partition of a transaction.
func (i *inspection) showParticipant(d *txn.Description, tp topic.Partition) {
	first, there := int64(-1), true
	held, err := heldBack(i.view.store, tp)
	if err == nil {
		var l *log.Log
		if l, err = i.view.store.Partition(tp); err == nil {
			if info, known := l.Producer(d.Producer.ID); known {
				first = info.TxnFirst
			}
		}
	}
	if err != nil {
		there = false
		if !errors.Is(err, oncelog.ErrUnknownPartition) { // the topic may have been deleted
			i.unread = append(i.unread, fmt.Errorf("%s: %w", tp, err))
		}
	}
	o := i.out
	o.BeginChild("partition")
	o.String("partition", tp.String())
	o.OptionalInt("first_offset", first, first >= 0)
	o.OptionalInt("last_stable", held.lastStable, there)
	o.OptionalBool("holds_back", held.producer == d.Producer.ID && first >= 0, there)
	o.OptionalInt("log_end", held.logEnd, there)
	o.OptionalInt("held_records", held.records, there && held.counted)
	o.OptionalInt("held_bytes", held.bytes, there)
	o.End()
}

// held describes the records after the last stable offset of a partition.
type held struct {
	lastStable, logEnd int64
	producer           int64 // id of the producer whose transaction limits it; −1: none
	bytes, records     int64
	counted            bool // records is valid; otherwise there are too many to count
}

func heldBack(s *directories, tp topic.Partition) (held, error) {
	l, err := s.Partition(tp)
	if err != nil {
		return held{}, err
	}
	f := l.Frontiers()
	h := held{lastStable: f.LastStable, logEnd: f.LogEnd, producer: -1, counted: true}
	u, is, err := s.Undecided(tp)
	if err != nil || !is {
		return h, err
	}
	h.producer, h.bytes = u.Producer.ID, u.Bytes
	if h.counted = h.bytes <= countBytesMax; !h.counted {
		return h, nil
	}
	h.records, err = recordsFrom(l, u.Offset, log.ReadUncommitted)
	return h, err
}

// recordsFrom counts the records from an offset on that a consumer at an isolation level
// receives. It reads all of them.
func recordsFrom(l *log.Log, offset int64, i log.Isolation) (n int64, err error) {
	v := consumerview.View{Isolation: i, Position: offset}
	defer v.Close()
	for {
		f, err := l.Read(v.Position, log.ReadOptions{Isolation: i, Unchecked: true})
		if err != nil {
			return n, err
		}
		empty := len(f.Bytes()) == 0
		v.Reset(f)
		more, err := v.Count(math.MaxInt64)
		f.Close()
		if n += more; err != nil || empty {
			return n, err
		}
	}
}
