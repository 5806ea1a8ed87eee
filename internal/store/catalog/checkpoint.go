package catalog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// Checkpoint checkpoints all partitions that take appends, and records their points.
func (c *Catalog) Checkpoint(ctx context.Context) error {
	list := c.serving()
	slices.SortFunc(list, func(a, b *partition) int { return a.Compare(b.Partition) })
	return c.checkpointAll(ctx, list)
}

// checkpointAll is checkpointNow, with the errors joined.
func (c *Catalog) checkpointAll(ctx context.Context, list []*partition) error {
	var errs errorList
	for _, err := range c.checkpointNow(ctx, list) {
		errs.add(err)
	}
	return errs.join()
}

// checkpointNow is checkpointSome at full speed, for a checkpoint that a caller or an append may be waiting for.
func (c *Catalog) checkpointNow(ctx context.Context, list []*partition) map[topic.Partition]error {
	defer c.space.hurry()()
	return c.checkpointSome(ctx, list)
}

// checkpointSome checkpoints logs at the pace, records all their points with one rewrite of the files, and
// returns the errors by partition.
func (c *Catalog) checkpointSome(ctx context.Context, list []*partition) map[topic.Partition]error {
	errs := make([]error, len(list))
	_ = c.checkpointEach(ctx, len(list), func(i int) error {
		errs[i] = owner.Inside(list[i].log).CheckpointTo(ctx, func(points log.Points) { c.enter(list[i], points) })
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

const (
	// pacedTime is the time after which a paced checkpoint has begun all its syncs.
	pacedTime = time.Second
	// pacedIntervalShare limits that time to a fraction of Options.CheckpointInterval.
	pacedIntervalShare = 4
	// pacedPressure is the pressure of the journal at which it has begun them, however early that is.
	pacedPressure = 0.6
	// pacedLead is how far the appends may get ahead of a rate that fills the journal's half in the paced time. At such
	// a load, syncs that are spread out slow down more flushes than syncs that run together, which lowers the capacity.
	pacedLead = 0.1
)

// checkpointEach is inParallel for the logs of a checkpoint, whose syncs yield to the flushes of appends.
//
// The share of the logs that is left never exceeds the share of the journal's half that is left. So if checkpoints at
// full speed keep up with the appends, paced ones do too, even if the rate of appends jumps.
//
// A checkpoint that syncs 16 partitions at a time slows down every flush until it ends. Syncing fewer at a time lowers
// the capacity, because the journal fills before its other half is free. So a checkpoint keeps a schedule. It must have
// begun all its syncs when the journal's current half is 60% full, or after one second, and it must progress evenly
// until then. While it is ahead, it syncs one partition at a time at the pace. When it falls behind, it syncs as many
// at a time as it needs, up to Options.RecoveryParallelism.
//
// Near full load, syncs that are spread out cost more capacity than syncs that run together. A checkpoint therefore
// also hurries as far as the appends are ahead of a rate that fills the half within that second, which is 32 MiB/s by
// default. A lower limit than 60% would save the capacity too, but would lose most of the gain in latency.
//
// A checkpoint runs at full speed if no appends are flushed, if the disk is full, or if an append, Close or a change of
// durability waits for it. Erasure and compaction also empty the journal at full speed, because pauses would use up the
// time within which a removed record must be erased.
func (c *Catalog) checkpointEach(ctx context.Context, n int, do func(i int) error) error {
	if c.o.Manual || n <= c.o.Parallelism {
		return inParallel(n, c.o.Parallelism, do)
	}
	began, flushed := time.Now(), c.JournalStats().Bytes
	due := func() float64 { return c.dueShare(time.Since(began), c.JournalStats().Bytes-flushed) }
	schedule := work.NewSchedule(owner.Inside(c.workers).Pace(), n, c.o.Parallelism, due)
	return inParallel(n, c.o.Parallelism, func(i int) (err error) {
		schedule.Do(ctx, func() { err = do(i) })
		return err
	})
}

// dueShare returns the share of its logs that a checkpoint must have begun after some time and some flushed bytes.
func (c *Catalog) dueShare(elapsed time.Duration, flushed int64) float64 {
	isShort := c.workers != nil && owner.Inside(c.workers).Room().IsShort()
	limit := min(pacedTime, c.o.CheckpointInterval/pacedIntervalShare)
	if isShort || elapsed >= limit || c.space.waiters.Load() > 0 || c.closed.Load() {
		return 1
	}
	// The bytes count even without a journal file, because a cluster node measures its disk only between checkpoints.
	pressure := float64(flushed) / float64(c.o.JournalBytes/2)
	timeShare := float64(elapsed) / float64(limit)
	lead := pressure - timeShare
	if j := c.journal(); j != nil {
		pressure = max(pressure, j.Pressure())
	}
	return min(max(pressure/pacedPressure, timeShare, lead/pacedLead), 1)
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
			owner.Inside(p.log).Recorded(points[i])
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
