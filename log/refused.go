package log

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
)

// refusalsNow returns a copy of the refused batches that the log expects to be sent again, for
// the log that replaces it.
func (l *Log) refusalsNow() producerstate.Refusals {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.refusals.Clone()
}

// rememberRejected records a batch that is not in the log, if its producer will send it again. It returns
// err.
func (l *Log) rememberRejected(r *request, err error) error {
	if r.header.Size != 0 && isRetried(err) {
		l.appendMu.Lock()
		l.rememberRejectedLocked(&r.header, l.coarse())
		l.appendMu.Unlock()
	}
	return err
}

// rememberUncertain records a batch whose outcome is unknown: the log that replaces this one may not have
// it.
func (l *Log) rememberUncertain(r *request) {
	l.appendMu.Lock()
	l.refusals.Add(&r.header, r.now)
	l.appendMu.Unlock()
}

// rememberRejectedLocked records a batch if the log does not know its producer yet.
func (l *Log) rememberRejectedLocked(h *batch.Header, now int64) {
	if _, known := l.table.Info(h.Producer.ID); !known {
		l.refusals.Add(h, now)
	}
}

// isRetried reports whether admit or the producer tries the same batch again after an error.
func isRetried(err error) bool {
	_, isLack := err.(*lack)
	return isLack || errors.Is(err, ErrNoSpace) || errors.Is(err, ErrLatched) || errors.Is(err, batch.ErrCorrupt) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
