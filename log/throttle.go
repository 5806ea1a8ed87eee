package log

import (
	"context"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/log/internal/throttle"
)

// Throttle slows down the logs of w whose appends outrun the disk, so that their backlog stays below limit bytes.
// allowance is the backlog of a log at which its checkpoint begins. Call Throttle before a log uses w.
func (in workersInside) Throttle(allowance, limit int64) {
	in.Of.throttle = throttle.New(allowance, limit)
}

// throttle returns the throttle of the log, or nil. A member of a cluster has none, because Raft limits its rate.
func (l *Log) throttle() *throttle.Throttle {
	if l.o.Workers == nil || l.o.role != nil {
		return nil
	}
	return l.o.Workers.throttle
}

// throttled implements throttle.Log.
type throttled struct{ log *Log }

// Backlog counts half of what a running flush has written. Appends then settle at half the rate of the disk, so that
// the flush catches up with them. If those bytes did not count, the appends would stay ahead of it for ever.
func (t throttled) Backlog() (bytes int64) {
	l := t.log
	if l.writable() != nil || l.journal() != nil {
		return 0
	}
	v := l.view.Load()
	for _, s := range v.segments[max(v.find(l.syncedOffset.Load()), 0):] {
		unsynced, unwritten := s.Backlog()
		bytes += (unsynced + unwritten) / 2
	}
	return bytes
}

// pause sleeps for as long as the throttle asks. Rolls and the ends of transactions never pause.
func (l *Log) pause(ctx context.Context, d *demand) error {
	if pause := l.throttle().Pause(&l.gate); pause > 0 && d.size > 0 && d.reserve == ReserveNone {
		return wait.Sleep(ctx, pause)
	}
	return nil
}
