package log

import (
	"context"
	"errors"
	"time"

	"github.com/oncelog/oncelog/log/storage"
)

// upkeep does the periodic work of a log from Open, which a store does for its partitions. Only its goroutine
// uses it.
type upkeep struct {
	log *Log

	// The time and Log.AppendedBytes at the start of the last round.
	lastRound time.Time
	lastBytes int64
}

// The limits of upkeep are the defaults of a store.
const (
	upkeepInterval = 30 * time.Second
	upkeepBytes    = 64 << 20

	// The loop looks more often while there are appends, because a fast writer soon reaches upkeepBytes.
	upkeepTickBusy = 100 * time.Millisecond
	upkeepTickIdle = time.Second
)

func newUpkeep(l *Log) *upkeep { return &upkeep{log: l, lastRound: time.Now()} }

// run works until ctx ends, which it does when the log is closed.
func (u *upkeep) run(ctx context.Context) {
	l := u.log
	l.ExpireProducers() // They may have been idle in earlier runs, and this one may end before its first round.
	timer := time.NewTimer(upkeepTickIdle)
	defer timer.Stop()
	for seen := int64(0); ; {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		l.o.Clock.Look()
		appended := l.AppendedBytes()
		if appended-u.lastBytes >= upkeepBytes || time.Since(u.lastRound) >= upkeepInterval {
			u.lastRound = time.Now()
			u.lastBytes = appended
			u.round(ctx)
		}
		l.o.Files.SyncAndClose(nil)
		l.o.Files.CloseIdle(time.Now().UnixMilli())
		if appended == seen {
			timer.Reset(upkeepTickIdle)
		} else {
			timer.Reset(upkeepTickBusy)
		}
		seen = appended
	}
}

// round makes a checkpoint, applies retention, and forgets idle producers. The next round repeats what has failed.
func (u *upkeep) round(ctx context.Context) {
	l := u.log
	if l.writable() != nil {
		return
	}
	u.report(ctx, "checkpoint", l.checkpointTo(ctx, func(Points) {}))
	_, err := l.Retain(ctx)
	u.report(ctx, "retention", err)
	l.ExpireProducers()
}

// report emits an event for an error, unless the log is being closed or has reported its failure already.
func (u *upkeep) report(ctx context.Context, what string, err error) {
	if err == nil || ctx.Err() != nil || errors.Is(err, ErrClosed) || errors.Is(err, ErrLatched) {
		return
	}
	u.log.reportMaintenance(what, err)
}

// reportMaintenance emits the event for an error that no caller receives.
func (l *Log) reportMaintenance(what string, err error) { l.event(maintenanceEvent(what, err)) }

func maintenanceEvent(what string, err error) Event {
	return Event{Kind: EventKind(storage.EventMaintenanceFailed), File: what, Err: err}
}
