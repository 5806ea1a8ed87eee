package work

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// A task waits for its interval before its first run, so a program that always ends sooner would never get its work
// done. No file records when a task has last run. The owner therefore reports through Task.IsOverdue whether earlier runs of
// the program may have left work. If so, the first run begins after overdueDelay, or in Finish if that comes sooner.

const (
	// overdueDelay is how often a task that has not run yet asks whether it is overdue. Kafka's first check of
	// retention comes after the same time.
	overdueDelay = 30 * time.Second
	// finishMax is how long overdue work may delay the end of a program.
	finishMax = 5 * time.Second
	// OverdueIntervalMax is the longest interval of a task that can be overdue. Programs set a longer one to turn the
	// work off.
	OverdueIntervalMax = 24 * time.Hour
)

// Finish runs the tasks that are overdue on the caller's goroutine, until ctx ends. Call it before the owner stops.
// It waits for a first run that is in progress, unless that has taken finishMax already. Failures go to the owner.
func (list Tasks) Finish(ctx context.Context) {
	for _, t := range list {
		t.finish(ctx)
	}
}

func (t *Task) finish(ctx context.Context) {
	if began := t.firstRun.Load(); began != nil && time.Since(*began) > finishMax {
		return
	}
	if !t.mayBeOverdue() || !t.IsOverdue() || t.Lock(ctx) != nil {
		return
	}
	defer t.Unlock()
	if !t.stopped && t.firstRun.Load() == nil {
		_, _ = t.runLocked(ctx, t.Run) // It has reported the error.
	}
}

// Briefly calls finish with a context that ends after finishMax, or after half of the time that ctx has left. If the
// disk hangs, Briefly returns all the same, and finish goes on alone.
func Briefly(ctx context.Context, finish func(context.Context)) {
	limit := finishMax
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, _ = wait.Run(ctx, func() error { // The only error is the end of ctx, which leaves the rest to the next run.
		finish(ctx)
		return nil
	})
}

// mayBeOverdue reports whether IsOverdue applies to the task.
func (t *Task) mayBeOverdue() bool { return t.IsOverdue != nil && t.Interval <= OverdueIntervalMax }

// isDueEarly reports whether the first run is due before its interval, after the task has waited for some time.
func (t *Task) isDueEarly(waited time.Duration) bool {
	return t.mayBeOverdue() && waited >= overdueDelay && t.firstRun.Load() == nil && t.IsOverdue()
}

// awaitOverdue waits for most of the pause before the first run, and returns the rest. That is 0 if the task is
// overdue.
func (t *Task) awaitOverdue(ctx context.Context, pause time.Duration) time.Duration {
	for t.mayBeOverdue() && pause > overdueDelay && sleep(ctx, overdueDelay, nil) {
		if t.isDueEarly(overdueDelay) {
			return 0
		}
		pause -= overdueDelay
	}
	return pause
}
