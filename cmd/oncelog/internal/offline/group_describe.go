package offline

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/grouplag"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/offsets"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/txn"
)

func newGroupDescribeCommand() *cobra.Command {
	d := &groupDescription{inspection: newInspection()}
	var isolation string
	cmd := &cobra.Command{
		Use:     "describe DIR... GROUP",
		Short:   "Print what a consumer group committed, and how far it is behind",
		Long:    groupDescribeHelp,
		Example: groupDescribeExamples,
		Args:    ui.Usage(cobra.MinimumNArgs(2)),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if d.isolation, err = ParseIsolation(isolation); err != nil {
				return ui.UsageError(cmd, err)
			}
			last := len(args) - 1
			return d.run(cmd, args[:last], func() error { return d.describe(cmd, args[last]) })
		},
	}
	cmd.Flags().StringVar(&isolation, "isolation", log.ReadUncommitted.String(), "read_uncommitted or read_committed: of the consumers whose lag is wanted")
	d.flags(cmd, false)
	return cmd
}

// groupDescription is one run of 'group describe'.
type groupDescription struct {
	*inspection
	isolation log.Isolation
	ids       map[int64]string // transactional ids, of the producers with pending offsets
}

func (d *groupDescription) describe(cmd *cobra.Command, group string) error {
	if err := d.view.open(committedOffsets); err != nil {
		return err
	}
	g, err := d.group(cmd, group)
	if err != nil {
		return err
	}
	// Open the directories again with these partitions. The group may have changed since.
	partitions := partitionsOf(&g)
	err = d.view.open(func(tp topic.Partition) bool {
		_, found := slices.BinarySearchFunc(partitions, tp, topic.Partition.Compare)
		return internalTopics(tp) || found
	})
	if err != nil {
		return err
	}
	if g, err = d.group(cmd, group); err != nil {
		return err
	}
	d.ids = d.transactionalIDs(g.Pending)
	d.showGroup(&g.Group)
	committed, pending := g.Committed, g.Pending
	for _, tp := range partitionsOf(&g) {
		c := oncelog.OffsetCommitted{Partition: tp, Offset: -1, LeaderEpoch: -1, CommitMs: -1}
		if len(committed) > 0 && committed[0].Partition == tp {
			c, committed = committed[0], committed[1:]
		}
		d.showOffset(&c)
		for ; len(pending) > 0 && pending[0].Partition == tp; pending = pending[1:] {
			d.showPending(tp, pending[0].ProducerID, pending[0].Offset, pending[0].CommitMs)
		}
	}
	return nil
}

func (d *groupDescription) group(cmd *cobra.Command, group string) (oncelog.GroupDescription, error) {
	g, err := d.view.store.Groups().Describe(cmd.Context(), group)
	if errors.Is(err, oncelog.ErrUnknownGroup) {
		return g, fmt.Errorf("no group %q in %s; 'oncelog group list' shows all that are", group, d.view.name())
	}
	return g, err
}

// partitionsOf returns the partitions with a committed or pending offset, in order.
func partitionsOf(g *oncelog.GroupDescription) (all []topic.Partition) {
	for i := range g.Committed {
		all = append(all, g.Committed[i].Partition)
	}
	for i := range g.Pending {
		all = append(all, g.Pending[i].Partition)
	}
	slices.SortFunc(all, topic.Partition.Compare)
	return slices.Compact(all)
}

func (d *groupDescription) showOffset(c *oncelog.OffsetCommitted) {
	var f log.Frontiers
	var behind unreadRecords
	l, err := d.view.store.Partition(c.Partition)
	there := err == nil
	if there {
		f = l.Frontiers()
		behind, err = lagOf(l, c.Offset, d.isolation)
	}
	if err != nil && !errors.Is(err, oncelog.ErrUnknownPartition) { // the topic may have been deleted
		d.unread = append(d.unread, fmt.Errorf("%s: %w", c.Partition, err))
	}
	o := d.out
	o.Begin("offset")
	o.String("topic", c.Partition.Topic)
	o.Int("partition", int64(c.Partition.Index))
	o.OptionalInt("offset", c.Offset, c.Offset >= 0)
	o.OptionalInt("last_stable", f.LastStable, there)
	o.OptionalInt("log_end", f.LogEnd, there)
	behind.show(o)
	o.OptionalInt("leader_epoch", int64(c.LeaderEpoch), c.LeaderEpoch >= 0)
	o.Time("committed", timeOf(c.CommitMs))
	o.String("metadata", c.Metadata)
	if o.JSON {
		offsets, known := grouplag.Of(c.Offset, f.LogStart, f.HighWatermark)
		o.OptionalInt("lag_offsets", offsets, known && there)
	}
	o.End()
}

func (d *groupDescription) showPending(tp topic.Partition, producer, offset, sentMs int64) {
	o := d.out
	o.BeginChild("pending")
	if o.JSON {
		o.String("topic", tp.Topic)
		o.Int("partition", int64(tp.Index))
	}
	o.Int("pending_offset", offset)
	o.Int("producer_id", producer)
	id := d.ids[producer]
	if id == "" && !o.JSON {
		id = "-"
	}
	o.String("transactional_id", id)
	o.Time("sent", timeOf(sentMs))
	o.End()
}

// transactionalIDs returns the transactional ids of the producers with pending offsets. It
// looks up all of them at once, because each look-up reads all ids.
func (d *groupDescription) transactionalIDs(pending []offsets.Pending) map[int64]string {
	ids := map[int64]string{}
	for i := range pending {
		ids[pending[i].ProducerID] = ""
	}
	if len(ids) == 0 { // an empty filter selects all
		return nil
	}
	for _, t := range d.view.store.Transactions().List(txn.Filter{ProducerIDs: slices.Collect(maps.Keys(ids))}) {
		ids[t.Producer.ID] = t.TransactionalID
	}
	return ids
}

// timeOf returns a time in ms as a time.Time, zero if it is negative.
func timeOf(ms int64) time.Time {
	if ms < 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// countBytesMax is how much is read at most to count records.
const countBytesMax = 64 << 20

// unreadRecords counts the records that a consumer has yet to read.
type unreadRecords struct {
	records      int64
	known, exact bool
}

func lagOf(l *log.Log, offset int64, i log.Isolation) (unreadRecords, error) {
	f := l.Frontiers()
	if offset < f.LogStart || offset > f.LogEnd {
		return unreadRecords{}, nil
	}
	m, err := l.Measure(offset, i)
	if err != nil {
		return unreadRecords{}, err
	}
	if m.Bytes > countBytesMax {
		return unreadRecords{records: max(m.Bound-offset, 0), known: true}, nil
	}
	n, err := recordsFrom(l, offset, i)
	return unreadRecords{n, true, true}, err
}

func (g unreadRecords) show(o *ui.Output) {
	switch {
	case o.JSON:
		o.OptionalInt("lag", g.records, g.known)
		o.OptionalBool("lag_exact", g.exact, g.known)
	case g.known && !g.exact:
		o.Cell("lag", fmt.Sprintf("~%d", g.records), true)
	default:
		o.OptionalInt("lag", g.records, g.known)
	}
}
