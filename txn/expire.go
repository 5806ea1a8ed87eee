package txn

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/internal/store/statetopic"
)

// expiryInterval is the interval between searches for unused ids.
const expiryInterval = time.Hour

// forgetExpired removes the transactional ids that were not used for Options.Expiration.
func (c *Coordinator) forgetExpired(ctx context.Context) {
	since := c.o.Clock.Ago(c.o.Expiration)
	ids := make([][]string, len(c.states))
	c.each(func(e *entry) {
		if decideExpire(e.subject(), since) && e.t.Producer.Epoch >= 0 {
			n := c.statePartitionOf(e.id)
			ids[n] = append(ids[n], e.id)
		}
	})
	for n, list := range ids {
		for len(list) > 0 && ctx.Err() == nil && !c.states[n].unsure.Load() {
			list = list[c.forget(ctx, n, list[:min(len(list), c.o.ExpiryBatch)], since):]
		}
	}
}

// forget writes tombstones for the ids of one partition that are still unused. It returns
// how many ids of the list it has processed.
func (c *Coordinator) forget(ctx context.Context, n int, ids []string, since int64) int {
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
