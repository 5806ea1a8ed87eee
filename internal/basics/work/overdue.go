package work

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// A task waits for its interval before its first run, so a program that always ends sooner would never get its work
// done. No file records when a task has last run. The owner therefore reports through Task.IsOverdue whether earlier runs of
// the program may have left work. If so, the first run begins after overdueDelay, or in Finish if that comes sooner.
//
// In a store, retention, compaction, pruning and the expiry of committed offsets are overdue once a run has appended
// records to a store that existed before. Erasure is also due in Close if the run has deleted records. A run that only
// reads, commits offsets or changes configurations removes no records early, and the commands for directories never do
// overdue work.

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

// Step is one kind of overdue work.
type Step struct {
	// Name describes the work in reports.
	Name string
	// Do works until ctx ends, and reports whether nothing is left. What it has done must stay done. If ctx has
	// ended before, Do neither works nor waits.
	Do func(ctx context.Context) (isDone bool)
}

// The reasons for which work is left for the next run.
var (
	ErrLeftOver = errors.New("the time for this work in Close was too short, so the next run continues; " +
		"if this repeats, let the program run longer once, or call Store.Compact for compaction")
	ErrNotBegun = errors.New("the context of Close had ended; if this repeats, give Close a new context, " +
		"or let the program run for 30 seconds after its first append")
	ErrSkipped = errors.New("a server begins no such work when it stops; if this repeats, " +
		"let it run for 30 seconds after its first append")
)

// Skipping returns the context with which Finish only names the work, for an owner that does none when it stops.
func Skipping() context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(ErrSkipped)
	return ctx
}

// Finish does overdue work before its owner stops, and returns the names of the steps that have left some, and why. It
// takes at most finishMax, and at most half of the time that ctx has left. If the disk hangs, Finish returns all the same,
// and the step goes on alone.
//
// If ctx has ended, Finish does no work, because a user may have stopped the program to save records from a wrong
// setting. It then returns one name that lists all steps with overdue work.
//
// With isManual, the steps run on the caller's goroutine and finishMax does not apply, so that a simulation is
// deterministic.
func Finish(ctx context.Context, isManual bool, steps ...Step) (left []string, why error) {
	if ctx.Err() != nil {
		return nameOverdue(ctx, steps)
	}
	ctx, cancel := halve(ctx)
	defer cancel()
	isDone := make([]atomic.Bool, len(steps))
	if isManual {
		share(ctx, steps, isDone)
	} else {
		ctx, cancel := context.WithTimeout(ctx, finishMax)
		defer cancel()
		_, _ = wait.Run(ctx, func() error { // The only error is the end of ctx, which isDone shows.
			share(ctx, steps, isDone)
			return nil
		})
	}
	for i, s := range steps {
		if !isDone[i].Load() {
			left = append(left, s.Name)
		}
	}
	return left, ErrLeftOver
}

// nameOverdue is Finish for a context that has ended.
func nameOverdue(ended context.Context, steps []Step) (left []string, why error) {
	for _, s := range steps {
		if !s.Do(ended) {
			left = append(left, s.Name)
		}
	}
	if len(left) > 0 {
		left = []string{strings.Join(left, ", ")}
	}
	if errors.Is(context.Cause(ended), ErrSkipped) {
		return left, ErrSkipped
	}
	return left, ErrNotBegun
}

// share runs the steps in order, and keeps each from starving the later ones: all but the last get only half of the
// time that is left. Those that were not done then get a second turn, with all the rest.
func share(ctx context.Context, steps []Step, isDone []atomic.Bool) {
	for i, s := range steps {
		half, cancel := halve(ctx)
		if i == len(steps)-1 {
			half = ctx
		}
		isDone[i].Store(s.Do(half))
		cancel()
	}
	for i, s := range steps {
		if !isDone[i].Load() && ctx.Err() == nil {
			isDone[i].Store(s.Do(ctx))
		}
	}
}

// halve returns a context with half of the time that ctx has left.
func halve(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, isLimited := ctx.Deadline()
	if !isLimited {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, time.Until(deadline)/2)
}

// Steps returns a step for each task that can be overdue.
func (list Tasks) Steps() (steps []Step) {
	for _, t := range list {
		if t.mayBeOverdue() {
			steps = append(steps, Step{Name: t.Name, Do: t.Finish})
		}
	}
	return steps
}

// Finish runs the task if it is overdue, or waits for its first run if that is in progress. It reports whether the
// task is no longer overdue. Failures go to the owner.
func (t *Task) Finish(ctx context.Context) (isDone bool) {
	if t.hasRun.Load() || !t.mayBeOverdue() || !t.IsOverdue() {
		return true
	}
	if ctx.Err() != nil || t.Lock(ctx) != nil {
		return false
	}
	defer t.Unlock()
	if !t.stopped && !t.hasRun.Load() {
		_, _ = t.runLocked(ctx, t.Run) // It has reported the error.
	}
	return t.stopped || t.hasRun.Load()
}

// mayBeOverdue reports whether IsOverdue applies to the task.
func (t *Task) mayBeOverdue() bool { return t.IsOverdue != nil && t.Interval <= OverdueIntervalMax }

// isDueEarly reports whether the first run is due before its interval, after the task has waited for some time.
func (t *Task) isDueEarly(waited time.Duration) bool {
	return t.mayBeOverdue() && waited >= overdueDelay && !t.hasRun.Load() && t.IsOverdue()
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
