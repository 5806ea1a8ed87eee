package log

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Checkpoint moves the recovery point, so that recovery after a crash has less to check. It syncs the appended
// batches, the indexes and the leader epochs. It also writes a producer snapshot if much was appended since the
// last one. Appends continue meanwhile. A log from Open does this in the background.
//
// Checkpoint returns the points, which the log has stored in its directory. A program that keeps the points
// itself must make them durable before they take effect.
func (l *Log) Checkpoint(ctx context.Context) (p Points, err error) {
	return finished(ctx, l, func() (p Points, err error) {
		err = l.checkpointTo(ctx, func(now Points) { p = now })
		return p, err
	})
}

// CheckpointTo does the same as Checkpoint for a caller that records the points of several
// logs. It calls enter with the points while nothing else can change them. If the caller
// recorded them later, it could undo a log start or a truncation that was recorded
// meanwhile. enter must not call methods of the log.
//
// Deprecated: only a store needs this.
func (l *Log) CheckpointTo(ctx context.Context, enter func(Points)) error {
	return l.finish(ctx, func() error { return l.checkpointTo(ctx, enter) })
}

func (l *Log) checkpointTo(ctx context.Context, enter func(Points)) error {
	if err := wait.Lock(ctx, &l.maintainMu); err != nil {
		return err
	}
	defer l.maintainMu.Unlock()
	if err := l.writable(); err != nil && !(l.life.is(stageClosing) && !l.life.is(stageClosed) && l.life.latched() == nil) {
		return err
	}
	savesIdleTimes := l.areIdleTimesDue(l.lived()) // first, so that the checkpoint finds them due as well
	p, err := l.checkpoint(ctx)
	if err == nil && l.alone.points != nil {
		err = l.record(ctx, p)
	}
	if err != nil {
		return err
	}
	enter(p)
	if savesIdleTimes {
		l.saveIdleTimes()
	}
	return nil
}

// checkpoint seals the finished segments, writes the write buffer as far as the journal has it, and syncs. It
// then updates the indexes and the leader epochs, and writes a producer snapshot if one is due. Its caller
// records the points.
func (l *Log) checkpoint(ctx context.Context) (Points, error) {
	if err := ctx.Err(); err != nil {
		return Points{}, err
	}
	if err := l.sealAll(); err != nil {
		return Points{}, err
	}
	if err := l.catchUp(ctx); err != nil {
		return Points{}, err
	}
	l.takeSnapshotIfDue()
	appended := l.AppendedBytes()
	// The recovery point must not lie above a segment that was rolled but not sealed,
	// because recovery would trust its files. So the point lies in the first such segment,
	// or at its end. It must not be lower either: the journal is freed on the condition
	// that the point is above everything that the journal held before.
	l.appendMu.Lock()
	last, reached := l.active, l.front.LogEnd()
	if len(l.sealing) > 0 {
		last, reached = l.sealing[0].segment, l.sealing[0].end
	}
	l.appendMu.Unlock()
	// In a log with a journal the point is at most the end of what the journal holds. The
	// checkpoint does not wait for the journal, because a full journal may be waiting for
	// this checkpoint.
	limit := l.flushLimit().Next
	end := min(reached, limit)
	if _, err := l.repairIndexes(); err != nil {
		return Points{}, l.unwritten("write the indexes of", err)
	}
	// Until a truncation is durable, the journal reaches beyond the log end. Those records must be synced too,
	// because a recovery would find a gap before the half of the journal that is not freed.
	if limit <= l.recoveryPoint && l.unsyncedNames.Load() == 0 && !l.heldSnapshot.isReady(end) {
		l.metrics.checkpointedBytes.Store(appended)
		return l.points(), nil
	}
	if err := l.flush(); err != nil {
		return Points{}, err
	}
	// The journal has usually caught up with a snapshot meanwhile.
	if now := min(reached, l.flushLimit().Next); !l.heldSnapshot.isReady(end) && l.heldSnapshot.isReady(now) {
		if end = now; l.syncedOffset.Load() < end {
			if err := l.flush(); err != nil {
				return Points{}, err
			}
		}
	}
	if err := l.checkpointFiles(last, l.heldSnapshot.isReady(end)); err != nil {
		return Points{}, err
	}
	l.recoveryPoint = max(l.recoveryPoint, end)
	l.metrics.checkpoints.Add(1)
	l.metrics.checkpointedBytes.Store(appended)
	p := l.points()
	l.markRecorded, l.markOffered = l.markOffered, p.HighWatermark
	return p, nil
}

// checkpointFiles writes what describes the synced batches: the indexes of the segment in which
// the recovery point will lie, the leader epochs, and last the held snapshot if snapshot is set.
func (l *Log) checkpointFiles(last *segment.Segment, snapshot bool) error {
	wrote, err := l.checkpointIndexes(last, snapshot)
	if err != nil {
		return l.unwritten("write the indexes of", err)
	}
	if _, err := l.writeEpochs(); err != nil {
		return l.unwritten("write the leader epochs of", err)
	}
	if wrote {
		if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
			l.unsyncedNames.Add(1)
			return l.unwritten("sync the directory of", err)
		}
	}
	if snapshot && !wrote && last.Unsealed() { // Recovery believes the indexes up to a snapshot.
		l.heldSnapshot = heldSnapshot{}
	} else if snapshot {
		if err := l.storeHeldSnapshot(); err != nil {
			return l.unwritten("write a producer snapshot of", err)
		}
	}
	return nil
}

// indexBelow syncs the indexes of the segment in which a snapshot at offset will lie, because
// recovery believes them up to there. The snapshot may be what frees a full disk, and is written
// without them then. The caller must hold maintainMu.
func (l *Log) indexBelow(offset int64) error {
	v := l.view.Load()
	s := v.segments[max(v.find(offset), 0)]
	if s.Base >= offset {
		return nil
	}
	wrote, err := l.checkpointIndexes(s, true)
	if err == nil && wrote {
		err = l.o.FS.SyncDir(l.o.Dir)
	}
	if err == nil || vfs.IsFull(err) {
		return nil
	}
	return l.unwritten("write the indexes of", err)
}

// indexLagMax is the number of bytes of a segment that may be missing in the index files of
// a log with a journal. Recovery rebuilds the missing entries.
const indexLagMax = 16 << 20

// checkpointIndexes writes the missing entries to the index files of the segment in which
// the recovery point will lie. The checkpoints that free the journal are frequent and cover
// many partitions, so they may leave out entries for offsets and times, which recovery
// adds, unless whole is set. They always write the index of aborted transactions, because recovery does not
// rebuild it below the recovery point.
func (l *Log) checkpointIndexes(s *segment.Segment, whole bool) (wrote bool, err error) {
	if !s.Unsealed() {
		return false, nil
	}
	size := s.Size()
	if lag := size - l.indexed[s.Base]; !whole && l.journal() != nil && lag >= 0 && lag < indexLagMax {
		_, err = l.writeIndexes(s, func() (err error) {
			wrote, err = s.FlushTxnIndex()
			return err
		})
		return wrote, err
	}
	return l.writeAllIndexes(s)
}

// unwritten returns the error for a failed write of data that only saves work later. On a
// full disk the write can be repeated later; any other error disables appends.
func (l *Log) unwritten(op string, cause error) error {
	if vfs.IsShortage(cause) {
		return l.reportError(fmt.Errorf("%s %s: %w", op, l.o.name(), vfs.NoSpace(cause)))
	}
	return l.failAndReport(op, cause)
}

// points returns the points from which a recovery would start now. The caller must hold
// maintainMu.
func (l *Log) points() Points {
	p := Points{RecoveryPoint: l.recoveryPoint, LogStart: l.removal.startToRecord(l.recoveryPoint), HighWatermark: l.front.HighWatermark(), Listed: l.o.Points.Listed || l.tier.on.Load()}
	if !l.life.is(stageOpened) && !l.o.Clean { // the loaded files may not be synced
		p.RecoveryPoint = min(p.RecoveryPoint, l.o.Points.RecoveryPoint)
	}
	return p
}

// Points returns the points that a program must record if it keeps them itself. Before Recover, the recovery
// point is the one with which the log was loaded.
func (l *Log) Points() Points {
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	return l.points()
}

// record makes points durable. The caller must hold maintainMu.
func (l *Log) record(ctx context.Context, p Points) error {
	checkpoints := l.checkpoints()
	if checkpoints == nil {
		return nil
	}
	err := vfs.NoSpace(checkpoints.Record(ctx, l.o.Partition, p))
	if err == nil {
		l.markRecorded, l.markOffered = p.HighWatermark, p.HighWatermark
		held{l}.Recorded(p)
	}
	return err
}

// shut does what Close does, also for the log of a store, where Close is refused.
func (l *Log) shut(ctx context.Context) (Points, error) {
	err := l.stopAppends(ctx)
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	if l.life.is(stageClosed) {
		return l.points(), ErrClosed
	}
	l.advance.end()
	if err == nil && l.life.is(stageOpened) {
		err = l.closeAndRecord()
	}
	l.leaveJournal()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	l.life.enter(stageClosed)
	l.table.SetLimit(nil)
	l.appendMu.CloseLocked()
	l.appendMu.Unlock()
	l.front.WakeAll()
	if closeErr := l.closeFiles(nil); closeErr != nil {
		err = errors.Join(err, closeErr)
	}
	return l.points(), err
}

// closeAndRecord closes the files cleanly, and stores the points of a log that keeps them itself.
func (l *Log) closeAndRecord() error {
	err := l.closeCleanly()
	isDurable := l.syncedOffset.Load() >= l.front.LogEnd() && !l.postponed.isOwed()
	if l.alone.points != nil && isDurable && errors.Is(err, ErrNoSpace) && isTemporary(err) {
		return l.alone.recordClose(l.points(), false) // The next recovery does the rest.
	}
	if err == nil {
		err = l.alone.recordClose(l.points(), true)
	}
	if err == nil {
		l.saveIdleTimesAtClose()
	}
	return err
}

// refuseAppends makes new appends fail with ErrClosed. If ctx ends before all earlier
// appends are published, it returns the error of ctx.
func (l *Log) refuseAppends(ctx context.Context) error {
	err := l.appendMu.LockWhenFree(ctx)
	l.life.enter(stageClosing)
	if err == nil {
		l.appendMu.Unlock()
	}
	return err
}

// stopAppends refuses new appends and waits until the journal holds the earlier ones.
func (l *Log) stopAppends(ctx context.Context) error {
	if !l.life.is(stageOpened) || l.life.is(stageClosed) {
		return nil
	}
	if err := l.refuseAppends(ctx); err != nil {
		return err
	}
	if j := l.journal(); j != nil && l.life.latched() == nil {
		return l.flushJournal(ctx, j)
	}
	return nil
}

// closeCleanly makes all batches durable, and writes what the next Load needs to begin at the log end as far as
// there is space. An untouched log has it already.
func (l *Log) closeCleanly() error {
	if err := l.life.latched(); err != nil {
		return err
	}
	if err := l.checkDir(); err != nil {
		return err
	}
	if err := l.writeScheduledIndexes(); err != nil {
		return err
	}
	if l.isUntouched() {
		if l.opening.unindexed {
			_ = l.active.CreateIndexes() // nothing is lost without them, so they are not synced either
		}
		return l.runDeferredSyncs()
	}
	if err := segment.RemovePrepared(l.env); err != nil { // first, because it may free the space that the rest needs
		return err
	}
	if err := l.o.Workers.withReserve(l.writeBatches); err != nil {
		return err
	}
	if err := l.removal.finish(); err != nil {
		return err
	}
	end := l.front.LogEnd()
	if err := l.active.EndTimes(); err != nil {
		return err
	}
	if err := l.active.Trim(); err != nil {
		return l.unwritten("trim", err)
	}
	wroteAll, err := l.writeClosingFiles(end)
	if err != nil {
		return err
	}
	if err := l.o.FS.SyncDir(l.o.Dir); err != nil {
		return err
	}
	l.recoveryPoint = end
	if !wroteAll {
		return errFilesLeftOut
	}
	return nil
}

// writeBatches makes all batches of a closing log durable in their segments.
func (l *Log) writeBatches() error {
	if err := l.sealAll(); err != nil {
		return err
	}
	if err := l.catchUp(context.Background()); err != nil {
		return err
	}
	return l.flush()
}

// writeClosingFiles writes the derived files of a closing log, and reports whether there was space for all of them.
func (l *Log) writeClosingFiles(end int64) (wroteAll bool, err error) {
	hasEpochs, err := l.writeEpochs() // It comes first, because only it may not be able to wait.
	if err != nil {
		return false, err
	}
	repaired, err := l.repairIndexes()
	if err != nil {
		return false, err
	}
	wroteAll, err = l.writeAllIndexes(l.active)
	if wroteAll { // Recovery believes the indexes up to a snapshot.
		wroteAll, err = l.writeDerived(func() error { return l.storeClosingSnapshot(end) })
	}
	return repaired && wroteAll && hasEpochs, err
}

// storeClosingSnapshot writes the producer state at the log end. As in Kafka, a log that never had a record gets no
// snapshot.
func (l *Log) storeClosingSnapshot(end int64) error {
	l.appendMu.Lock() // callers may read producers or metrics meanwhile
	var snapshot []byte
	if end > 0 || l.table.Len() > 0 {
		snapshot = l.table.AppendSnapshot(nil)
	}
	l.appendMu.Unlock()
	if snapshot == nil {
		return nil
	}
	return l.storeSnapshot(snapshot, end)
}

// leaveJournal removes the log from the journal and drops its queued appends.
func (l *Log) leaveJournal() {
	l.writer.Load().Leave()
	l.throttle().Forget(throttled{l})
	if l.o.Workers != nil {
		l.o.Workers.setHolder(l, false)
	}
}

// abandon does what Abandon does, also for the log of a store, where Abandon is refused.
func (l *Log) abandon() error {
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	l.advance.end()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	already := l.life.enter(stageClosed)
	l.table.SetLimit(nil)
	l.appendMu.CloseLocked()
	l.appendMu.Unlock()
	l.front.WakeAll()
	if already {
		return nil
	}
	l.leaveJournal()
	return l.closeFiles(nil)
}

// closeFiles closes the segments of a closed log, and then unlocks its directory. It adds its errors to err.
func (l *Log) closeFiles(err error) error {
	err = joinClose(err, l.view.Load())
	if unlocking := l.alone.release(); unlocking != nil {
		return errors.Join(err, unlocking)
	}
	return err
}
