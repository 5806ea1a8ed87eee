package txn

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// Hanging is an ongoing transaction in a partition that no coordinator will end.
type Hanging struct {
	Partition log.TopicPartition
	Producer  batch.Producer
	// First is the offset of the transaction's first batch. The last stable offset cannot pass it.
	First int64
	// Last is the timestamp of the transaction's last batch.
	Last time.Time
}

// Hanging returns the transactions that are ongoing in a partition although the transaction log does not list
// them there. It returns only those whose last batch is older than age, because younger ones may just be
// beginning. An age of 0 means Options.TimeoutMax plus five minutes.
//
// If a part of the transaction log is unavailable, Hanging cannot know whether the transaction of an unknown producer
// is hanging. It then omits such transactions, and returns the others together with an error that wraps
// ErrUnavailable.
func (c *Coordinator) Hanging(ctx context.Context, age time.Duration) ([]Hanging, error) {
	if age == 0 {
		age = c.o.TimeoutMax + 5*time.Minute
	}
	missing, old := c.certain(ctx), c.o.host.Clock.Cutoff(age)
	ids := c.producers()
	var found []Hanging
	doubt := false
	for tp := range c.p.All() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		l, err := c.p.Partition(tp)
		if err != nil {
			continue
		}
		for _, open := range l.Ongoing() {
			t, known := ids[open.Producer.ID]
			switch {
			case known && t.ends(tp), !old.IsOld(open.LastTimestamp):
			case !known && missing != nil:
				doubt = true
			default:
				found = append(found, Hanging{Partition: tp, Producer: open.Producer, First: open.First, Last: time.UnixMilli(open.LastTimestamp)})
			}
		}
	}
	if doubt {
		return found, missing
	}
	return found, nil
}

// producers returns the transactions of all ids, by producer id.
func (c *Coordinator) producers() map[int64]Transaction {
	ids := map[int64]Transaction{}
	c.each(func(e *entry) {
		t := e.t
		t.Partitions = slices.Clone(t.Partitions)
		ids[t.Producer.ID] = t
	})
	return ids
}

// owned reports whether a transactional id has the producer id, and whether the
// coordinator will end its ongoing transaction in a partition.
func (c *Coordinator) owned(producer int64, tp log.TopicPartition) (known, ends bool) {
	c.each(func(e *entry) {
		if e.t.Producer.ID == producer {
			known, ends = true, e.t.ends(tp)
		}
	})
	return known, ends
}

// ends reports whether the coordinator will end the transaction in a partition.
func (t *Transaction) ends(tp log.TopicPartition) bool {
	return t.has(tp) && (t.State == Ongoing || t.State.decided())
}

// EndHanging aborts a transaction that Hanging has returned. It appends a marker with the epoch that the
// producer has in that partition, and returns when the marker is as durable as the partition requires.
//
// It returns ErrInvalidState if the transaction is no longer ongoing, or if it belongs to a transactional id through
// which the coordinator will end it. It returns ErrUnavailable if the transaction may belong to an id that is
// unavailable. The other errors are those of Participants.Partition and log.Log.AppendMarker, log.ErrReadOnly and
// ErrClosed.
func (c *Coordinator) EndHanging(ctx context.Context, h Hanging) error {
	if err := c.writable(); err != nil {
		return err
	}
	l, err := c.p.Partition(h.Partition)
	if err != nil {
		return err
	}
	info, known := l.Producer(h.Producer.ID)
	if !known || info.TxnFirst < 0 || info.TxnFirst != h.First { // otherwise a part of a later transaction would be aborted
		return fmt.Errorf("%w: producer %d has no ongoing transaction in %s that began at offset %d", ErrInvalidState, h.Producer.ID, h.Partition, h.First)
	}
	missing := c.certain(ctx)
	switch known, ends := c.owned(h.Producer.ID, h.Partition); {
	case ends:
		return fmt.Errorf("%w: the transaction of producer %d in %s is not hanging: its transactional id ends it", ErrInvalidState, h.Producer.ID, h.Partition)
	case !known && missing != nil:
		return missing
	}
	m := batch.Marker{Producer: info.Producer, CoordinatorEpoch: max(info.CoordinatorEpoch, 0), Timestamp: c.now()}
	_, err = l.AppendMarker(ctx, m, log.MarkerOptions{})
	return err
}
