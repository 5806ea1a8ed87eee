package catalog

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// maintenance is the task that makes checkpoints and expires producers. Only its runs use the fields.
type maintenance struct {
	c *Catalog
	// now is the machine's clock, or that of the logs with Options.Manual. It can go back, so only the distance
	// between two of its times counts.
	now func() time.Time

	lastRound, lastLook, lastExpiry, lastClockSave time.Time

	// The results of the last look at the logs.
	isBusy    bool // There are appends that no checkpoint covers.
	isFilling bool // A log may need a checkpoint for its bytes within tickIdle.
}

func newMaintenance(c *Catalog) *maintenance {
	m := &maintenance{c: c, now: time.Now}
	if c.o.Manual {
		m.now = c.o.Log.Now
	}
	now := m.now()
	m.lastRound, m.lastClockSave = now, now
	m.lastExpiry = now.Add(-c.o.ExpiryInterval) // Producers may have been idle in earlier runs, and this one may be short.
	return m
}

// Maintenance runs more often while there are appends, since a fast writer appends
// CheckpointBytes in a short time.
const (
	tickBusy = 100 * time.Millisecond
	tickIdle = time.Second
)

// fillingShare is the share of Options.CheckpointBytes from which on a log is watched at each tickBusy. A log that gets
// less than that in one tickBusy does not reach CheckpointBytes in one tickIdle.
const fillingShare = 16

// seen is what maintenance last saw of one log.
type seen struct {
	bytes    int64     // appended before its last checkpoint; less if the log needs another one anyway
	failedAt time.Time // of the last checkpoint that failed; until an interval has passed, bytes cause no other
	// early is set if bytes have caused the last checkpoint, and the journal lacked some of them. The checkpoint may
	// have left those out.
	early bool
}

// run does what is due by time. An error is reported and the work tried again later; other partitions are not
// affected.
func (m *maintenance) run(context.Context) {
	c := m.c
	now := m.now()
	c.tick(now)
	c.endShortages()
	m.forget()
	if m.isLookDue(now) {
		m.isBusy = m.checkpointDue(now)
		m.lastLook = now
	}
	if hasPassed(c.o.ExpiryInterval, m.lastExpiry, now) {
		m.lastExpiry = now
		m.expire()
	}
	if hasPassed(clockInterval, m.lastClockSave, now) {
		m.lastClockSave = now
		c.clock.save()
	}
}

// isLookDue reports whether a run must look at all logs. That takes time in a large store, so a trickle of appends
// causes no more looks than an idle store gets.
func (m *maintenance) isLookDue(now time.Time) bool {
	o := &m.c.o
	return o.Manual || m.isFilling || hasPassed(tickIdle, m.lastLook, now) || hasPassed(o.CheckpointInterval, m.lastRound, now)
}

// hasPassed reports whether two times are at least an interval apart.
func hasPassed(interval time.Duration, since, now time.Time) bool {
	return now.Sub(since).Abs() >= interval
}

// pause returns the time until the next run.
func (m *maintenance) pause(error) time.Duration {
	o := &m.c.o
	if m.isBusy {
		return min(tickBusy, o.CheckpointInterval)
	}
	return min(tickIdle, o.CheckpointInterval, o.RetentionInterval, o.ExpiryInterval)
}

// endShortages repeats what a full disk has interrupted.
func (c *Catalog) endShortages() {
	c.tryResolveDoubt()
	c.regainRoom()
}

// tick passes the time to the logs, unless Options.Log has a clock.
func (c *Catalog) tick(now time.Time) {
	c.clock.saveAfterGap()
	if c.o.machineClock {
		owner.Inside(c.workers).Tick(time.UnixMilli(c.o.Clock.Correct(now.UnixMilli())))
	}
	if files := c.o.Files; files != nil {
		files.SyncAndClose(nil)
		files.CloseIdle(now.UnixMilli())
	}
}

// checkpointDue makes the checkpoints that are due, and reports whether anything was appended
// since the last ones.
//
// Recording a checkpoint rewrites files that list all partitions. So the store has one clock, and each of its rounds
// covers all logs that need a checkpoint. Only Options.CheckpointBytes causes one between two rounds.
func (m *maintenance) checkpointDue(now time.Time) (busy bool) {
	c := m.c
	var due []*partition
	isRound := m.beginRound(now)
	asksLogs := isRound || m.lastLook.IsZero() // A run may end before its first round.
	lived := c.o.Clock.Lived()
	m.isFilling = false
	for _, p := range c.inOrder() {
		if !p.serves() {
			continue
		}
		s := &p.seen
		appended := owner.Inside(p.log).AppendedBytes()
		pending := appended - s.bytes
		isWritten := pending > 0 || s.early
		busy = busy || isWritten
		m.isFilling = m.isFilling || s.early || pending > c.o.CheckpointBytes/fillingShare
		isLarge := pending >= c.o.CheckpointBytes && hasPassed(c.o.CheckpointInterval, s.failedAt, now)
		isRest := s.early && pending == 0 && !awaitsJournal(p.log) // No later append will cause its checkpoint.
		isTimed := (isRound && isWritten) || (asksLogs && owner.Inside(p.log).IsCheckpointDue(lived))
		if isLarge || isRest || isTimed {
			due = append(due, p)
			s.noteCheckpoint(appended, isLarge, awaitsJournal(p.log))
		}
	}
	if len(due) == 0 {
		return busy
	}
	failed := c.checkpointSome(c.background, due)
	for _, p := range due {
		if err := failed[p.Partition]; err != nil {
			p.seen.bytes = -1
			p.seen.failedAt = now
			c.failed(p.Partition, "checkpoint", err)
		}
	}
	return busy
}

// beginRound reports whether a round of checkpoints is due. If so, the next interval begins.
func (m *maintenance) beginRound(now time.Time) bool {
	c := m.c
	if !hasPassed(c.o.CheckpointInterval, m.lastRound, now) {
		return false
	}
	m.lastRound = now
	if c.member != nil { // The node has a clock of its own, for a checkpoint that covers all logs.
		return !c.member.applier.awaitsCheckpoint()
	}
	if j := c.journal(); j != nil { // A checkpoint leaves out what the journal lacks.
		j.TryFlush()
	}
	return true
}

// noteCheckpoint records that a checkpoint begins after so many bytes. isPartial is set if the journal lacks some.
func (s *seen) noteCheckpoint(appended int64, isLarge, isPartial bool) {
	s.bytes = appended
	s.early = isPartial && isLarge
	if isPartial && !isLarge { // The rest has only just arrived, and the next round is soon enough.
		s.bytes--
	}
}

// awaitsJournal reports whether a log has records that its journal lacks.
func awaitsJournal(l *log.Log) bool {
	f := l.Frontiers()
	return owner.Inside(l).Ordered() && f.Durable < f.LogEnd
}

// sortPartitions puts partitions in a fixed order, so that simulations are reproducible.
func sortPartitions(list []*partition) {
	slices.SortFunc(list, func(a, b *partition) int { return a.Compare(b.Partition) })
}

func (m *maintenance) expire() {
	for _, p := range m.c.serving() {
		if p.log.ExpireProducers() > 0 {
			p.noteRemovedProducers()
		}
	}
}

// failed reports an error of background work, unless the store was closed or the topic
// deleted.
func (c *Catalog) failed(tp topic.Partition, what string, err error) {
	if c.isEnd(err) {
		return
	}
	c.event(Event{Kind: storage.EventMaintenanceFailed, Partition: tp, File: what, Err: err})
}

// backlogLimit returns the backlog of all partitions below which appends are throttled to stay. It is the amount at
// which the kernel would start large writes of its own. A much lower one would throttle short bursts.
func backlogLimit() int64 {
	const least, usual = 512 << 20, 2 << 30
	if threshold, known := vfs.DirtyThreshold(); known {
		return max(threshold, least)
	}
	return usual
}
