package work

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// Task is one standing duty of a component. Set its fields, and pass it to Owner.Own before any other use. It
// is then safe for concurrent use.
type Task struct {
	// Name describes the work in reports.
	Name string
	// Run does the work once. Its calls never overlap. Unless OnlyIfDue is set, it must do no harm if there is
	// nothing to do.
	Run func(context.Context) error

	// Interval is how long the goroutine waits before each run. Wake ends that wait.
	Interval time.Duration
	// AtOnce makes the first run begin without that wait.
	AtOnce bool
	// IsOverdue reports whether earlier runs of the program may have left work, so that the first run must not wait
	// for Interval; see overdue.go. It may be nil, and must be nil for a task that is woken.
	IsOverdue func() bool
	// OnWake makes the goroutine sleep until Wake is called. It then collects further calls for Interval,
	// before it runs the task.
	OnWake bool
	// Pause returns how long the goroutine waits after a run that has returned err. The result replaces Interval,
	// or is an additional wait with OnWake. Its calls overlap neither each other nor Run. It may be nil.
	Pause func(err error) time.Duration
	// End is called when the goroutine ends. It may be nil.
	End func()

	// OnlyIfDue makes RunDue skip the task unless it was woken, or Interval has passed on the owner's clock. If
	// the task has a goroutine, RunDue always skips it. Without OnlyIfDue, each call of RunDue runs the task.
	OnlyIfDue bool
	// Served marks work that has goroutines elsewhere, such as a queue or the tasks of another component. Start
	// skips it. RunDue always calls Run, and these calls may overlap.
	Served bool

	// Set by Own.
	owner Owner
	woken chan struct{} // has a token after Wake

	started atomic.Bool // The task has a goroutine.
	hasRun  atomic.Bool // A run has ended before its context did.

	running *wait.Turn // held during a run
	// Guarded by running.
	lastRun time.Time // the start of the last run by RunDue, or the call of Own
	stopped bool

	mu    sync.Mutex // leaf; guards all below
	err   error      // of the last run
	since time.Time  // of the first failure in a row
}

// Owner is what tasks need of the component that declares them.
type Owner struct {
	// Now is the clock for RunDue and Failure. The goroutines use timers instead.
	Now func() time.Time
	// IsEnd reports whether an error only means that the owner is stopping. Such an error is no failure. IsEnd
	// may be nil.
	IsEnd func(error) bool
	// Report is called with the first error of a series of failed runs, and with nil when the series ends. It may
	// be nil if no Run returns an error.
	Report func(name string, err error)
}

// Own prepares tasks for use, and returns them as a list.
func (o Owner) Own(tasks ...*Task) Tasks {
	now := o.Now()
	for _, t := range tasks {
		t.owner = o
		t.woken = make(chan struct{}, 1)
		t.running = wait.NewTurn()
		t.lastRun = now
	}
	return tasks
}

// Tasks is a list of tasks, in the order in which RunDue runs them.
type Tasks []*Task

// Start starts a goroutine in group for each task. The goroutines end with ctx.
func (list Tasks) Start(ctx context.Context, group *sync.WaitGroup) {
	for _, t := range list {
		if t.Served {
			continue
		}
		t.started.Store(true)
		group.Go(func() { t.loop(ctx) })
	}
}

// RunDue runs the tasks once on the caller's goroutine, except those that OnlyIfDue excludes. It waits for runs
// that are in progress, until ctx ends. Failures go to the owner.
func (list Tasks) RunDue(ctx context.Context) {
	for _, t := range list {
		t.runIfDue(ctx)
	}
}

// Stop waits for the runs that are in progress, and makes RunDue skip the tasks from now on. It does not affect
// tasks with Served.
func (list Tasks) Stop() {
	for _, t := range list {
		_ = t.running.Lock(context.Background()) // Only the context could fail it.
		t.stopped = true
		t.running.Unlock()
	}
}

// Wake makes the task due, so that a run begins after the call. It never blocks.
func (t *Task) Wake() { wait.Notify(t.woken) }

// RunWith is one run of the task, with another function in the place of Run. It first waits for a run that is
// in progress, until ctx ends.
func (t *Task) RunWith(ctx context.Context, run func(context.Context) error) error {
	if err := t.Lock(ctx); err != nil {
		return err
	}
	defer t.Unlock()
	_, err := t.runLocked(ctx, run)
	return err
}

// Lock waits for a run that is in progress, and keeps later ones out until Unlock. If ctx ends first, it returns
// the error of ctx.
func (t *Task) Lock(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return t.running.Lock(ctx)
}

// Unlock lets the task run again.
func (t *Task) Unlock() { t.running.Unlock() }

// Failure returns the error of the last run, and since when the task has been failing.
func (t *Task) Failure() (since time.Time, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err == nil {
		return time.Time{}, nil
	}
	return t.since, fmt.Errorf("%s: %w", t.Name, t.err)
}

// loop runs the task until ctx ends.
func (t *Task) loop(ctx context.Context) {
	if t.End != nil {
		defer t.End()
	}
	pause := t.usualPause()
	if t.AtOnce {
		pause = 0
	}
	pause = t.awaitOverdue(ctx, pause)
	for t.await(ctx, pause) && t.Lock(ctx) == nil {
		pause, _ = t.runLocked(ctx, t.Run) // It has reported the error.
		t.Unlock()
	}
}

// usualPause returns the pause after a run of a task without the function Pause.
func (t *Task) usualPause() time.Duration {
	if t.OnWake {
		return 0
	}
	return t.Interval
}

// await waits until the next run is due. It returns false if ctx ends first.
func (t *Task) await(ctx context.Context, pause time.Duration) bool {
	if !t.OnWake {
		return sleep(ctx, pause, t.woken)
	}
	if !sleep(ctx, pause, nil) {
		return false
	}
	select {
	case <-t.woken:
	case <-ctx.Done():
		return false
	}
	if !sleep(ctx, t.Interval, nil) {
		return false
	}
	t.takeWake() // The run covers the calls of Wake that were collected.
	return true
}

// sleep waits for d, or for a token in woken, which may be nil. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration, woken <-chan struct{}) bool {
	if d <= 0 {
		return true
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-woken:
	case <-ctx.Done():
		return false
	}
	return true
}

// takeWake reports whether Wake was called, and forgets that.
func (t *Task) takeWake() bool {
	select {
	case <-t.woken:
		return true
	default:
		return false
	}
}

func (t *Task) runIfDue(ctx context.Context) {
	if t.Served {
		t.note(ctx, t.Run(ctx))
		return
	}
	if t.OnlyIfDue && t.started.Load() {
		return
	}
	if t.Lock(ctx) != nil {
		return
	}
	defer t.Unlock()
	if t.stopped {
		return
	}
	if t.OnlyIfDue && !t.takeDueLocked() {
		return
	}
	_, _ = t.runLocked(ctx, t.Run) // It has reported the error.
}

// takeDueLocked reports whether the task is due. If so, its next interval begins.
func (t *Task) takeDueLocked() bool {
	woken := t.takeWake()
	if t.OnWake {
		return woken
	}
	now := t.owner.Now()
	passed := now.Sub(t.lastRun).Abs() // A clock that was set back must not suspend the task.
	if !woken && passed < t.Interval && !t.isDueEarly(passed) {
		return false
	}
	t.lastRun = now
	return true
}

// runLocked calls run, records its result, and returns the pause that follows.
func (t *Task) runLocked(ctx context.Context, run func(context.Context) error) (pause time.Duration, err error) {
	err = run(ctx)
	if ctx.Err() == nil {
		t.hasRun.Store(true)
	}
	counts := t.note(ctx, err)
	if counts && t.Pause != nil {
		return t.Pause(err), err
	}
	return t.usualPause(), err
}

// note records the result of a run, and reports a change between failure and success to the owner. It returns
// false, and records nothing, if the run was only interrupted.
func (t *Task) note(ctx context.Context, err error) (counts bool) {
	if err != nil {
		isEnd := t.owner.IsEnd != nil && t.owner.IsEnd(err)
		if isEnd || ctx.Err() != nil {
			return false
		}
	}
	if t.setResult(err) {
		t.owner.Report(t.Name, err)
	}
	return true
}

// setResult stores the result of a run, and reports whether the run before it had the other outcome.
func (t *Task) setResult(err error) (changed bool) {
	var now time.Time
	if err != nil {
		now = t.owner.Now()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	changed = (err == nil) != (t.err == nil)
	if changed {
		t.since = now
	}
	t.err = err
	return changed
}

// Infallible returns a Run for work that cannot fail, or that reports its errors by itself.
func Infallible(do func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error {
		do(ctx)
		return nil
	}
}
