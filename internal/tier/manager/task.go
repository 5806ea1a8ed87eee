package manager

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/quorum"
	"github.com/oncelog/oncelog/log/storage"
)

// task is one kind of periodic work, with its back-off.
type task struct {
	// Set by New.
	what     string // completes "failed to"
	interval time.Duration
	// run does the work. With all set it includes what is due less often.
	run      func(ctx context.Context, all bool) error
	progress *atomic.Int64 // rises when a run achieves something; may be nil
	follows  bool          // it runs on followers, and on no leader
	end      func()        // waits for the work that runs have left, after their context has ended; may be nil

	running lock // held during a run

	mu      sync.Mutex // leaf; guards all below
	err     error      // of the last run
	since   time.Time  // of the first failure in a row
	backoff time.Duration
	retryAt time.Time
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

// loop runs the task until ctx ends.
func (t *task) loop(ctx context.Context, m *Manager) {
	if m.bucket == nil { // a tool that opens the directory for a moment must delete nothing
		_ = wait.Sleep(ctx, t.interval)
	}
	for ctx.Err() == nil {
		pause, _ := t.once(ctx, m, false) // it has reported the error
		_ = wait.Sleep(ctx, pause-rand.N(pause/8+1))
	}
	if t.end != nil {
		t.end()
	}
}

// once runs the task, reports a change of its health, and returns the time until the next run.
func (t *task) once(ctx context.Context, m *Manager, all bool) (wait time.Duration, err error) {
	if err := t.running.Lock(ctx); err != nil {
		return t.interval, err
	}
	defer t.running.Unlock()
	before := t.achieved()
	if err = t.run(ctx, all); err != nil && (ctx.Err() != nil || errors.Is(err, quorum.ErrNotLeader) || m.o.Store.Background().Err() != nil) {
		return t.interval, err // the caller has left, or the store ends
	}
	wait, changed := t.note(m.o.Clock.Time(), err, t.achieved() > before)
	if err != nil {
		m.failures.Add(1)
	}
	if changed && err != nil {
		m.o.Store.Report(storage.Event{Kind: storage.EventTierFailed, File: t.what, Err: err})
	} else if changed {
		m.o.Store.Report(storage.Event{Kind: storage.EventTierRecovered, File: t.what})
	}
	return wait, err
}

func (t *task) achieved() int64 {
	if t.progress == nil {
		return 0
	}
	return t.progress.Load()
}

// note records the result of a run. changed is set if the last run had the other result.
func (t *task) note(now time.Time, err error, progressed bool) (wait time.Duration, changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if changed = (err == nil) != (t.err == nil); changed {
		t.since = now
	}
	t.err = err
	if some, ok := errors.AsType[*partitionErrors](err); err == nil || ok { // the other partitions keep their pace
		t.backoff, t.retryAt = 0, time.Time{}
		if ok && some.retry > 0 {
			return min(t.interval, some.retry+some.retry/4), changed // the loop wakes up to an eighth earlier
		}
		return t.interval, changed
	}
	if progressed {
		t.backoff = 0
	}
	t.backoff = nextBackoff(t.backoff, t.interval)
	t.retryAt = now.Add(t.backoff)
	return t.backoff, changed
}

// waits reports whether the task backs off.
func (t *task) waits(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return now.Before(t.retryAt) && t.retryAt.Sub(now) <= backoffMax // the clock may have gone back
}

// failure returns the error of the last run, and since when the task fails.
func (t *task) failure() (since time.Time, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err == nil {
		return time.Time{}, nil
	}
	return t.since, fmt.Errorf("%s: %w", t.what, t.err)
}
