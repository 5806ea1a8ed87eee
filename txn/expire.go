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
//
// The id of a store's open producer stays. Otherwise that producer could not find out that another one has had the id
// meanwhile, and would fence its successor. A producer that is created during the search has just used its id.
func (c *Coordinator) forgetExpired(ctx context.Context) {
	since := c.o.host.Clock.Cutoff(c.o.Expiration)
	var open map[string]bool
	if c.store != nil {
		open = c.store.OpenIDs()
	}
	c.inBatches(ctx, since, open, decideExpire, c.forget)
	if since.HasStrays() {
		c.inBatches(ctx, since, nil, decideRestamp, c.restamp)
	}
}

// inBatches passes the chosen ids of each partition to write, which returns how many it has processed. It leaves
// out those of except.
func (c *Coordinator) inBatches(ctx context.Context, since clock.Cutoff, except map[string]bool, chosen func(subject, clock.Cutoff) bool,
	write func(ctx context.Context, n int, ids []string, since clock.Cutoff) int) {
	ids := make([][]string, len(c.states))
	c.each(func(e *entry) {
		if chosen(e.subject(), since) && e.t.Producer.Epoch >= 0 && !except[e.id] {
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
