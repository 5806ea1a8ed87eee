package txn

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/store/statetopic"
)

// expiryInterval is the interval between searches for unused ids.
const expiryInterval = time.Hour

// forgetExpired removes the transactional ids that were not used for Options.Expiration.
func (c *Coordinator) forgetExpired(ctx context.Context) {
	since := c.o.Clock.Cutoff(c.o.Expiration)
	c.inBatches(ctx, since, decideExpire, c.forget)
	if since.HasStrays() {
		c.inBatches(ctx, since, decideRestamp, c.restamp)
	}
}

// inBatches passes the chosen ids of each partition to write, which returns how many it has processed.
func (c *Coordinator) inBatches(ctx context.Context, since clock.Cutoff, chosen func(subject, clock.Cutoff) bool,
	write func(ctx context.Context, n int, ids []string, since clock.Cutoff) int) {
	ids := make([][]string, len(c.states))
	c.each(func(e *entry) {
		if chosen(e.subject(), since) && e.t.Producer.Epoch >= 0 {
			n := c.statePartitionOf(e.id)
			ids[n] = append(ids[n], e.id)
		}
	})
	for n, list := range ids {
		for len(list) > 0 && ctx.Err() == nil && !c.states[n].unsure.Load() {
			list = list[write(ctx, n, list[:min(len(list), c.o.ExpiryBatch)], since):]
		}
	}
}

// restamp gives the present time to the ids of one partition whose time is still stray. The next search repeats what has
// failed.
func (c *Coordinator) restamp(ctx context.Context, n int, ids []string, since clock.Cutoff) int {
	now := c.now()
	renewed := func(e *entry) Transaction {
		t := e.t
		t.UpdatedMs = now
		t.V0 = t.V0 && c.writesV0()
		return t
	}
	dealt, _ := c.writeMany(ctx, n, c.states[n].log.Load(), ids, many{
		pending: Ongoing, // as in trim
		value: func(w *statetopic.Writer, e *entry) ([]byte, bool) {
			if !decideRestamp(e.subject(), since) {
				return nil, false
			}
			w.Value = AppendValue(w.Value[:0], new(renewed(e)))
			return w.Value, true
		},
		apply: func(e *entry, at int64) { e.apply(new(renewed(e)), at) },
	})
	return dealt
}

// forget writes tombstones for the ids of one partition that are still unused. It returns
// how many ids of the list it has processed.
func (c *Coordinator) forget(ctx context.Context, n int, ids []string, since clock.Cutoff) int {
	var gone []string
	dealt, _ := c.writeMany(ctx, n, c.states[n].log.Load(), ids, many{
		pending: Dead,
		value:   func(_ *statetopic.Writer, e *entry) ([]byte, bool) { return nil, decideExpire(e.subject(), since) },
		apply: func(e *entry, _ int64) {
			c.shard(e.id).forget(e)
			gone = append(gone, e.id)
		},
	})
	c.counters.expired.Add(int64(len(gone)))
	for _, id := range gone {
		c.o.Events(Event{Kind: EventExpired, TransactionalID: id})
	}
	return dealt
}
