package log

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/storage"
)

// upkeep does the periodic work of a log from Open, which a store does for its partitions. It has a goroutine.
type upkeep struct {
	log *Log
	// isOverdue is set if earlier runs have left records, and this one has not applied retention yet.
	isOverdue atomic.Bool

	// The time and Log.AppendedBytes at the start of the last round. Only the goroutine uses them.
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

func newUpkeep(l *Log) *upkeep {
	u := &upkeep{log: l, lastRound: time.Now()}
	u.isOverdue.Store(l.front.LogEnd() > 0)
	return u
}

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
		l.o.host.Clock.Look()
		appended := l.appendedBytes()
		if appended-u.lastBytes >= upkeepBytes || time.Since(u.lastRound) >= upkeepInterval {
			u.lastRound = time.Now()
			u.lastBytes = appended
			u.round(ctx)
		}
		l.o.host.Files.SyncAndClose(nil)
		l.o.host.Files.CloseIdle(time.Now().UnixMilli())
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
	u.retain(ctx)
	l.ExpireProducers()
}

func (u *upkeep) retain(ctx context.Context) {
	_, err := u.log.Retain(ctx)
	u.report(ctx, "retention", err)
	u.isOverdue.Store(false)
}

// finish applies retention before Close, if the run has appended records and was too short for a round. u may be nil.
func (u *upkeep) finish(ctx context.Context) {
	if u == nil || !u.log.metrics.hasNewRecords.Load() || !u.isOverdue.Swap(false) {
		return
	}
	retain := func(ctx context.Context) bool {
		if ctx.Err() != nil {
			return !inside{u.log}.HasRetention()
		}
		u.retain(ctx)
		return ctx.Err() == nil
	}
	left, why := work.Finish(ctx, false, work.Step{Name: "retention", Do: retain})
	for _, name := range left {
		u.log.reportMaintenance(name, why)
	}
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
