package wait

import (
	"context"
	"time"
)

// closeGrace is how long a Close goes on after its context was cancelled.
const closeGrace = 500 * time.Millisecond

// WithGrace returns the context in which a public Close does its work. Programs often pass the context whose end has
// made them stop, and that must not turn the stop into a crash.
//
// The result ends with the error of ctx, half a second after ctx is cancelled. A deadline is kept, unless it is less
// than half a second away. A context gets the grace only once, so nested calls of Close share it.
func WithGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	if ctx.Done() == nil || ctx.Value(graceKey{}) != nil {
		return ctx, func() {}
	}
	least := time.Now().Add(closeGrace)
	longer := context.WithValue(context.WithoutCancel(ctx), graceKey{}, true)
	longer, cancel := context.WithCancel(longer)
	stop := context.AfterFunc(ctx, func() {
		if ctx.Err() == context.Canceled && Sleep(longer, closeGrace) == nil {
			cancel()
		}
	})
	release := func() {
		stop()
		cancel()
	}
	if ctx.Err() == context.Canceled {
		return ending{longer, least}, release
	}
	deadline, isLimited := ctx.Deadline()
	if !isLimited {
		return longer, release
	}
	if deadline.Before(least) {
		deadline = least
	}
	limited, stopTimer := context.WithDeadline(longer, deadline)
	return limited, func() {
		stopTimer()
		release()
	}
}

// graceKey marks the results of WithGrace.
type graceKey struct{}

// ending is a context that will be cancelled at a known time. It reports that time as its deadline, so that optional
// work, such as a last restore point, leaves time for closing the files.
type ending struct {
	context.Context
	at time.Time
}

func (e ending) Deadline() (time.Time, bool) { return e.at, true }

// Spent returns a cancelled context that has had its grace. Close gives up at once with it, and leaves the files as a
// crash does.
func Spent() context.Context {
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), graceKey{}, true))
	cancel()
	return ctx
}
