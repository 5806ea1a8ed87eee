package log

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// truncation is the state of one call of Truncate or Rewind.
type truncation struct {
	offset   int64 // beginTruncation lowers it to the start of a gap that ends there
	isRewind bool

	// Set by beginTruncation.
	base, pos int64 // the segment and the byte at which the log is cut
	keptEnd   int64 // the offset after the batches before that byte
	isPlain   bool  // no removed batch has a producer, so the producer state stays

	removed []*segment.Segment // the segments after base, the last one first
}

// Truncate removes the records from offset on, and returns when that is durable. The indexes, the leader
// epochs, the producer state and the transactions return to their state at that offset. If offset is at or beyond the
// log end, Truncate removes only the leader epochs that have no batch. If compaction has left a gap before offset,
// the log ends where that gap begins, as it would after a restart. If the high watermark was inside the gap, it falls
// to the new log end.
//
// Appends wait meanwhile. An append that is removed before it was durable returns ErrTruncated.
//
// Truncate returns these errors:
//   - ErrNotBatchBoundary if offset is inside a batch.
//   - ErrBelowHighWatermark if offset is below the high watermark. Use Rewind to remove such records.
//   - ErrNoSpace if the disk is too full to begin. Nothing has changed.
//   - ErrLatched after an I/O error, or if the disk fills up once the truncation has begun. Appends are then
//     disabled.
//   - ErrOutcomeUnknown if ctx ends once the truncation has begun. The truncation continues, and appends wait
//     until it is done.
func (l *Log) Truncate(ctx context.Context, offset int64) error {
	return l.finish(ctx, func() error { return l.truncateAt(ctx, &truncation{offset: offset}) })
}

// Rewind removes the records from offset on, as Truncate does, even if readers can see them. The log end and the
// high watermark then fall to offset, or to the start of a gap that compaction has left before it. Rewind is for a
// write-ahead log, where the program itself knows which records are committed. If offset is at or beyond the log end,
// Rewind removes no record and returns nil.
//
// The removal is durable when Rewind returns, in both durability modes. After a crash during the call, the log
// has its new end, its old end, or one between them. The time that Rewind takes depends on how much it removes.
// Right after Open, or if offset is not in the active segment, Rewind also reads the segment that it cuts, starting
// at the batch with the greatest timestamp.
//
// A concurrent read returns the records from before the call or from after it. Later appends reuse the removed
// offsets, and a reader that has already passed these offsets is not notified. If a result that was read with InPlace
// contains removed records, using it returns ErrFault. However, bytes that SendFile has already queued may change
// before they reach the peer.
//
// Rewind returns the errors of Truncate, and these:
//   - An *OffsetError if offset is before the log start. Use Reset for that.
//   - ErrBelowHighWatermark if offset is below the high watermark and a batch from there on has a producer id,
//     because that would undo sequence numbers and transactions. Rewind returns the same error for such an offset if
//     the segment to cut has another hard link, because cutting the file would change a backup.
//   - ErrOwned for a partition in the data directory of a store, a cluster node or Kafka.
//   - The error of ctx if it has ended before the call. Nothing has changed.
func (l *Log) Rewind(ctx context.Context, offset int64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return l.finish(ctx, func() error {
		if err := l.checkOnItsOwn("rewind"); err != nil {
			return err
		}
		return l.truncateAt(ctx, &truncation{offset: offset, isRewind: true})
	})
}

// truncateAt performs a truncation in these steps:
//  1. Seal the finished segments, and record the lowered recovery point. Callers that wait for removed appends
//     get ErrTruncated.
//  2. Remove the appends from the journal's queue, and durably append a truncation frame.
//  3. Write the remaining data to the files, and sync oncelog.tail.
//  4. Remove later producer snapshots, and then later segments from last to first.
//  5. Cut and sync the segment, and rebuild the leader epochs and the producer state. The next checkpoint writes
//     the indexes.
func (l *Log) truncateAt(ctx context.Context, t *truncation) error {
	if err := l.writable(); err != nil {
		return err
	}
	// The journal may have appends from before the partition was reopened. They must be
	// truncated there too.
	if l.o.host.Backing != nil && l.writer.Load() == nil && l.level() == DurabilityFsync {
		if err := l.makeWriter(ctx); err != nil {
			return l.reportError(err)
		}
	}
	if err := l.freeze(ctx); err != nil {
		return err
	}
	defer l.regainSpare()
	hasBegun, err := l.beginTruncation(ctx, t)
	if !hasBegun {
		l.thaw()
		return l.reportError(err)
	}
	defer l.thaw()
	return l.reportError(l.truncate(t))
}

// truncate completes a truncation that has begun, with appends kept out. No lock is held
// while the journal takes it: it may have to wait for a checkpoint of this log first.
func (l *Log) truncate(t *truncation) error {
	if w := l.writer.Load(); w.Journal() != nil {
		err := w.Truncate(t.offset, t.base, t.pos)
		if errors.Is(err, wal.ErrFull) {
			err = errJournalFull
		}
		if err != nil {
			return l.fail("truncate", err)
		}
		l.front.EnterJournal(frontier.Position{Segment: t.base, Pos: t.pos, Next: t.offset})
	}
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	err := l.truncateFiles(t)
	for try := 1; l.mayTruncateAgain(err, try); try++ {
		err = l.truncateFiles(t)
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
	l.maintainMu.AssertHeld()
	if !vfs.IsOutOfFiles(err) || try > truncateTries || l.life.is(stageClosing) {
		return false
	}
	if !l.mayReopen(err) && !l.o.Workers.isManual() {
		time.Sleep(truncatePause)
	}
	return true
}

// truncateFiles cuts the files of a log that keeps appends out. After an error that means
// that no descriptor was left it can be called again.
func (l *Log) truncateFiles(t *truncation) error {
	l.maintainMu.AssertHeld()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if l.life.is(stageClosed) {
		return ErrClosed
	}
	v := l.view.Load()
	i := v.find(t.base)
	if err := l.truncateMemory(v, i, t.pos); err != nil {
		return err
	}
	return l.truncateLocked(v, i, t)
}

// beginTruncation checks that the log may be cut, and finds the place. It lowers the
// recorded recovery point first, above which recovery trusts nothing on disk, so that after a
// crash the log has its old end or the new one. It returns false after an error, or if there is nothing to cut.
func (l *Log) beginTruncation(ctx context.Context, t *truncation) (hasBegun bool, err error) {
	if j := l.journal(); j != nil && l.o.Workers.isManual() {
		if err := errors.Join(l.flushJournal(ctx, j), l.journalRoom(j)); err != nil {
			return false, err
		}
	}
	if err := l.lockSealed(ctx); err != nil {
		return false, err
	}
	defer l.maintainMu.Unlock()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.writable(); err != nil {
		return false, err
	}
	offset, end := t.offset, l.front.LogEnd()
	start := max(l.front.LogStart(), l.points().LogStart) // A deletion may have recorded a start that it does not show yet.
	switch {
	case offset >= end:
		return false, l.dropEpochs(l.epochsEnd(end))
	case offset < start:
		return false, &OffsetError{Requested: offset, LogStart: start, LogEnd: end}
	}
	if l.isJournalOutOfSpace() && offset >= l.front.HighWatermark() { // Later, that would disable appends.
		return false, errJournalFull
	}
	if !l.front.Hold(offset, t.isRewind) {
		return false, fmt.Errorf("%w: truncation to %d, readers have seen up to %d", ErrBelowHighWatermark, offset, l.front.HighWatermark())
	}
	defer l.front.Release()
	if err := l.locateCut(t); err != nil {
		return false, err
	}
	// Recovery takes a log that ends before its recovery point for damaged, so the log must not end in a gap.
	t.offset = max(t.keptEnd, start)
	// A full disk has changed nothing yet.
	if err := l.lowerPoints(ctx, t.offset); err != nil {
		return false, err
	}
	l.front.Truncate(t.offset)
	return true, nil
}

// locateCut completes t. It reads only the batches that will be removed.
func (l *Log) locateCut(t *truncation) (err error) {
	v := l.view.Load()
	i := v.find(t.offset)
	if i < 0 {
		return l.checkGap(v, 0, t.offset)
	}
	t.base = v.segments[i].Base
	if t.pos, t.keptEnd, err = batchStart(v.segments[i], t.offset); err != nil {
		return err
	}
	err = l.checkPlain(v.segments[i:], t.pos)
	t.isPlain = err == nil
	if t.offset >= l.front.HighWatermark() { // The snapshots that were kept allow the producer state to be rebuilt.
		return nil
	}
	if err != nil {
		return err
	}
	return l.checkUnshared(v.segments[i])
}

// checkUnshared returns an error if a backup may share the file of a segment, because a cut would change both.
func (l *Log) checkUnshared(s *segment.Segment) error {
	path := s.Path(segment.KindLog)
	info, err := l.o.FS.Stat(path)
	if err == nil && vfs.IsLinked(info) {
		return fmt.Errorf("%w: %s has another hard link, such as that of a backup, which would be cut too; "+
			"close the log, and replace the file with a copy", ErrBelowHighWatermark, path)
	}
	return err
}

// checkPlain returns an error unless it can read all batches from a position of the first segment on, and none of
// them has a producer.
func (l *Log) checkPlain(segments []*segment.Segment, pos int64) error {
	for _, s := range segments {
		h, err := s.Acquire()
		if err != nil {
			return err
		}
		err = l.eachBatch(s, h.File, pos, func(b batch.Batch) (more bool, err error) {
			if b.ProducerID() < 0 {
				return true, nil
			}
			return false, fmt.Errorf("%w: the batch at offset %d is from producer %d; only records without a producer "+
				"can be rewound, so append with AppendRecords or batch.Plain", ErrBelowHighWatermark, b.BaseOffset(), b.ProducerID())
		})
		if err := errors.Join(err, h.Release()); err != nil {
			return err
		}
		pos = 0
	}
	return nil
}

// lowerPoints records points from which recovery accepts a log that ends at offset. After a shortage, or if ctx
// has ended, nothing has changed. The caller must hold maintainMu.
func (l *Log) lowerPoints(ctx context.Context, offset int64) error {
	l.maintainMu.AssertHeld()
	points := l.points()
	points.RecoveryPoint = min(points.RecoveryPoint, offset)
	points.HighWatermark = min(points.HighWatermark, offset)
	own := l.alone.points
	isLowEnough := own != nil && own.IsDurable() && max(own.Points.RecoveryPoint, own.Points.HighWatermark) <= offset
	if !isLowEnough {
		err := l.withSpare(func() error { return l.record(ctx, points) })
		if vfs.IsShortage(err) || (err != nil && ctx.Err() != nil) {
			return err
		}
		if err != nil {
			return l.fail("truncate", err)
		}
	}
	l.recoveryPoint = points.RecoveryPoint
	l.markOffered = min(l.markOffered, offset)
	return nil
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
	l.appendMu.AssertHeld()
	before := l.epochs.Stored()
	l.epochs.TruncateEnd(offset)
	if l.alone.points != nil && len(l.epochs.Stored()) == len(before) { // Other changes can wait for a checkpoint.
		return nil
	}
	switch err := l.writeCutEpochs(); {
	case vfs.IsShortage(err):
		l.epochs.Restore(before)
		return err
	case err != nil:
		return l.fail("write the leader epochs of", err)
	}
	return nil
}

// writeCutEpochs writes the leader epochs for a truncation, which may use the log's spare for that.
func (l *Log) writeCutEpochs() error {
	return l.withSpare(func() error { return l.epochs.Write(l.o.FS, l.o.Dir) })
}

// batchStart returns the byte position of the batch that begins at offset, and the offset at which the segment ends
// without that batch.
func batchStart(s *segment.Segment, offset int64) (pos, end int64, err error) {
	h, err := s.Acquire()
	if err != nil {
		return 0, 0, err
	}
	defer h.Release()
	end = s.Base
	if offset == s.Base {
		return 0, end, nil
	}
	scan := segment.NewScanner(h.File, s.Seek(h, offset-1), s.Size(), false)
	defer scan.Close()
	for scan.Next() {
		b := scan.Batch()
		if b.BaseOffset() == offset {
			return scan.Pos(), end, nil
		}
		if b.LastOffset() >= offset {
			return 0, 0, fmt.Errorf("%w: %d, in the batch from %d to %d", ErrNotBatchBoundary, offset, b.BaseOffset(), b.LastOffset())
		}
		end = b.NextOffset()
	}
	if scan.Err() != nil {
		return 0, 0, damaged(s, scan.Err())
	}
	return 0, 0, fmt.Errorf("%w: %d", ErrNotBatchBoundary, offset)
}

// The remaining steps of a truncation cut the segments and what is derived from them.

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
	if l.o.host.Backing == nil {
		return nil
	}
	return l.o.host.Backing.SyncCut()
}

// truncateLocked cuts the files at the start of a batch at or above the recorded recovery
// point, after truncateMemory. Readers continue meanwhile, since the list of segments that
// they load never has a retired one.
func (l *Log) truncateLocked(v *view, i int, t *truncation) error {
	l.maintainMu.AssertHeld()
	l.flushMu.AssertHeld()
	l.appendMu.AssertHeld()
	l.syncedOffset.Store(min(l.syncedOffset.Load(), t.offset))
	l.recoveryPoint = min(l.recoveryPoint, t.offset)
	if err := l.truncateSnapshots(t); err != nil {
		return err
	}
	l.setSegmentsLocked(v.segments[: i+1 : i+1]) // earlier lists keep what was behind it
	if i+1 < len(v.segments) {
		t.removed = slices.Clone(v.segments[i+1:])
		slices.Reverse(t.removed) // the last is removed first, so that there is never a hole
	}
	if err := l.discard(t.removed); err != nil {
		return err
	}
	if err := l.syncNames(); err != nil {
		return err
	}
	c := l.config.Load()
	var active *segment.Segment
	err := l.withSpare(func() (err error) {
		active, err = v.segments[i].Truncated(t.offset, t.pos, c.SegmentBytes, c.IndexIntervalBytes)
		return err
	})
	if err != nil {
		return err
	}
	l.metrics.damage.cut(t.offset)
	old, segments := v.segments[i], append(v.segments[:i:i], active)
	l.setSegmentsLocked(segments)
	l.active, l.rollAfter = active, l.o.Now().UnixMilli()
	l.indexed[active.Base] = -indexLagMax // No checkpoint may leave the index files as they are.
	if err := old.Retire(); err != nil {
		return err
	}
	if err := l.truncateEpochs(t.offset); err != nil || t.isPlain {
		return err
	}
	// Recovery would take an entry for a removed marker as a sign of damage.
	if _, err := active.FlushTxnIndex(); err != nil && !errors.Is(err, ErrNoSpace) {
		return err
	}
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
		return err
	}
	return l.rebuildProducers(t.offset)
}

// truncateSnapshots removes the files that describe the producers above the cut. The caller must sync the names.
func (l *Log) truncateSnapshots(t *truncation) error {
	if l.heldSnapshot.offset > t.offset {
		l.heldSnapshot = heldSnapshot{}
	}
	if l.snapshots.HasAbove(t.offset) || l.idle.hasFile.Load() {
		l.unsyncedNames.Add(1)
	}
	if t.isRewind && t.isPlain { // There may be no older snapshot, and the producers of deleted batches need one.
		if err := l.snapshots.MoveDown(t.offset); err != nil && !errors.Is(err, ErrNoSpace) {
			return err
		}
	}
	if err := l.snapshots.RemoveAbove(t.offset); err != nil {
		return err
	}
	return l.removeIdleTimes()
}

// discard retires segments, and durably removes their files in this order.
func (l *Log) discard(segments []*segment.Segment) error {
	if len(segments) == 0 {
		return nil
	}
	for _, s := range segments {
		if err := s.Retire(); err != nil {
			return err
		}
	}
	return segment.Remove(l.env, segments...)
}

// truncateEpochs durably removes the leader epochs from offset on.
func (l *Log) truncateEpochs(offset int64) error {
	before := len(l.epochs.Stored())
	l.epochs.TruncateEnd(l.epochsEnd(offset))
	isShorter := len(l.epochs.Stored()) < before
	err := l.writeCutEpochs()
	if errors.Is(err, ErrNoSpace) && !isShorter { // The file is no more wrong than before the truncation.
		return nil
	}
	return err
}

// rebuildProducers rebuilds the producer state of the truncated log. Until then transactions
// whose marker was removed limit the last stable offset as completed ones do, because none of
// these markers was below the high watermark.
func (l *Log) rebuildProducers(end int64) error {
	l.appendMu.AssertHeld()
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
