package catalog

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/log"
)

// sweepDelay is how long a follower collects further log starts before it removes their segments.
const sweepDelay = 100 * time.Millisecond

func logsOf(list []*partition) []*log.Log {
	logs := make([]*log.Log, len(list))
	for i, p := range list {
		logs[i] = p.log
	}
	return logs
}

// DeleteRecords deletes the records below one offset in each of some logs of the catalog. It returns
// an error or nil for each. If ctx ends first, the deletions may continue in the background.
func (c *Catalog) DeleteRecords(ctx context.Context, logs []*log.Log, offsets []int64) []error {
	var errs []error
	run := func() error { errs = anyLog.DeleteAll(ctx, logs, offsets, c.o.each); return nil }
	if c.o.Manual {
		_ = run()
	} else if done, err := wait.Run(ctx, run); !done {
		return slices.Repeat([]error{fmt.Errorf("%w: the operation continues in the background: %w", log.ErrOutcomeUnknown, err)}, len(logs))
	}
	return errs
}

// retain applies retention to all partitions, and tries pending deletions again. A follower only removes
// segments that were kept for a copy.
func (c *Catalog) retain(ctx context.Context) {
	if c.o.retentionHeld() {
		return
	}
	ctx, cancel := c.untilClose(ctx)
	defer cancel()
	list := c.serving()
	var errs []error
	if c.member.follows() {
		errs = anyLog.SweepAll(ctx, logsOf(list), false, c.o.each)
	} else {
		errs = anyLog.RetainAll(ctx, logsOf(list), c.o.each)
	}
	if ctx.Err() != nil { // The next run does the rest, and meets a lasting fault again.
		return
	}
	c.reportRetention(list, errs)
	// TryLock, because Close waits for this task with changeMu held.
	if !c.changeMu.TryLock() {
		return
	}
	defer c.changeMu.Unlock()
	if c.changeable() == nil {
		_ = c.finishDeletions("") // reports errors as events
	}
}

// sweepApplied removes the segments below the starts that a follower has applied since the last call.
// After a failure, erasure and retention try again.
func (c *Catalog) sweepApplied(ctx context.Context) {
	if m := c.member; m != nil {
		m.applier.starts.sweepMu.Lock()
		defer m.applier.starts.sweepMu.Unlock()
		list := m.applier.starts.take()
		c.reportRetention(list, anyLog.SweepAll(ctx, logsOf(list), false, c.o.each))
	}
}

// reportRetention reports the error of each partition that has one.
func (c *Catalog) reportRetention(list []*partition, errs []error) {
	for i, err := range errs {
		if err != nil {
			c.failed(list[i].Partition, "retention", err)
		}
	}
}

// appliedStarts has the partitions whose start a follower has raised in memory only.
type appliedStarts struct {
	sweepMu sync.Mutex // held during a sweep, so that a caller who needs its space waits for it

	mu  sync.Mutex // leaf
	set map[topic.Partition]*partition
}

func (s *appliedStarts) add(p *partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.set == nil {
		s.set = map[topic.Partition]*partition{}
	}
	s.set[p.Partition] = p
}

// take returns the partitions in order, and forgets them.
func (s *appliedStarts) take() (list []*partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.set {
		list = append(list, p)
	}
	s.set = nil
	sortPartitions(list)
	return list
}
