package catalog

import (
	"cmp"
	"time"

	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/log"
)

// ProducerLimit returns the limit of the producer entries in all partitions. It has no maximum until a broker sets one.
func (c *Catalog) ProducerLimit() *producerstate.Limit { return &c.producers }

// forgetProducers forgets idle producers while the store has too many, in rounds that halve the required idle time.
// So the longest idle producers of the whole store go first. It returns the partitions that have lost any.
//
// Every node of a cluster does that on its own. The logs stay the same, because a follower never refuses a batch.
func (c *Catalog) forgetProducers() (changed []*partition) {
	limit := &c.producers
	if limit.HasRefusals() {
		left := 0
		for _, p := range c.serving() {
			left += own(p.log).ExpireRefusals()
		}
		limit.SetRefusals(left)
	}
	if !limit.IsCrowded() {
		return nil
	}
	partitions, least := c.serving(), limit.IdleMin()
	idle := cmp.Or(c.o.ProducerExpiration, log.DefaultProducerExpiration)
	for more := true; more && limit.IsCrowded(); {
		idle = max((idle / 2).Truncate(time.Millisecond), least)
		more = idle > least
		before := c.o.Log.Clock.SteadyAgo(idle)
		for _, p := range partitions {
			if own(p.log).ForgetProducers(idle, before) > 0 {
				changed = append(changed, p)
			}
		}
	}
	return changed
}

// forget forgets idle producers while the store has too many.
func (m *maintenance) forget() {
	for _, p := range m.c.forgetProducers() {
		p.noteRemovedProducers()
	}
}

// noteRemovedProducers makes a checkpoint due. Otherwise a crash would bring back the producers of a partition that
// has had no append since. Only maintenance calls it.
func (p *partition) noteRemovedProducers() {
	if p.seen.bytes == p.log.AppendedBytes() {
		p.seen.bytes--
	}
}
