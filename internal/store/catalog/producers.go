package catalog

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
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
			left += owner.Inside(p.log).ExpireRefusals()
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
		before := c.o.Clock.SteadyAgo(idle)
		for _, p := range partitions {
			if owner.Inside(p.log).ForgetProducers(idle, before) > 0 {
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
	if p.seen.bytes == owner.Inside(p.log).AppendedBytes() {
		p.seen.bytes--
	}
}

// ownProducers has the ids of the idempotent producers that live in this process. They end with the store, and so cannot
// retry a batch in the next run. A program that runs for milliseconds would otherwise leave one in each run, for longer
// than it will ever have run in all.
type ownProducers struct {
	mu     sync.Mutex // leaf
	ranges []idRange  // in the order of their creation

	areKept atomic.Bool // see KeepOwnProducers
}

type idRange struct{ first, last int64 }

// ownRangesMax limits the memory of ownProducers. A run that needs more is long enough for producers to expire.
const ownRangesMax = 64

// NoteOwnProducer records that a producer without a transactional id ends with the store.
func (c *Catalog) NoteOwnProducer(id int64) {
	o := &c.shutdown.ownProducers
	o.mu.Lock()
	defer o.mu.Unlock()
	if n := len(o.ranges); n > 0 && o.ranges[n-1].last == id-1 {
		o.ranges[n-1].last = id
	} else if n < ownRangesMax {
		o.ranges = append(o.ranges, idRange{id, id})
	}
}

// KeepOwnProducers records that the program knows the id of such a producer, so that none of this run is certain to end.
func (c *Catalog) KeepOwnProducers() { c.shutdown.ownProducers.areKept.Store(true) }

// shedProducers removes the producers that end with the store, or have expired. The logs must refuse appends by now, so
// that no retry can come afterwards. In a cluster the other nodes go on, and producers expire there as usual.
func (s *shutdown) shedProducers(list []*partition) {
	if s.c.member != nil {
		return
	}
	s.ownProducers.mu.Lock()
	ranges := slices.Clone(s.ownProducers.ranges)
	s.ownProducers.mu.Unlock()
	if s.ownProducers.areKept.Load() {
		ranges = nil
	}
	hasEnded := func(id int64) bool {
		return slices.ContainsFunc(ranges, func(r idRange) bool { return r.first <= id && id <= r.last })
	}
	for _, p := range list {
		if p.serves() {
			owner.Inside(p.log).ShedProducers(hasEnded)
		}
	}
}
