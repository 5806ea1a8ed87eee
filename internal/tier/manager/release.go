package manager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log"
)

// expired returns the offset below which local retention keeps no segment.
func (m *Manager) expired(ctx context.Context, p partition) (int64, error) {
	c := p.config
	return owner.Inside(p.log).Tier().Expired(ctx, cmp.Or(c.LocalRetentionAge, c.RetentionAge), cmp.Or(c.LocalRetentionBytes, c.RetentionBytes), m.o.RetentionInterval)
}

// releaser checks in the bucket of this node that it has the records of local segments, and then removes these.
// No node relies on the check of another one, or on one from before it started: that may have seen another bucket.
//
// The leader also applies local retention. It decides for all nodes, so that they need neither the same clock nor
// the same segments, and so that it knows below which offset records may be in the bucket only.
type releaser struct {
	m        *Manager
	leads    bool
	setbacks setbacks
	slow     stragglers
	admitted atomic.Int64 // when a follower last found that its bucket is that of the store, in ms
	failed   bool         // the last run has ended with an error of the whole store; only runs use it
}

func (r *releaser) run(ctx context.Context, all bool) (err error) {
	m := r.m
	defer func() { _, r.failed = errors.AsType[storeError](err) }()
	if !r.leads && m.owner.valid.Load() != nil { // the node has become the leader
		return nil
	}
	session := sync.OnceValues(func() (tier.Session, error) { return r.session(ctx) })
	isDue := !r.leads && m.o.Clock.Time().Sub(time.UnixMilli(r.admitted.Load())).Abs() >= m.claimInterval()
	// After a failure, the run waits for the bucket itself. Unfinished work would look like a recovery, and end the back-off.
	if isDue || r.failed && !all {
		if _, err := session(); err != nil {
			return err
		}
	}
	return m.newPass(r.setbacks, all).each(ctx, func(p partition) error {
		return r.slow.do(ctx, p.key, all, func() error {
			until, err := r.until(ctx, p)
			for more := err == nil; more; {
				// Checking a backlog takes long, and the disk may be full.
				if more, err = r.releaseSome(ctx, session, p, until); more {
					err = m.removeFrom(ctx, p)
					more = err == nil
				}
			}
			return errors.Join(err, m.removeFrom(ctx, p))
		})
	})
}

// releaseTask returns the task of a releaser for a leader or a follower.
func (m *Manager) releaseTask(what string, leads bool) *task {
	r := &releaser{m: m, leads: leads, setbacks: setbacks{}}
	r.slow.patience, r.slow.results = min(m.o.Interval, patienceMax), map[tier.Key]chan error{}
	return &task{what: what, interval: m.o.Interval, run: r.run, follows: !leads, end: r.slow.group.Wait}
}

// session returns the access to the bucket, after a new look at its claims. The leader also brings its claim up to
// date, so that a state topic which loses the records of removed segments is noticed.
func (r *releaser) session(ctx context.Context) (tier.Session, error) {
	m := r.m
	if r.leads {
		s, err := m.owner.renewed(ctx)
		return s, ofStore(err)
	}
	r.admitted.Store(0)
	if err := m.Check(ctx); err != nil {
		return tier.Session{}, ofStore(err)
	}
	if err := m.checkUnproved(ctx); err != nil {
		return tier.Session{}, ofStore(err)
	}
	r.admitted.Store(m.now())
	return tier.Session{Bucket: m.bucket}, nil
}

// until returns the offset below which the local segments should go.
func (r *releaser) until(ctx context.Context, p partition) (until int64, err error) {
	m := r.m
	if r.leads {
		if err = m.state.reconcile(p.log); err == nil && p.uploads() {
			until, err = m.expired(ctx, p)
		}
	}
	if err != nil || !p.tiered {
		return 0, err
	}
	x, err := m.o.Table.Extent(p.key)
	for s := range p.log.Segments() {
		if s.Base > x.Released {
			break
		}
		until = max(until, s.Base)
	}
	return until, err
}

// uploads reports whether the topic has its segments uploaded now.
func (p *partition) uploads() bool { return p.config.Tiered && !p.config.TierPaused }

// releaseCount is how many segments are checked for one record.
const releaseCount = 16

// releaseSome checks some more segments below until, and raises the released offset to their end. It reports
// whether there may be more. The upload may have been long ago, so the leader checks the objects again too.
func (r *releaser) releaseSome(ctx context.Context, session func() (tier.Session, error), p partition, until int64) (more bool, err error) {
	m := r.m
	from := max(owner.Inside(p.log).LocalStart(), m.verifiedTo(p.key))
	if from >= until {
		return false, nil
	}
	checked := from
	for n := 0; n < releaseCount && checked < until && err == nil; n++ {
		var next int64
		if next, err = r.check(ctx, session, p, checked); next == checked {
			break
		}
		checked = min(next, until)
	}
	if checked == from {
		return false, err
	}
	if r.leads {
		if err := m.owner.cover(ctx, p.key); err != nil {
			return false, ofStore(err)
		}
		recorded, recordErr := m.recordRelease(ctx, p, from, checked)
		if !recorded {
			return false, errors.Join(err, recordErr)
		}
	} else if err := m.checkUnproved(ctx); err != nil { // the session may be older than the upload
		return false, ofStore(err)
	}
	m.verified.Store(p.key, checked)
	return err == nil, err
}

// recordRelease raises the released offset to next, unless the segments from an offset on were retired meanwhile.
func (m *Manager) recordRelease(ctx context.Context, p partition, from, next int64) (recorded bool, err error) {
	err = m.state.update(ctx, func(int64) ([]tier.Record, error) {
		x, err := m.o.Table.Extent(p.key)
		if recorded = x.Released >= next; recorded || err != nil {
			return nil, err
		}
		covers, err := m.o.Table.Covers(p.key, max(from, p.log.Frontiers().LogStart), next)
		if recorded = covers && !owner.Inside(p.log).Ended() && m.isTiered(p.log); !recorded {
			return nil, err
		}
		return []tier.Record{tier.Released(p.key, next)}, nil
	})
	return recorded && err == nil, err
}

// check verifies that the bucket has the local records from an offset on, and returns where it has got. The leader
// reads every byte, since the object is about to become the only copy, and uploads again what the bucket has lost.
//
// Followers read only the index and the last block, so that a cluster downloads each segment once.
func (r *releaser) check(ctx context.Context, session func() (tier.Session, error), p partition, from int64) (next int64, err error) {
	m := r.m
	e, found, err := m.o.Table.Entry(p.key, from)
	if !found {
		return from, err
	}
	s, err := session()
	if err != nil {
		return from, err
	}
	j, wrong := &job{log: p.log, next: e.Next, replaces: e.Name}, error(nil)
	if e.Base > max(from, p.log.Frontiers().LogStart) {
		j = gapJob(p.log, from, e.Base)
		wrong = fmt.Errorf("%s has no record for the offsets %d to %d", tier.StatePartition, from, e.Base-1)
	} else if wrong = r.verify(ctx, s, e.Segment().Info); wrong != nil && !errors.Is(wrong, object.ErrDamaged) {
		return from, ofRequest(wrong)
	} else if wrong == nil && localBytes(p.log, &e) <= e.Size {
		return e.Next, nil
	} else if wrong == nil { // someone has put back records for which a repair had left empty batches
		wrong = fmt.Errorf("the disk has records that %v lacks", e.Name)
	} else if !hasRecords(p.log, &e) {
		return from, ofRequest(fmt.Errorf("%w; this disk has only some of its records, and keeps them: put the object back, or delete the records below offset %d", wrong, e.Next))
	}
	if !r.leads || !p.uploads() {
		return from, ofRequest(fmt.Errorf("%w; this node keeps its own copy of the records", wrong))
	}
	if err := m.reupload(ctx, s, j, wrong); !j.recorded {
		return from, err
	}
	return j.next, nil
}

// checksMax is the number of segments that the leader reads back at once.
const checksMax = stragglersMax + 1

// CheckMemory returns the memory with which the leader reads segments back, for a value of Options.CacheBytes. Each
// check has its own part of it, so that an object that does not answer holds up no other.
func CheckMemory(cacheBytes int64) int64 {
	return checksMax * min(cmp.Or(cacheBytes/16, object.VerifyMemory), object.VerifyMemory)
}

// verify reads a segment back: all of it on the leader, and only its end on another node.
func (r *releaser) verify(ctx context.Context, s tier.Session, info object.Info) error {
	if !r.leads {
		return object.Verify(ctx, s.Bucket, info, false)
	}
	return object.VerifyWithin(ctx, s.Bucket, info, CheckMemory(r.m.o.CacheBytes)/checksMax)
}

// isTiered reports whether the topic of a log has tiered storage turned on now.
func (m *Manager) isTiered(l *log.Log) bool {
	c, _ := m.o.Store.TopicConfig(l.Partition().Topic)
	return c.Tiered
}

// verifiedTo returns the offset below which this node has checked the released segments of a partition.
func (m *Manager) verifiedTo(k tier.Key) int64 {
	found, _ := m.verified.Load(k)
	offset, _ := found.(int64)
	return offset
}

// remove removes the local segments that are released and checked. It makes no request.
func (m *Manager) remove(ctx context.Context, _ bool) error {
	return m.each(ctx, func(p partition) error { return m.removeFrom(ctx, p) })
}

func (m *Manager) removeFrom(ctx context.Context, p partition) error {
	x, err := m.o.Table.Extent(p.key)
	local, verified := owner.Inside(p.log).LocalStart(), m.verifiedTo(p.key)
	if verified <= local {
		m.verified.CompareAndDelete(p.key, verified)
	}
	until := min(x.Released, verified)
	if err != nil || !p.tiered || until <= local {
		return err
	}
	// With os durability the table shows records that a power loss would take back.
	if _, err := m.o.Table.Settle(ctx); err != nil {
		return ofStore(err)
	}
	// A node that crashes has the state topic only up to its recovery point, until it has applied the entries again.
	if m.o.Cluster != nil {
		state, err := m.o.Store.StateLog(tier.StatePartition)
		if err == nil {
			err = owner.Inside(state).Tier().Persist(ctx)
		}
		if err != nil {
			return ofStore(err)
		}
	}
	return owner.Inside(p.log).Tier().Release(ctx, until)
}
