package log

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/appendlock"
)

// Allocating blocks can wait for the file system for a long time, so it happens without the append
// lock. A large segment is extended in the background before it runs out. Otherwise the append that
// lacks room releases the lock, extends the segment and starts again.

// extend allocates room for need bytes in a segment, and disables appends after an I/O error. It returns
// segment.ErrGone if the segment was sealed, truncated or closed meanwhile.
func (l *Log) extend(s *segment.Segment, need int64) error {
	return l.checkExtended(l.advance.extend(s, need))
}

// extendLocked is extend for the active segment. It releases appendMu meanwhile, and keeps other appends out.
func (l *Log) extendLocked(need int64) (err error) {
	s := l.active
	if s.Claim(need) {
		return nil
	}
	l.unlockedIO(appendlock.Write, func() { err = l.advance.extend(s, need) })
	if l.life.is(stageClosed) {
		return ErrClosed
	}
	return l.checkExtended(err)
}

// checkExtended returns the result of an extension, and disables appends after an I/O error.
func (l *Log) checkExtended(err error) error {
	if err == nil || vfs.IsShortage(err) || errors.Is(err, segment.ErrGone) {
		return err
	}
	return l.fail("extend", err)
}

// extendFor extends the active segment for an append that starts again afterwards, and so finds out why a segment
// is gone. If ctx ends first, the extension continues in the background.
func (l *Log) extendFor(ctx context.Context, need int64) error {
	segments := l.view.Load().segments
	if _, err := l.run(ctx, func() error { return l.extend(segments[len(segments)-1], need) }); !errors.Is(err, segment.ErrGone) {
		return err
	}
	return ctx.Err()
}

// extendAhead extends a large active segment before appends need that, or has the next segment
// prepared. It leaves a full disk and a full backlog to the append that runs out of room.
func (l *Log) extendAhead() {
	if l.writable() != nil || l.shortage() != nil || l.isBacklogFull() {
		return
	}
	mustPrepare, err := l.advance.extendAhead(l.view.Load())
	if mustPrepare {
		l.jobs.seal.Schedule()
	}
	if err := l.checkExtended(err); errors.Is(err, ErrLatched) {
		_ = l.reportError(err) // reports the failure; appends get it from the log
	}
}
