package catalog

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
)

// uploaded refuses the partitions whose logs contradict what the store has uploaded. The table of segments
// is its own evidence, so every opening comes to the same verdict until the partition is repaired.
type uploaded struct {
	loader
	table *tier.Table
}

// uploaded returns the check for the logs of this loader. It refuses nothing on a cluster node, whose logs
// may be behind the table until the node has applied its entries again.
func (ld loader) uploaded() uploaded {
	return uploaded{ld, tier.NewTable(func() (*log.Log, error) {
		if c := ld.c; c.member == nil && c.Width(tier.StatePartition.Topic) > 0 {
			return c.Partition(tier.StatePartition)
		}
		return nil, nil
	})}
}

// checkAll checks all partitions during startup.
func (u uploaded) checkAll() {
	// Without the table only the recovery points protect the offsets. Tiered storage reports its error.
	if keys, _ := u.table.Keys(); len(keys) == 0 {
		return
	}
	c := u.c
	for _, p := range c.all() {
		if next := u.check(p); next != p {
			c.place(next)
		}
	}
}

// check returns a partition that was just opened, or the refused one that takes its place. Readers of a
// refused partition get its uploaded offsets from the bucket.
func (u uploaded) check(p *partition) *partition {
	next := *p
	if p.log != nil {
		u.noteUploads(p.log)
		err := u.table.Check(p.log)
		if !errors.Is(err, tier.ErrShortLog) && !errors.Is(err, tier.ErrOtherRecords) {
			return p // tiered storage repeats a check that has failed, and reports the error
		}
		err = errors.Join(fmt.Errorf("%s: %w", p.Partition, err), p.log.Abandon())
		c := u.c
		t := c.entry(p.Topic)
		next.log = nil
		next.around, next.err = u.readAround(datadir.StoredPartition{Partition: p.Partition, Topic: t}, repairable(c.dir, err))
	}
	if next.around == nil {
		return &next
	}
	err := u.table.Check(next.around)
	if errors.Is(err, tier.ErrOtherRecords) {
		next.around, next.err = nil, errors.Join(next.err, next.around.Abandon())
	} else if x, e := u.table.Extent(tier.KeyOf(next.around)); e == nil {
		owner.Inside(next.around).Tier().Extend(x.End, err)
	}
	return &next
}

// noteUploads makes the readers of a log with uploaded segments ask the bucket for the offsets of empty batches.
// An old or rebuilt manifest does not show that the topic is tiered.
func (u uploaded) noteUploads(l *log.Log) {
	if x, _ := u.table.Extent(tier.KeyOf(l)); x.Segments > 0 { // tiered storage reports the error of the table
		owner.Inside(l).Tier().NoteUploads()
	}
}
