package txn

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/plant"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/log"
)

// orphan is a producer with ongoing transactions in partitions for which the transaction
// log does not list them, so that no request would end them.
type orphan struct {
	producer   int64  // id
	id         string // transactional id, "" if unknown
	partitions []topic.Partition
}

// sweep aborts the orphaned transactions of some ids. With whole set these are all ids, and
// the transactions of other producers are orphaned too. It leaves those of producers with ids
// that this coordinator has not assigned to the operator; see Hanging.
func (c *Coordinator) sweep(ctx context.Context, of func(*entry) bool, whole bool) error {
	found, err := c.orphans(ctx, of, whole)
	if err != nil {
		return err
	}
	for _, o := range found {
		epoch, err := c.raise(ctx, o)
		if err != nil {
			return err
		}
		for _, tp := range o.partitions {
			if err := c.endOrphan(o, tp, epoch); err != nil {
				c.o.Events(Event{Kind: EventMarkerFailed, TransactionalID: o.id, Producer: o.producer, Partition: tp, Err: err})
				continue
			}
			c.o.Events(Event{Kind: EventOrphanEnded, TransactionalID: o.id, Producer: o.producer, Partition: tp})
		}
	}
	return nil
}

func (c *Coordinator) endOrphan(o orphan, tp topic.Partition, epoch int16) error {
	l, err := c.p.Partition(tp)
	if err != nil {
		return err
	}
	m := batch.Marker{Producer: batch.Producer{ID: o.producer, Epoch: epoch}, Timestamp: c.now()}
	if info, known := l.Producer(o.producer); known {
		m.CoordinatorEpoch = max(info.CoordinatorEpoch, 0)
	}
	_, err = l.AppendMarker(c.background, m, log.MarkerOptions{NoWait: true})
	if err != nil || o.id == "" {
		return err
	}
	// If a crash took this marker, that of the next commit of the id would end the orphan.
	return c.orderPartitions(c.background, o.id, []topic.Partition{tp}, false)
}

// orphans returns the orphaned transactions in order of producer ids.
func (c *Coordinator) orphans(ctx context.Context, of func(*entry) bool, whole bool) ([]orphan, error) {
	ids := map[int64]*entry{}
	c.each(func(e *entry) {
		if of(e) {
			ids[e.t.Producer.ID] = e
		}
	})
	found := map[int64]*orphan{}
	for tp := range c.p.All() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		l, err := c.p.Partition(tp)
		if err != nil {
			continue // the next Open checks it
		}
		for _, open := range l.Ongoing() {
			e := ids[open.Producer.ID]
			if e == nil && !(whole && c.p.Reserved(open.Producer.ID)) || e != nil && e.t.lists(tp, open.Producer.Epoch) {
				continue
			}
			o := found[open.Producer.ID]
			if o == nil {
				o = &orphan{producer: open.Producer.ID}
				found[o.producer] = o
			}
			if e != nil {
				o.id = e.id
			}
			o.partitions = append(o.partitions, tp)
		}
	}
	list := make([]orphan, 0, len(found))
	for _, o := range found {
		list = append(list, *o)
	}
	slices.SortFunc(list, func(a, b orphan) int { return int(min(max(a.producer-b.producer, -1), 1)) })
	return list, nil
}

// lists reports whether the end of t ends an ongoing transaction in a partition with that epoch.
func (t *Transaction) lists(tp topic.Partition, epoch int16) bool {
	return t.ends(tp) && (t.wroteAt(epoch) || plant.Enabled && plant.Is(plant.SweepLate) && epoch == t.Producer.Epoch)
}

// raise returns the epoch for the markers of an orphan. It is above all epochs of the
// producer in the transaction log and in any partition, which fences the producer. For a
// known id, the transaction log durably has the epoch before a marker is written.
func (c *Coordinator) raise(ctx context.Context, o orphan) (epoch int16, err error) {
	known := int16(batch.None)
	for tp := range c.p.All() {
		if l, err := c.p.Partition(tp); err == nil {
			if info, there := l.Producer(o.producer); there {
				known = max(known, info.Producer.Epoch)
			}
		}
	}
	if o.id == "" {
		return min(known, lastEpoch-1) + 1, nil
	}
	d, at, err := c.change(ctx, o.id, func(s subject) (d decision, err error) {
		d, epoch = decideRaise(s, known, !c.o.TV1, c.now())
		return d, nil
	})
	if err == nil && d.log {
		err = c.wait(ctx, []position{at}, log.DurabilityDefault)
	}
	if err != nil {
		return 0, fmt.Errorf("raise the epoch of %q: %w", o.id, err)
	}
	if d.target.State == PrepareAbort {
		c.completeUnattended(o.id, false)
	}
	return epoch, nil
}
