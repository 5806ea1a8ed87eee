package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/quorum"
	"github.com/oncelog/oncelog/internal/topic"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// The maintenance loop runs more often while there are appends, since a fast writer appends
// CheckpointBytes in a short time.
const (
	tickBusy = 100 * time.Millisecond
	tickIdle = time.Second
)

// maintenance is the state of the maintenance loop.
type maintenance struct {
	seen      map[topic.Partition]seen
	retention time.Time // of the last round
	expiry    time.Time
	clock     time.Time
}

// seen is what the loop last saw of one log.
type seen struct {
	log      *log.Log
	bytes    int64     // appended before its last checkpoint
	since    time.Time // when the first append after that was noticed; zero: there was none
	notUntil time.Time // no checkpoint before this time, after a failure
}

// maintain runs everything that is due by time, on one goroutine: checkpoints, retention,
// expiry of producers. An error is reported and the work tried again later; other partitions
// are not affected. It ends when background does.
func (c *Catalog) maintain() {
	timer := time.NewTimer(tickIdle)
	defer timer.Stop()
	m := &c.maintained
	m.seen = map[topic.Partition]seen{}
	m.retention, m.expiry, m.clock = time.Now(), time.Now(), time.Now()
	for {
		select {
		case <-timer.C:
		case <-c.full:
			c.tryFreeJournal(c.background)
			continue
		case <-c.background.Done():
			return
		}
		now := time.Now()
		c.tick(now)
		c.tryResolveDoubt()
		c.tryFreeJournal(c.background)
		c.regainRoom()
		busy := c.checkpointDue(now)
		if now.Sub(m.retention) >= c.o.RetentionInterval {
			m.retention = now
			c.retain()
		}
		if now.Sub(m.expiry) >= c.o.ExpiryInterval {
			m.expiry = now
			c.expire()
		}
		if now.Sub(m.clock) >= clockInterval {
			m.clock = now
			c.saveClock()
		}
		if busy {
			timer.Reset(min(tickBusy, c.o.CheckpointInterval))
		} else {
			timer.Reset(min(tickIdle, c.o.CheckpointInterval, c.o.RetentionInterval, c.o.ExpiryInterval))
		}
	}
}

// tick passes the time to the logs, unless Options.Log has a clock.
func (c *Catalog) tick(now time.Time) {
	c.saveClockAfterGap()
	if c.o.machineClock {
		c.workers.Tick(time.UnixMilli(c.o.Log.Clock.Correct(now.UnixMilli())))
	}
	if files := c.o.Log.Files; files != nil {
		files.SyncAndClose(nil)
	}
}

// checkpointDue makes the checkpoints that are due, and reports whether anything was appended
// since the last ones.
func (c *Catalog) checkpointDue(now time.Time) (busy bool) {
	list := c.serving()
	next := make(map[topic.Partition]seen, len(c.maintained.seen))
	var due []*partition
	for _, p := range list {
		s := c.maintained.seen[p.Partition]
		if s.log != p.log {
			s = seen{log: p.log}
		}
		appended := p.log.AppendedBytes()
		switch {
		case appended == s.bytes:
			s.since = time.Time{}
		case s.since.IsZero():
			s.since = now
		}
		waiting := !s.since.IsZero()
		busy = busy || waiting
		if waiting && !now.Before(s.notUntil) && (appended-s.bytes >= c.o.CheckpointBytes || now.Sub(s.since) >= c.o.CheckpointInterval) {
			due = append(due, p)
			s.bytes, s.since = appended, time.Time{}
		}
		if s.bytes > 0 || waiting {
			next[p.Partition] = s
		}
	}
	c.maintained.seen = next
	if len(due) == 0 {
		return busy
	}
	failed := c.checkpointSome(c.background, due)
	for tp, err := range failed {
		s := next[tp]
		s.bytes, s.notUntil = -1, now.Add(c.o.CheckpointInterval)
		next[tp] = s
		c.failed(tp, "checkpoint", err)
	}
	return busy
}

// serving returns the partitions that take appends. A failed one gets no maintenance until it
// is reopened.
func (c *Catalog) serving() []*partition {
	c.mu.RLock()
	defer c.mu.RUnlock()
	list := make([]*partition, 0, len(c.partitions))
	for _, p := range c.partitions {
		if p.log != nil && p.log.Failed() == nil {
			list = append(list, p)
		}
	}
	return list
}

// failedOf returns the error of a failed partition of the topic, or nil. What such a partition
// has in memory can only be recovered at the level that it was appended at.
func (c *Catalog) failedOf(name string) error {
	for _, p := range c.all() {
		if p.Topic == name && p.log != nil && p.log.Failed() != nil {
			return fmt.Errorf("%s: %w", p.Partition, p.log.Failed())
		}
	}
	return nil
}

// Work runs the background work that is due, if Options.Manual is set: flushes that no caller
// waits for, sealing and preparing segments, syncs that recovery has left.
func (c *Catalog) Work() {
	if c.o.ReadOnly {
		return
	}
	c.saveClockAfterGap()
	c.tryResolveDoubt()
	c.regainRoom()
	if j := c.journal(); j != nil {
		j.Run()
		c.tryFreeJournal(context.Background()) // also while Close waits for it
		j.Run()
	}
	c.workers.Run()
	c.workBehind()
}

// tryResolveDoubt resolves a change that is in doubt, and finishes a deletion that was. A
// failure is reported, and tried again at the next tick.
func (c *Catalog) tryResolveDoubt() {
	if !c.inDoubt.Load() || !c.changeMu.TryLock() {
		return
	}
	defer c.changeMu.Unlock()
	if err := c.changeable(); err != nil {
		c.failed(topic.Partition{}, "manifest", err)
		return
	}
	_ = c.finishDeletions("") // reports errors as events
}

// tryFreeJournal frees the closed half of the journal, unless another goroutine is doing that.
// A failure is reported, and tried again at the next tick.
func (c *Catalog) tryFreeJournal(ctx context.Context) {
	if !c.freeMu.TryLock() {
		return
	}
	defer c.freeMu.Unlock()
	if err := c.freeLocked(ctx); err != nil {
		c.failed(topic.Partition{}, "journal", err)
	}
}

// Checkpoint checkpoints all partitions that take appends, and records their points.
func (c *Catalog) Checkpoint(ctx context.Context) error {
	list := c.serving()
	slices.SortFunc(list, func(a, b *partition) int { return a.Compare(b.Partition) })
	return c.checkpointAll(ctx, list)
}

// checkpointSome checkpoints logs, records all their points with one rewrite of the files, and
// returns the errors by partition.
func (c *Catalog) checkpointSome(ctx context.Context, list []*partition) map[topic.Partition]error {
	errs := make([]error, len(list))
	_ = inParallel(len(list), c.o.Parallelism, func(i int) error {
		errs[i] = list[i].log.CheckpointTo(ctx, func(points log.Points) { c.enter(list[i], points) })
		return nil
	})
	err := c.recordPoints(ctx, list, true)
	failed := map[topic.Partition]error{}
	for i, p := range list {
		if e := errors.Join(errs[i], err); e != nil {
			failed[p.Partition] = e
		}
	}
	return failed
}

// recordPoints writes the points of all partitions, as Checkpoints.Write does, and then lets the
// logs of some rely on theirs.
func (c *Catalog) recordPoints(ctx context.Context, list []*partition, marks bool) error {
	points := make([]log.Points, len(list))
	for i, p := range list {
		points[i] = c.checkpoints.Get(p.Partition) // of a later partition only if this log is closed
	}
	if err := c.checkpoints.Write(ctx, marks); err != nil {
		return err
	}
	for i, p := range list {
		if p.log != nil {
			own(p.log).Recorded(points[i])
		}
	}
	return nil
}

// enter sets the points of a partition, unless it was deleted or opened again since: the name
// may belong to another one now.
func (c *Catalog) enter(p *partition, points log.Points) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.partitions[p.Partition] == p {
		c.checkpoints.Set(p.Partition, points)
	}
}

// checkpointAll is checkpointSome, with the errors joined.
func (c *Catalog) checkpointAll(ctx context.Context, list []*partition) error {
	var errs errorList
	for _, err := range c.checkpointSome(ctx, list) {
		errs.add(err)
	}
	return errs.join()
}

func (c *Catalog) retain() {
	if c.retentionHeld() {
		return
	}
	for _, p := range c.serving() {
		if err := c.retainLog(p.log); err != nil {
			c.failed(p.Partition, "retention", err)
		}
	}
	// TryLock, because Close waits for this goroutine with changeMu held.
	if !c.changeMu.TryLock() {
		return
	}
	defer c.changeMu.Unlock()
	if c.changeable() == nil {
		_ = c.finishDeletions("") // reports errors as events
	}
}

func (c *Catalog) expire() {
	for _, p := range c.serving() {
		p.log.ExpireProducers()
	}
}

// failed reports an error of background work, unless the store was closed or the topic
// deleted.
func (c *Catalog) failed(tp topic.Partition, what string, err error) {
	if errors.Is(err, log.ErrClosed) || errors.Is(err, quorum.ErrNotLeader) || c.background.Err() != nil {
		return
	}
	c.event(Event{Kind: storage.EventMaintenanceFailed, Partition: tp, File: what, Err: err})
}
