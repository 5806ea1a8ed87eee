package catalog

import (
	"errors"
	"time"

	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/storage"
)

// The maintenance loop runs more often while there are appends, since a fast writer appends
// CheckpointBytes in a short time.
const (
	tickBusy = 100 * time.Millisecond
	tickIdle = time.Second
)

// backlogLimit returns the backlog of all partitions below which appends are throttled to stay. It is the amount at
// which the kernel would start large writes of its own. A much lower one would throttle short bursts.
func backlogLimit() int64 {
	const least, usual = 512 << 20, 2 << 30
	if threshold, known := vfs.DirtyThreshold(); known {
		return max(threshold, least)
	}
	return usual
}

// maintenance is the loop that does the periodic work. Only its goroutine uses the fields.
type maintenance struct {
	c      *Catalog
	expiry time.Time // of the last round
	clock  time.Time
}

// seen is what the loop last saw of one log.
type seen struct {
	bytes    int64     // appended before its last checkpoint
	since    time.Time // when the first append after that was noticed; zero: there was none
	notUntil time.Time // no checkpoint before this time, after a failure
	// early is set if the journal lacked some of those bytes, so that the checkpoint may have left them out.
	early bool
}

// run starts retention and the freeing of the journal, and does everything else that is due by time: checkpoints, and the
// expiry of producers. An error is reported and the work tried again later; other partitions
// are not affected. It ends when background does.
func (m *maintenance) run() {
	c := m.c
	timer := time.NewTimer(tickIdle)
	defer timer.Stop()
	m.expiry, m.clock = time.Now(), time.Now()
	c.loop.Go(m.keepRetained)
	c.loop.Go(func() { c.space.queue.Serve(c.background) })
	for {
		select {
		case <-timer.C:
		case <-c.background.Done():
			return
		}
		now := time.Now()
		m.tick(now)
		c.tryResolveDoubt()
		c.regainRoom()
		busy := m.checkpointDue(now)
		if now.Sub(m.expiry) >= c.o.ExpiryInterval {
			m.expiry = now
			m.expire()
		}
		if now.Sub(m.clock) >= clockInterval {
			m.clock = now
			c.clock.save()
		}
		if busy {
			timer.Reset(min(tickBusy, c.o.CheckpointInterval))
		} else {
			timer.Reset(min(tickIdle, c.o.CheckpointInterval, c.o.RetentionInterval, c.o.ExpiryInterval))
		}
	}
}

// tick passes the time to the logs, unless Options.Log has a clock.
func (m *maintenance) tick(now time.Time) {
	c := m.c
	c.clock.saveAfterGap()
	if c.o.machineClock {
		c.workers.Tick(time.UnixMilli(c.o.Log.Clock.Correct(now.UnixMilli())))
	}
	if files := c.o.Log.Files; files != nil {
		files.SyncAndClose(nil)
	}
}

// checkpointDue makes the checkpoints that are due, and reports whether anything was appended
// since the last ones.
func (m *maintenance) checkpointDue(now time.Time) (busy bool) {
	c := m.c
	var due []*partition
	for _, p := range c.serving() {
		s := &p.seen
		appended := p.log.AppendedBytes()
		switch {
		case appended == s.bytes:
			s.since = time.Time{}
		case s.since.IsZero():
			s.since = now
		}
		waiting := !s.since.IsZero()
		busy = busy || waiting || s.early
		isDue := s.early && !awaitsJournal(p.log) // No later append will cause the checkpoint of the rest.
		if waiting {
			isDue = !now.Before(s.notUntil) && (appended-s.bytes >= c.o.CheckpointBytes || now.Sub(s.since) >= c.o.CheckpointInterval)
		}
		if isDue {
			due = append(due, p)
			s.bytes, s.since, s.early = appended, time.Time{}, awaitsJournal(p.log)
		}
	}
	if len(due) == 0 {
		return busy
	}
	failed := c.checkpointSome(c.background, due)
	for _, p := range due {
		if err := failed[p.Partition]; err != nil {
			p.seen.bytes, p.seen.notUntil = -1, now.Add(c.o.CheckpointInterval)
			c.failed(p.Partition, "checkpoint", err)
		}
	}
	return busy
}

// awaitsJournal reports whether a log has records that its journal lacks.
func awaitsJournal(l *log.Log) bool {
	f := l.Frontiers()
	return l.Ordered() && f.Durable < f.LogEnd
}

// Work runs the background work that is due, if Options.Manual is set: flushes that no caller
// waits for, sealing and preparing segments, syncs that recovery has left.
func (c *Catalog) Work() {
	if c.o.ReadOnly {
		return
	}
	if c.o.Manual { // Otherwise the file belongs to the maintenance loop.
		c.clock.saveAfterGap()
	}
	c.tryResolveDoubt()
	c.regainRoom()
	if j := c.journal(); j != nil {
		j.Run()
		c.space.queue.RunDue()
		j.Run()
	}
	c.sweepApplied(c.background)
	c.workers.Run()
	c.deferred.work()
}

func (m *maintenance) expire() {
	for _, p := range m.c.serving() {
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
