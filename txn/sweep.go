package txn

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// orphan is a producer with ongoing transactions in partitions for which the transaction
// log does not list them, so that no request would end them.
type orphan struct {
	producer   int64  // id
	id         string // transactional id, "" if unknown
	partitions []topic.Partition
}

// sweep aborts the orphaned transactions of some ids in some partitions. With whole set these are
// all ids, and the transactions of other producers are orphaned too. It leaves those of producers
// with ids that this coordinator has not assigned to the operator; see Hanging.
func (c *Coordinator) sweep(ctx context.Context, in iter.Seq[topic.Partition], of func(*entry) bool, whole bool) error {
	found, err := c.orphans(ctx, in, of, whole)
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
	return c.orderPartitions(c.background, c.statePartitionOf(o.id), &partitionList{names: []topic.Partition{tp}}, false)
}

// ongoing is a transaction that a partition had at some time.
type ongoing struct {
	partition topic.Partition
	log       *log.Log
	epoch     int16
	first     int64
}

// orphans returns the orphaned transactions in order of producer ids. Requests may run meanwhile:
// a transaction is listed before its first batch and until its marker, so one that a partition
// has both before and after the ids were looked at is not mistaken for an orphan.
func (c *Coordinator) orphans(ctx context.Context, in iter.Seq[topic.Partition], of func(*entry) bool, whole bool) (list []orphan, err error) {
	open := map[int64][]ongoing{}
	for tp := range in {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		l, err := c.p.Partition(tp)
		if err != nil {
			continue // it is swept when it is reopened
		}
		for _, t := range l.Ongoing() {
			open[t.Producer.ID] = append(open[t.Producer.ID], ongoing{tp, l, t.Producer.Epoch, t.First})
		}
	}
	ids := map[int64]string{}
	c.each(func(e *entry) {
		if p := e.t.Producer.ID; len(open[p]) > 0 && of(e) {
			ids[p] = e.id
			open[p] = slices.DeleteFunc(open[p], func(t ongoing) bool { return e.t.lists(t.partition, t.epoch) })
		}
	})
	for _, p := range slices.Sorted(maps.Keys(open)) {
		o := orphan{producer: p, id: ids[p]}
		for _, t := range open[p] {
			if info, known := t.log.Producer(p); known && info.TxnFirst == t.first {
				o.partitions = append(o.partitions, t.partition)
			}
		}
		if len(o.partitions) > 0 && (o.id != "" || whole && c.p.Reserved(p)) {
			list = append(list, o)
		}
	}
	return list, nil
}

// lists reports whether the end of t ends an ongoing transaction in a partition with that epoch.
func (t *Transaction) lists(tp topic.Partition, epoch int16) bool {
	return t.ends(tp) && t.wroteAt(epoch)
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
		if s.Transaction == nil || s.pending != pendingNone && s.pending != pendingRenewal && !s.State.decided() {
			return d, ErrConcurrent
		}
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
		c.completeUnattended(ctx, o.id, false)
	}
	return epoch, nil
}
