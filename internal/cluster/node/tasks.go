package node

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// tasks starts tasks and waits, with goroutines or through a Scheduler.
//
// The package comment has the main tasks. Further goroutines verify the segments of the store, prepare, delete and repair the
// files of the Raft log, and prepare the directory before Raft starts. Each copy or call has up to three.
type tasks struct{ scheduler Scheduler }

func (t tasks) now() time.Time {
	if t.scheduler != nil {
		return t.scheduler.Now()
	}
	return time.Now()
}

func (t tasks) start(task func()) {
	if t.scheduler != nil {
		t.scheduler.Go(task)
	} else {
		go task()
	}
}

// alone must surround every call of the store that can wait for another task.
func (t tasks) alone() (leave func()) {
	if t.scheduler != nil {
		return t.scheduler.Alone()
	}
	return func() {}
}

// wait reports whether it has received from c, before ctx or a time that is not zero has ended the
// wait. If both have happened, c wins.
func (t tasks) wait(ctx context.Context, c <-chan struct{}, until time.Time) bool {
	if t.scheduler != nil {
		got := false
		t.scheduler.Wait(func() bool {
			got = got || received(c)
			return got || ctx.Err() != nil
		}, until)
		return got
	}
	var late <-chan time.Time
	if !until.IsZero() {
		timer := time.NewTimer(time.Until(until))
		defer timer.Stop()
		late = timer.C
	}
	select {
	case <-c:
		return true
	case <-ctx.Done():
	case <-late:
	}
	return received(c)
}

// sleep reports whether the time has passed before ctx ended.
func (t tasks) sleep(ctx context.Context, d time.Duration) bool {
	t.wait(ctx, nil, t.now().Add(d))
	return ctx.Err() == nil
}

// never is the time for a wait without a limit.
var never time.Time

func received(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// bell wakes one task.
type bell chan struct{}

func newBell() bell { return make(bell, 1) }

func (b bell) ring() { wait.Notify(b) }

// outcome is the result of something that the loop does for another task.
type outcome struct {
	done  chan struct{}
	index uint64
	err   error
}

func newOutcome() *outcome { return &outcome{done: make(chan struct{})} }

func (o *outcome) finish(err error) {
	o.err = err
	close(o.done)
}

// both returns a context that ends with either of two.
func both(caller, own context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(own)
	if caller.Err() != nil {
		cancel()
	}
	stop := context.AfterFunc(caller, cancel)
	return joined{ctx, caller, cancel}, func() { stop(); cancel() }
}

// joined is the result of both. Its Err does not wait for the goroutine that passes the caller's end on, so
// that a Scheduler sees that end at the same step in every run.
type joined struct {
	context.Context
	caller context.Context
	cancel context.CancelFunc
}

func (j joined) Err() error {
	if j.caller.Err() != nil {
		j.cancel()
	}
	return j.Context.Err()
}
