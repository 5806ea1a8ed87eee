package catalog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// tasks is the background work of a catalog. Each task gets a goroutine, unless Options.Manual is set. Work and
// Clean run the same tasks on the caller's goroutine.
type tasks struct {
	upkeep  work.Tasks // keeps the logs writable and their recovery short
	removal work.Tasks // removes records

	// The tasks of upkeep that other parts wake.
	sweep, deferred *work.Task

	retention, compaction *work.Task // the first tasks of removal

	mayBeOverdue bool // earlier runs have left partitions, and the options do not turn retention off
}

// declareTasks sets c.tasks. To add background work to the catalog, add a task here.
func (c *Catalog) declareTasks() {
	t, m := &c.tasks, newMaintenance(c)
	t.sweep = &work.Task{Name: "sweep", OnWake: true, Interval: sweepDelay, Run: work.Infallible(c.sweepApplied)}
	// The first run waits for a tick, so that the flushes of the first requests do not queue up behind it.
	t.deferred = &work.Task{Name: "sync", OnWake: true, Interval: tickBusy, Run: work.Infallible(c.syncDeferred),
		Pause: func(error) time.Duration { return tickIdle - tickBusy }}
	t.upkeep = c.Own(
		&work.Task{Name: "maintenance", Interval: tickIdle, Run: work.Infallible(m.run), Pause: m.pause},
		&work.Task{Name: "queues", Served: true, Run: work.Infallible(func(context.Context) { c.runQueues() })},
		t.sweep,
		t.deferred,
	)
	t.retention = &work.Task{Name: "retention", Interval: c.o.RetentionInterval, OnlyIfDue: true, IsOverdue: c.IsRemovalOverdue, Run: work.Infallible(c.retain)}
	t.compaction = &work.Task{Name: "compaction", Interval: c.cleaner.Interval(), IsOverdue: c.IsRemovalOverdue, Run: work.Infallible(c.CompactDue)}
	t.removal = c.Own(t.retention, t.compaction)
	t.removal = append(t.removal, c.eraser.tasks...)
}

func (t *tasks) all() work.Tasks { return slices.Concat(t.upkeep, t.removal) }

// startTasks starts the goroutines, which end with background.
func (c *Catalog) startTasks() {
	c.tick(time.Now())
	if c.deferred.pending.Load() {
		c.tasks.deferred.Wake()
	}
	c.tasks.all().Start(c.background, &c.loop)
	c.loop.Go(func() { c.space.queue.Serve(c.background) })
}

// Own prepares tasks that work on the catalog. It reports the first of a series of failures as an event.
func (c *Catalog) Own(tasks ...*work.Task) work.Tasks {
	report := func(name string, err error) {
		if err != nil {
			c.failed(topic.Partition{}, name, err)
		}
	}
	return work.Owner{Now: c.o.Log.Now, IsEnd: c.isEnd, Report: report}.Own(tasks...)
}

// Work runs the tasks that remove no records, such as flushes that no caller waits for, sealing and checkpoints.
// It is needed only with Options.Manual.
func (c *Catalog) Work() {
	if !c.o.ReadOnly {
		c.tasks.upkeep.RunDue(c.background)
	}
}

// Clean runs retention, compaction and erasure, as far as they are due. It is needed only with Options.Manual.
func (c *Catalog) Clean(ctx context.Context) {
	if !c.o.ReadOnly {
		c.tasks.removal.RunDue(ctx)
	}
}

// IsRemovalOverdue is work.Task.IsOverdue for work that removes what a program could still read. Only a run that has
// appended records to a topic of the program does such work early. So a program can open an old store to read it, or to
// change its retention.
func (c *Catalog) IsRemovalOverdue() bool {
	return c.isOverdue(func(p *partition) bool { return !p.Internal() })
}

// IsPruningOverdue is work.Task.IsOverdue for work that removes only superseded records of state topics.
func (c *Catalog) IsPruningOverdue() bool {
	return c.isOverdue((*partition).Internal) || c.IsRemovalOverdue()
}

// isOverdue reports whether work may be overdue, and this run has appended records to one of the chosen partitions.
func (c *Catalog) isOverdue(chosen func(*partition) bool) bool {
	return c.tasks.mayBeOverdue && slices.ContainsFunc(c.inOrder(), func(p *partition) bool {
		return p.log != nil && owner.Inside(p.log).HasNewRecords() && chosen(p)
	})
}

// IsErasureOverdue reports whether this run has appended or removed records, so that Finish must erase what is deleted.
func (c *Catalog) IsErasureOverdue() bool {
	return (c.tasks.mayBeOverdue && c.Removals() > 0) || c.IsRemovalOverdue()
}

// Finish runs the given steps, and then retention, erasure and compaction if they are overdue. It reports the work
// that is left. Call it once, before Close.
func (c *Catalog) Finish(ctx context.Context, steps []work.Step) {
	steps = append(steps, work.Step{Name: "retention", Do: c.finishRetention})
	erase := func(ctx context.Context) bool { return !c.IsErasureOverdue() || c.eraser.finish(ctx) }
	steps = append(steps, work.Step{Name: "erasure", Do: erase})
	steps = append(steps, work.Step{Name: "compaction", Do: c.finishCompaction}) // The last step may take all the time.
	left, why := work.Finish(ctx, c.o.Manual, steps...)
	for _, name := range left {
		c.failed(topic.Partition{}, name, why)
	}
}

// finishRetention is the step of Finish that applies retention. A store that keeps all records has none left.
func (c *Catalog) finishRetention(ctx context.Context) (isDone bool) {
	hasRetention := func(p *partition) bool { return owner.Inside(p.log).HasRetention() }
	return c.tasks.retention.Finish(ctx) || !slices.ContainsFunc(c.serving(), hasRetention)
}

// finishCompaction is the step of Finish that compacts. Its second turn is for the logs that the first has left.
func (c *Catalog) finishCompaction(ctx context.Context) (isDone bool) {
	if ctx.Err() != nil {
		return len(c.compaction.topics()) == 0 || c.tasks.compaction.Finish(ctx) && !c.cleaner.IsBehind()
	}
	c.cleaner.Hurry(ctx)
	if !c.cleaner.IsBehind() {
		return c.tasks.compaction.Finish(ctx) && !c.cleaner.IsBehind()
	}
	ctx, cancel := c.untilClose(ctx)
	defer cancel()
	err := c.tasks.compaction.RunWith(ctx, work.Infallible(c.cleaner.CatchUp))
	return err == nil && !c.cleaner.IsBehind()
}

// help takes the steps that an append may be waiting for. It calls their functions and not the tasks, because
// the append may itself belong to a run of a task.
func (c *Catalog) help() {
	c.endShortages()
	c.runQueues()
	c.sweepApplied(c.background)
	c.deferred.work()
}

// runQueues does the work of the journal's goroutine, and runs the jobs of all queues.
func (c *Catalog) runQueues() {
	if j := c.journal(); j != nil {
		j.Run()
		c.space.queue.RunDue()
		j.Run()
	}
	c.workers.Run()
}

// syncDeferred tries once to do what recovery has left, and wakes its task again if something remains.
func (c *Catalog) syncDeferred(context.Context) {
	c.deferred.work()
	if c.deferred.pending.Load() {
		c.tasks.deferred.Wake()
	}
}

// isEnd reports whether an error only means that the store was closed, the topic deleted, or the lead lost.
func (c *Catalog) isEnd(err error) bool {
	return errors.Is(err, log.ErrClosed) || errors.Is(err, quorum.ErrNotLeader) || c.background.Err() != nil
}
