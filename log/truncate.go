package log

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// Truncate removes the records from offset on, and returns when that is durable. The indexes, the leader
// epochs, the producer state and the transactions return to their state at that offset. At or beyond the log
// end, Truncate removes only the leader epochs that have no batch.
//
// Appends wait meanwhile. An append that is removed before it was durable returns ErrTruncated.
//
// Truncate returns these errors:
//   - ErrNotBatchBoundary if offset is inside a batch.
//   - ErrBelowHighWatermark if offset is below the high watermark.
//   - ErrLatched after an I/O error, or if the disk fills up once the truncation has begun. Appends are then
//     disabled.
//   - ErrOutcomeUnknown if ctx ends once the truncation has begun. The truncation continues, and appends wait
//     until it is done.
//   - oncelog.ErrInternalTopic for an internal topic of a store.
func (l *Log) Truncate(ctx context.Context, offset int64) error {
	if err := l.stateOfStore(); err != nil {
		return err
	}
	if err := l.refuseInCluster("truncate"); err != nil {
		return err
	}
	return l.finish(ctx, func() error { return l.truncateAt(ctx, offset) })
}

// truncateAt performs Truncate in these steps:
//  1. Seal the finished segments, and record the lowered recovery point. Callers that wait for removed appends
//     get ErrTruncated.
//  2. Remove the appends from the journal's queue, and durably append a truncation frame.
//  3. Write the remaining data to the files, and sync oncelog.tail.
//  4. Remove later producer snapshots, and then later segments from last to first.
//  5. Cut and sync the segment and its indexes, and rebuild the leader epochs and the producer state.
func (l *Log) truncateAt(ctx context.Context, offset int64) error {
	if err := l.writable(); err != nil {
		return err
	}
	// The journal may have appends from before the partition was reopened. They must be
	// truncated there too.
	if l.o.Backing != nil && l.writer.Load() == nil && l.level() == DurabilityFsync {
		if err := l.makeWriter(ctx); err != nil {
			return l.reportError(err)
		}
	}
	if err := l.freeze(ctx); err != nil {
		return err
	}
	base, pos, err := l.beginTruncation(ctx, offset)
	if err != nil || pos < 0 {
		l.thaw()
		return l.reportError(err)
	}
	defer l.thaw()
	return l.reportError(l.truncate(base, pos, offset))
}

// truncate completes a truncation that has begun, with appends kept out. No lock is held
// while the journal takes it: it may have to wait for a checkpoint of this log first.
func (l *Log) truncate(base, pos, offset int64) error {
	if w := l.writer.Load(); w.Journal() != nil {
		err := w.Truncate(offset, base, pos)
		if errors.Is(err, wal.ErrFull) {
			err = errJournalFull
		}
		if err != nil {
			return l.fail("truncate", err)
		}
		l.front.EnterJournal(frontier.Position{Segment: base, Pos: pos, Next: offset})
	}
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	var cut []*segment.Segment
	err := l.truncateFiles(base, pos, offset, &cut)
	for try := 1; l.mayTruncateAgain(err, try); try++ {
		err = l.truncateFiles(base, pos, offset, &cut)
	}
	if err == nil || err == ErrClosed {
		return err
	}
	return l.fail("truncate", err)
}

// A truncation that has begun waits for a file descriptor for 10 s at most. Checkpoints,
// which free the journal, may wait for it meanwhile.
const (
	truncateTries = 1000
	truncatePause = 10 * time.Millisecond
)

// mayTruncateAgain reports whether a truncation failed because no descriptor was left, and
// can go on: after idle files were closed, or after a pause in which others may close some.
// The caller holds maintainMu and no other lock.
func (l *Log) mayTruncateAgain(err error, try int) bool {
	if !vfs.IsOutOfFiles(err) || try > truncateTries || l.life.is(stageClosing) {
		return false
	}
	if !l.mayReopen(err) && !l.o.Workers.isManual() {
		time.Sleep(truncatePause)
	}
	return true
}

// truncateFiles cuts the files of a log that keeps appends out. After an error that means
// that no descriptor was left it can be called again, with the same cut, which has the
// removed segments.
func (l *Log) truncateFiles(base, pos, offset int64, cut *[]*segment.Segment) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if l.life.is(stageClosed) {
		return ErrClosed
	}
	v := l.view.Load()
	i := v.find(base)
	if err := l.truncateMemory(v, i, pos); err != nil {
		return err
	}
	return l.truncateLocked(v, i, offset, pos, cut)
}

// beginTruncation checks that the log may be cut at offset, and finds the place. It lowers the
// recorded recovery point first, above which recovery trusts nothing on disk, so that after a
// crash the log has its old end or the new one. pos is -1 if there is nothing to cut.
func (l *Log) beginTruncation(ctx context.Context, offset int64) (base, pos int64, err error) {
	if j := l.journal(); j != nil && l.o.Workers.isManual() {
		if err := errors.Join(l.flushJournal(ctx, j), l.journalRoom(j)); err != nil {
			return 0, -1, err
		}
	}
	if err := l.lockSealed(ctx); err != nil {
		return 0, -1, err
	}
	defer l.maintainMu.Unlock()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.writable(); err != nil {
		return 0, -1, err
	}
	switch f := l.Frontiers(); {
	case offset >= f.LogEnd:
		return 0, -1, l.dropEpochs(l.epochsEnd(f.LogEnd))
	case offset < f.LogStart:
		return 0, -1, &OffsetError{Requested: offset, LogStart: f.LogStart, LogEnd: f.LogEnd}
	}
	if l.isJournalOutOfSpace() && offset >= l.front.HighWatermark() { // Later, that would disable appends.
		return 0, -1, errJournalFull
	}
	if !l.front.Hold(offset) {
		return 0, -1, fmt.Errorf("%w: truncation to %d, readers have seen up to %d", ErrBelowHighWatermark, offset, l.front.HighWatermark())
	}
	defer l.front.Release()
	v := l.view.Load()
	s := v.segments[v.find(offset)]
	if pos, err = batchStart(s, offset); err != nil {
		return 0, -1, err
	}
	// A full disk has changed nothing yet.
	points := l.points()
	points.RecoveryPoint = min(points.RecoveryPoint, offset)
	if err := l.record(ctx, points); isShortage(err) || err != nil && ctx.Err() != nil {
		return 0, -1, err
	} else if err != nil {
		return 0, -1, l.fail("truncate", err)
	}
	l.recoveryPoint = points.RecoveryPoint
	l.front.Truncate(offset)
	return s.Base, pos, nil
}

// lockSealed locks maintainMu when no rolled segment is left to seal. Appends must be frozen.
func (l *Log) lockSealed(ctx context.Context) error {
	for {
		if err := wait.Lock(ctx, &l.maintainMu); err != nil {
			return err
		}
		err := l.sealAll()
		if err == nil && l.unsealed.Load() == 0 {
			return nil
		}
		l.maintainMu.Unlock()
		if err != nil {
			return err
		}
		if j := l.journal(); j != nil { // it does not have the segments completely yet
			if err := l.flushJournal(ctx, j); err != nil {
				return err
			}
		}
	}
}

// epochsEnd returns the offset from which a truncation to offset removes the leader epochs. If batches were
// deleted, the epoch of the log start stays, because a leader must not use an older one than they had.
func (l *Log) epochsEnd(offset int64) int64 {
	if start := l.front.LogStart(); start > 0 {
		return max(offset, start+1)
	}
	return offset
}

// dropEpochs removes the leader epochs from offset on that have no batch. On a full disk it
// changes nothing: if they were removed only in memory, they would return after a restart, for
// the batches that follow. The caller must hold appendMu.
func (l *Log) dropEpochs(offset int64) error {
	before := l.epochs.Stored()
	l.epochs.TruncateEnd(offset)
	switch err := l.epochs.Write(l.o.FS, l.o.Dir); {
	case isShortage(err):
		l.epochs.Restore(before)
		return err
	case err != nil:
		return l.fail("write the leader epochs of", err)
	}
	return nil
}

// batchStart returns the byte position of the batch that begins at offset.
func batchStart(s *segment.Segment, offset int64) (int64, error) {
	h, err := s.Acquire()
	if err != nil {
		return 0, err
	}
	defer h.Release()
	if offset == s.Base {
		return 0, nil
	}
	scan := segment.NewScanner(h.File, s.Seek(h, offset-1), s.Size(), false)
	defer scan.Close()
	for scan.Next() {
		if b := scan.Batch(); b.BaseOffset() == offset {
			return scan.Pos(), nil
		} else if b.LastOffset() >= offset {
			return 0, fmt.Errorf("%w: %d, in the batch from %d to %d", ErrNotBatchBoundary, offset, b.BaseOffset(), b.LastOffset())
		}
	}
	if scan.Err() != nil {
		return 0, damaged(s, scan.Err())
	}
	return 0, fmt.Errorf("%w: %d", ErrNotBatchBoundary, offset)
}

// truncateMemory writes what stays of the write buffer into the files, and removes the rest.
func (l *Log) truncateMemory(v *view, i int, pos int64) error {
	for j, s := range v.segments {
		below := s.Size()
		if j == i {
			below = pos
		}
		if j > i {
			below = 0
		}
		if err := s.WriteBack(below); err != nil {
			return err
		}
		s.Cut(below)
	}
	l.postponed.cut(v.segments[i].Base, pos)
	return l.writer.Load().SyncCut()
}

// truncateLocked cuts the files at the start of a batch at or above the recorded recovery
// point, after truncateMemory. Readers continue meanwhile, since the list of segments that
// they load never has a retired one.
func (l *Log) truncateLocked(v *view, i int, offset, pos int64, cut *[]*segment.Segment) error {
	l.syncedOffset.Store(min(l.syncedOffset.Load(), offset))
	l.recoveryPoint = min(l.recoveryPoint, offset)
	if l.heldSnapshot.offset > offset {
		l.heldSnapshot = heldSnapshot{}
	}
	if err := l.snapshots.RemoveAbove(offset); err != nil {
		return err
	}
	if err := l.removeIdleTimes(); err != nil {
		return err
	}
	l.view.Store(&view{v.segments[: i+1 : i+1]}) // earlier lists keep what was behind it
	if i+1 < len(v.segments) {
		*cut = slices.Clone(v.segments[i+1:])
		slices.Reverse(*cut) // the last is removed first, so that there is never a hole
	}
	for _, s := range *cut {
		if err := s.Retire(); err != nil {
			return err
		}
	}
	if err := segment.Remove(l.env, *cut...); err != nil {
		return err
	}
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil { // snapshots
		return err
	}
	c := l.config.Load()
	active, err := v.segments[i].Truncated(offset, pos, c.SegmentBytes, c.IndexIntervalBytes)
	if err != nil {
		return err
	}
	old, segments := v.segments[i], append(v.segments[:i:i], active)
	l.view.Store(&view{segments})
	l.active, l.rollAfter = active, l.o.Now().UnixMilli()
	if err := old.Retire(); err != nil {
		return err
	}
	l.epochs.TruncateEnd(l.epochsEnd(offset))
	if err := l.epochs.Write(l.o.FS, l.o.Dir); err != nil {
		return err
	}
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil { // indexes
		return err
	}
	return l.rebuildProducers(offset)
}

// rebuildProducers rebuilds the producer state of the truncated log. Until then transactions
// whose marker was removed limit the last stable offset as completed ones do, because none of
// these markers was below the high watermark.
func (l *Log) rebuildProducers(end int64) error {
	table, err := l.producersAt(end)
	if err != nil {
		return err
	}
	table.SetLimit(l.table.Limit())
	l.table.SetLimit(nil)
	l.table = table
	l.front.SetUndecided(firstUndecided(table))
	return nil
}
