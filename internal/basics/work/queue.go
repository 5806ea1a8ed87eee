package work

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// retryInterval is the pause before Serve repeats the jobs that have failed. It has to poll, because nothing
// reports that disk space or a file descriptor is free again.
const retryInterval = 100 * time.Millisecond

// Queue runs jobs in the order in which they were scheduled. It is safe for concurrent use, and allocates
// nothing in steady state.
type Queue struct {
	// Set by NewQueue.
	delay       time.Duration
	isTemporary func(error) bool
	changed     chan struct{} // has a token if Serve must look at the queue
	hurried     chan struct{} // has a token if Serve must skip the delay

	mu          sync.Mutex // leaf
	first, last *Job       // the jobs that are due
	due         int        // their number
	failed      []*Job     // the jobs that wait to be repeated
}

// NewQueue returns a queue that repeats a job after each error for which isTemporary returns true. Any other
// error ends the job, which must have reported it. Serve collects jobs for delay before it runs them.
func NewQueue(delay time.Duration, isTemporary func(error) bool) *Queue {
	return &Queue{delay: delay, isTemporary: isTemporary, changed: make(chan struct{}, 1), hurried: make(chan struct{}, 1)}
}

// Job is a piece of work that can be scheduled any number of times. A nil Job never runs.
type Job struct {
	queue *Queue
	run   func() error
	isDue atomic.Bool // written with the queue's lock held

	// Guarded by the queue's lock.
	next      *Job
	hasFailed bool // The job is in Queue.failed.
}

// NewJob returns a job of the queue that is not scheduled yet. run must do no harm if there is nothing to do. If
// several goroutines run the queue, its calls can overlap.
func (q *Queue) NewJob(run func() error) *Job { return &Job{queue: q, run: run} }

// Schedule makes sure that a run of the job begins after the call. It never blocks, and costs one atomic load if
// the job is due already.
func (j *Job) Schedule() {
	if j == nil || j.isDue.Load() {
		return
	}
	j.queue.mu.Lock()
	j.queue.pushLocked(j)
	j.queue.mu.Unlock()
	wait.Notify(j.queue.changed)
}

// IsDue reports whether the job is scheduled and has not begun.
func (j *Job) IsDue() bool { return j != nil && j.isDue.Load() }

// Hurry ends the current or the next delay of Serve.
func (q *Queue) Hurry() { wait.Notify(q.hurried) }

// RunDue runs, once each, the jobs that are scheduled and those that wait to be repeated. A job may call it.
func (q *Queue) RunDue() {
	q.mu.Lock()
	for _, j := range q.failed {
		j.hasFailed = false
		q.pushLocked(j)
	}
	clear(q.failed)
	q.failed = q.failed[:0]
	q.mu.Unlock()
	q.runScheduled()
}

// Serve runs jobs until ctx ends. Several goroutines may serve one queue, so that a slow job does not hold up
// the others.
func (q *Queue) Serve(ctx context.Context) {
	delay, retry := stoppedTimer(), stoppedTimer()
	for isRetrySet := false; ctx.Err() == nil; {
		if _, failed := q.count(); failed > 0 && !isRetrySet {
			retry.Reset(retryInterval)
			isRetrySet = true
		}
		select {
		case <-q.changed:
			if q.collect(ctx, delay) {
				q.runScheduled()
			}
		case <-retry.C:
			isRetrySet = false
			q.RunDue()
		case <-ctx.Done():
		}
	}
}

func stoppedTimer() *time.Timer {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}

// collect waits for the queue's delay if a job is due, and reports whether to run the jobs.
func (q *Queue) collect(ctx context.Context, timer *time.Timer) bool {
	if due, _ := q.count(); due == 0 || q.delay == 0 {
		return due > 0
	}
	timer.Reset(q.delay)
	select {
	case <-timer.C:
	case <-q.hurried:
	case <-ctx.Done():
		return false
	}
	return true
}

// runScheduled runs as many jobs as are due now, so that it ends even if they keep being scheduled.
func (q *Queue) runScheduled() {
	for n, _ := q.count(); n > 0; n-- {
		j := q.pop()
		if j == nil {
			return
		}
		if err := j.run(); err != nil && q.isTemporary(err) {
			q.keep(j)
		}
	}
}

func (q *Queue) count() (due, failed int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.due, len(q.failed)
}

func (q *Queue) pushLocked(j *Job) {
	if j.isDue.Swap(true) {
		return
	}
	if q.due++; q.due == 1 {
		q.first = j
	} else {
		q.last.next = j
	}
	q.last = j
}

// pop returns the oldest job, or nil. The job stops being due before it runs, because the run may miss a change
// for which it is scheduled again.
func (q *Queue) pop() *Job {
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.first
	if j == nil {
		return nil
	}
	q.first, j.next = j.next, nil
	j.isDue.Store(false)
	if q.due--; q.due == 0 {
		q.last = nil
	} else {
		wait.Notify(q.changed) // Another goroutine may take the next job.
	}
	return j
}

// keep remembers a job that must be repeated.
func (q *Queue) keep(j *Job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !j.hasFailed {
		j.hasFailed, q.failed = true, append(q.failed, j)
		wait.Notify(q.changed) // Serve sets its timer, also if the job has failed on another goroutine.
	}
}
