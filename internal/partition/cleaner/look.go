package cleaner

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/storage"
)

// Look cleans the logs that are due, the dirtiest first, and returns when all its runs have ended. It
// reports failures as events.
func (c *Cleaner) Look(ctx context.Context) {
	defer c.offsets.flush(c.store)
	due := c.due(ctx, nil)
	if c.options.Parallelism > 1 && len(due) > 0 {
		c.cleanTogether(ctx, due)
		return
	}
	for _, p := range due {
		c.cleanDue(ctx, p)
	}
}

// cleanTogether cleans up to Parallelism logs at a time. While some runs go on and there is room for
// another, it looks for more logs at each interval.
func (c *Cleaner) cleanTogether(ctx context.Context, due []storage.TopicPartition) {
	running, ended := map[storage.TopicPartition]bool{}, make(chan storage.TopicPartition)
	ticker := time.NewTicker(c.options.Interval)
	defer ticker.Stop()
	for {
		for ; len(due) > 0 && len(running) < c.options.Parallelism; due = due[1:] {
			p := due[0]
			running[p] = true
			go func() { // ends with its run, for which this loop waits
				c.cleanDue(ctx, p)
				ended <- p
			}()
		}
		if len(running) == 0 {
			return
		}
		select {
		case p := <-ended:
			delete(running, p)
		case <-ticker.C:
			if len(running) < c.options.Parallelism {
				due = c.due(ctx, running)
			}
		}
	}
}

// cleanDue cleans a log. Once one log has had too little time, it leaves the larger ones to CatchUp.
func (c *Cleaner) cleanDue(ctx context.Context, p storage.TopicPartition) {
	t, still := c.store.Target(p)
	if !still || ctx.Err() != nil || c.IsBehind() {
		return
	}
	_, err := c.compact(ctx, t, Request{}, forLook) // Other errors are in the history, and were reported.
	if errors.Is(err, ErrNoTime) {
		c.isBehind.Store(true)
	}
}

// due returns the partitions that are due and not running, the dirtiest first. With a deadline, the smallest comes
// first, so that a large backlog does not take the time of the others. It gives them a shared checkpoint.
func (c *Cleaner) due(ctx context.Context, running map[storage.TopicPartition]bool) (due []storage.TopicPartition) {
	targets, ranks := c.store.Targets(), map[storage.TopicPartition]float64{}
	isHurried := c.deadline.Load() != nil
	c.forgetOthers(targets)
	c.lead.Store(newLead(targets))
	for _, t := range targets {
		if ctx.Err() != nil {
			return nil
		}
		if running[t.Partition] {
			continue
		}
		v, isDue := c.look(ctx, t)
		if !isDue {
			continue
		}
		due = append(due, t.Partition)
		ranks[t.Partition] = -v.ratio()
		if isHurried {
			ranks[t.Partition] = float64(v.cleanBytes + v.dirtyBytes)
		}
	}
	slices.SortStableFunc(due, func(a, b storage.TopicPartition) int { return cmp.Compare(ranks[a], ranks[b]) })
	if len(due) > 1 {
		c.store.Checkpoint(ctx, due)
	}
	return due
}

// writePause is the least time between two writes of raised offsets in the middle of a look.
const writePause = 5 * time.Second

// offsetWriter makes the runs of a look share the writes of the file that has all first dirty offsets.
type offsetWriter struct {
	mu   sync.Mutex // held during a write, before the locks of the store
	next int64      // ms: offsets are deferred until then
}

// set records the first dirty offset of a run. The first run of a look writes the file, and so reports its errors.
func (w *offsetWriter) set(r *run, offset int64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := r.cleaner.clock.Now()
	inLook := r.purpose != forCompact
	mayDefer := inLook && now < w.next
	err := r.cleaner.store.SetCleaned(r.Target, offset, mayDefer)
	if err == nil && inLook && !mayDefer {
		w.next = now + writePause.Milliseconds()
	}
	return err
}

// flush writes the deferred offsets.
func (w *offsetWriter) flush(s Store) {
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = s.WriteCleaned() // The next look tries again. A restart before that only repeats some cleaning.
	w.next = 0
}
