package log

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/internal/segment"
)

// Allocating blocks can wait for the file system for a long time, so it happens without the append
// lock. A large segment is extended in the background before it runs out. Otherwise the append that
// lacks room releases the lock, extends the segment and starts again.

// errNoRoom is wrapped by every *roomError.
var errNoRoom = errors.New("log: the active segment must be extended")

// roomError reports that an extension is needed before a batch fits. The log is unchanged.
type roomError struct{ extension }

func (e *roomError) Error() string { return errNoRoom.Error() }
func (e *roomError) Unwrap() error { return errNoRoom }

// extension is a request for room in a segment.
type extension struct {
	segment *segment.Segment
	need    int64 // bytes
}

// run extends the segment of l, and disables appends after an I/O error. It returns segment.ErrGone
// if the segment was sealed, truncated or closed meanwhile.
func (e extension) run(l *Log) error {
	err := e.segment.Extend(e.need)
	if err == nil || isShortage(err) || errors.Is(err, segment.ErrGone) {
		return err
	}
	return l.fail("extend", err)
}

// await is run for an append that starts again afterwards, and so finds out why a segment is gone.
// If ctx ends first, the extension continues in the background.
func (e extension) await(ctx context.Context, l *Log) error {
	if _, err := l.run(ctx, func() error { return e.run(l) }); !errors.Is(err, segment.ErrGone) {
		return err
	}
	return ctx.Err()
}

// extendAhead extends a large active segment before appends need that, or has the next segment
// prepared. It leaves a full disk and a full backlog to the append that runs out of room.
func (w *Workers) extendAhead(l *Log) {
	segments := l.view.Load().segments
	active := segments[len(segments)-1]
	switch out, last := active.IsRunningOut(); {
	case !out || l.writable() != nil || l.shortage() != nil || l.isBacklogFull():
	case last:
		if len(segments) == 1 { // later segments are prepared after each roll
			w.submit(l)
		}
	default:
		if err := (extension{active, active.RoomAhead()}).run(l); errors.Is(err, ErrLatched) {
			_ = l.reportError(err) // reports the failure; appends get it from the log
		}
	}
}
