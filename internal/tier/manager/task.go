package manager

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/internal/storage"
)

// task is one kind of periodic work. It adds to a work.Task the back-off that requests to a bucket need.
type task struct {
	// Set by newTasks.
	what     string // completes "failed to"
	interval time.Duration
	// run does the work. With all set it includes what is due less often.
	run      func(ctx context.Context, all bool) error
	progress *atomic.Int64 // rises when a run achieves something; may be nil
	follows  bool          // it runs on followers, and on no leader
	end      func()        // waits for the work that runs have left, after their context has ended; may be nil

	work.Task // set by prepare

	// Only runs use these.
	progressed bool // The last run has achieved something.
	backoff    time.Duration

	mu      sync.Mutex // leaf
	retryAt time.Time  // guarded by mu
}

// The wait after a failure doubles from backoffMin, or the interval if that is shorter, up to backoffMax.
const (
	backoffMin = time.Second
	backoffMax = time.Minute
)

// nextBackoff returns the wait that follows another one, or 0, in a task with an interval.
func nextBackoff(last, interval time.Duration) time.Duration {
	return min(max(2*last, min(backoffMin, interval)), backoffMax)
}

// prepare makes a task ready to run.
func (m *Manager) prepare(t *task) {
	t.Name = t.what
	t.Interval = t.interval
	t.AtOnce = m.bucket != nil // A tool that opens the directory for a moment must delete nothing.
	t.Run = func(ctx context.Context) error { return t.measure(ctx, false) }
	t.End = t.end
	t.Pause = func(err error) time.Duration {
		if err != nil {
			m.failures.Add(1)
		}
		pause := t.pauseAfter(m.o.Clock.Time(), err)
		return pause - rand.N(pause/8+1)
	}
	work.Owner{Now: m.o.Clock.Time, IsEnd: m.isEnd, Report: m.reportTask}.Own(&t.Task)
}

// isEnd reports whether an error only means that the store or its term as a leader ends.
func (m *Manager) isEnd(err error) bool {
	return errors.Is(err, quorum.ErrNotLeader) || m.o.Store.Background().Err() != nil
}

// reportTask reports that a task has begun to fail, or has recovered if err is nil.
func (m *Manager) reportTask(name string, err error) {
	kind := storage.EventTierFailed
	if err == nil {
		kind = storage.EventTierRecovered
	}
	m.o.Store.Report(storage.Event{Kind: kind, File: name, Err: err})
}

// runAll runs the task now, including what is due less often.
func (t *task) runAll(ctx context.Context) error {
	return t.RunWith(ctx, func(ctx context.Context) error { return t.measure(ctx, true) })
}

// measure calls run, and records whether that has achieved something.
func (t *task) measure(ctx context.Context, all bool) error {
	before := t.achieved()
	err := t.run(ctx, all)
	t.progressed = t.achieved() > before
	return err
}

func (t *task) achieved() int64 {
	if t.progress == nil {
		return 0
	}
	return t.progress.Load()
}

// pauseAfter updates the back-off with the result of a run, and returns the time until the next run.
func (t *task) pauseAfter(now time.Time, err error) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if some, ok := errors.AsType[*partitionErrors](err); err == nil || ok { // the other partitions keep their pace
		t.backoff, t.retryAt = 0, time.Time{}
		if ok && some.retry > 0 {
			return min(t.interval, some.retry+some.retry/4) // the loop wakes up to an eighth earlier
		}
		return t.interval
	}
	if t.progressed {
		t.backoff = 0
	}
	t.backoff = nextBackoff(t.backoff, t.interval)
	t.retryAt = now.Add(t.backoff)
	return t.backoff
}

// waits reports whether the task backs off.
func (t *task) waits(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return now.Before(t.retryAt) && t.retryAt.Sub(now) <= backoffMax // the clock may have gone back
}
