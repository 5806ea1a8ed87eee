package txn

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// Hanging is an ongoing transaction in a partition that no coordinator will end.
type Hanging struct {
	Partition storage.TopicPartition
	Producer  batch.Producer
	First     int64     // offset of its first batch, which limits the last stable offset
	Last      time.Time // timestamp of its last batch
}

// Hanging returns the ongoing transactions in partitions for which the transaction log
// does not list them. It returns only those older than age, because younger ones may just
// be beginning. 0 means the largest transaction timeout plus five minutes.
//
// Whether the transaction of an unknown producer is hanging is certain only if the whole
// transaction log is available. Otherwise Hanging omits these transactions, and returns
// an ErrUnavailable with the reason together with the others.
func (c *Coordinator) Hanging(ctx context.Context, age time.Duration) ([]Hanging, error) {
	if age == 0 {
		age = c.o.TimeoutMax + 5*time.Minute
	}
	missing, old := c.certain(ctx), c.o.Clock.Ago(age)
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
			case known && t.ends(tp), open.LastTimestamp > old:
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
func (c *Coordinator) owned(producer int64, tp storage.TopicPartition) (known, ends bool) {
	c.each(func(e *entry) {
		if e.t.Producer.ID == producer {
			known, ends = true, e.t.ends(tp)
		}
	})
	return known, ends
}

// ends reports whether the coordinator will end the transaction in a partition.
func (t *Transaction) ends(tp storage.TopicPartition) bool {
	return t.has(tp) && (t.State == Ongoing || t.State.decided())
}

// EndHanging aborts a hanging transaction in its partition, with the epoch that its
// producer has there. It returns when the last stable offset can advance. Errors:
// ErrInvalidState (the transaction is not ongoing any more, or belongs to a transactional
// id), ErrUnavailable (it may belong to an id that is not available, see Missing), those
// of the log, log.ErrReadOnly, ErrClosed.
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
