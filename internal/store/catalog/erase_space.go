package catalog

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/log"
)

// spaceWaits has the logs whose segments cannot be erased until the disk has more space. Only the task
// eraser.segments uses it, except for count.
type spaceWaits struct {
	logs  map[*log.Log]spaceWait // set by keepOnly
	count atomic.Int64
}

// spaceWait describes the last attempt to erase the segments of a log.
type spaceWait struct {
	start int64
	first *segment.Segment
	copy  *cleaner.SpaceError // nil if something else than the copy has lacked space
}

// add records an attempt that has lacked space, and reports whether the log begins to wait with it.
func (w *spaceWaits) add(s shortened, err error) (begins bool) {
	_, waited := w.logs[s.log]
	lack, _ := errors.AsType[*cleaner.SpaceError](err)
	w.logs[s.log] = spaceWait{start: s.start, first: firstSegment(s.log), copy: lack}
	w.count.Store(int64(len(w.logs)))
	return !waited
}

// remove ends the wait of a log, if it has one.
func (w *spaceWaits) remove(l *log.Log) {
	delete(w.logs, l)
	w.count.Store(int64(len(w.logs)))
}

// keepOnly ends the waits of the logs that are not due any more.
func (w *spaceWaits) keepOnly(due []shortened) {
	kept := map[*log.Log]spaceWait{}
	for _, s := range due {
		if last, waits := w.logs[s.log]; waits {
			kept[s.log] = last
		}
	}
	w.logs = kept
	w.count.Store(int64(len(w.logs)))
}

// stillLacking returns the error of the last attempt if the next one would make the same copy, and that would
// not fit either. Otherwise it returns nil.
func (w *spaceWaits) stillLacking(ctx context.Context, c *cleaner.Cleaner, s shortened) error {
	last := w.logs[s.log]
	if last.copy == nil || last.start != s.start || last.first != firstSegment(s.log) {
		return nil
	}
	if c.MayFit(ctx, own(s.log).Cleaning(), last.copy) {
		return nil
	}
	return last.copy
}

// firstSegment returns the first segment of a log, or nil if the log is closed.
func firstSegment(l *log.Log) *segment.Segment {
	state, err := own(l).Cleaning().State()
	if err != nil {
		return nil
	}
	return state.Segments[0]
}

// isRefusedCopy reports whether an error is that of a copy that was not begun, so that checking again costs nothing.
func isRefusedCopy(err error) bool {
	lack, ok := errors.AsType[*cleaner.SpaceError](err)
	return ok && lack.Cause == nil
}

// ErasuresWaiting returns the number of partitions whose deleted records stay in a segment until the disk has more space.
func (c *Catalog) ErasuresWaiting() int { return int(c.eraser.waits.count.Load()) }
