package log

import (
	"context"
	"errors"

	"github.com/oncelog/oncelog/internal/partition/cleaner"
)

// This file has what a store needs of its logs to erase removed records from all files.

// OnRemoval makes the logs of w call removed whenever their log start has moved or the cleaner has
// replaced segments, except in state topics. removed must not block. Call OnRemoval before a log uses w.
func (in workersInside) OnRemoval(removed func()) { in.Of.removed = removed }

// noteRemoval reports that records of l were removed.
func (l *Log) noteRemoval() {
	if w := l.o.Workers; w != nil && w.removed != nil && !l.o.Partition.Internal() {
		w.removed()
	}
}

// ReleaseSlots writes back what the log has in the mapped file, and releases those slots even if
// appends continue.
func (in inside) ReleaseSlots() error {
	l := in.Of
	l.appendMu.Lock()
	mapped := l.buffered && l.journal() == nil && !l.life.is(stageClosed)
	if mapped {
		l.active.Buffer().Skip()
	}
	l.appendMu.Unlock()
	if !mapped {
		return nil
	}
	return l.releaseBuffer()
}

// errSegmentsKept reports that segments below the log start cannot be removed now.
var errSegmentsKept = errors.New("segments below the log start stay while the disk is full")

// TakesAppendsBelow reports whether the active segment has offsets below start.
func (in inside) TakesAppendsBelow(start int64) bool {
	segments := in.Of.view.Load().segments
	return segments[len(segments)-1].Base < start
}

// SealDeleted ends the appends to the segments that have records below start, and makes them durable, so
// that they can be removed or replaced.
func (in inside) SealDeleted(ctx context.Context, start int64) error {
	l := in.Of
	if l.view.Load().segments[0].Base >= start {
		return nil
	}
	if in.TakesAppendsBelow(start) {
		if err := l.Roll(); err != nil {
			return err
		}
	}
	return l.Sync(ctx)
}

// CheckSwept returns nil if SweepAll has left no file of a segment below start, so that only the first
// segment can have records below it. If a copy of the log may have kept some, it returns cleaner.ErrBusy.
func (in inside) CheckSwept(ctx context.Context, start int64) error {
	l := in.Of
	return cleaning{in.Of}.locked(ctx, func() error {
		switch {
		case l.segmentsBelow(start) == 0:
			return l.removal.finish()
		case l.removal.starved:
			return errSegmentsKept
		}
		return cleaner.ErrBusy
	})
}
