package log

import (
	"context"
	"fmt"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
)

// Checkpoint moves the recovery point, so that recovery after a crash has less to check. It syncs the appended
// batches, the indexes and the leader epochs. It also writes a producer snapshot if much was appended since the
// last one, or if that was long ago. Appends continue meanwhile. A log from Open does this in the background.
//
// Checkpoint returns the recovery point and the other offsets of Points, which the log has stored in its directory.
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
func (in inside) CheckpointTo(ctx context.Context, enter func(Points)) error {
	return in.Of.finish(ctx, func() error { return in.Of.checkpointTo(ctx, enter) })
}

// Points returns the points that a host must record. Before Recover, the recovery
// point is the one with which the log was loaded.
func (in inside) Points() Points {
	in.Of.maintainMu.Lock()
	defer in.Of.maintainMu.Unlock()
	return in.Of.points()
}

// Recorded is called when the points of a checkpoint are durable.
func (in inside) Recorded(p Points) {
	in.Of.recorded.Store(p.RecoveryPoint)
	in.Of.tier.listed.Store(p.Listed)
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
	l.maintainMu.AssertHeld()
	if err := ctx.Err(); err != nil {
		return Points{}, err
	}
	if err := l.sealAll(); err != nil {
		return Points{}, err
	}
	if err := l.catchUp(ctx); err != nil {
		return Points{}, err
	}
	isOld := l.isLagOld()
	if isOld { // If the files are not written now, the next attempt waits again.
		l.lag.since.Store(l.coarse())
	}
	l.takeSnapshotIfDue(isOld)
	appended := l.appendedBytes()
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
	hasDueFiles := l.heldSnapshot.isReady(end) || isOld || (l.opening.leftEpochs && l.epochs.IsDirty())
	if limit <= l.recoveryPoint && l.unsyncedNames.Load() == 0 && !hasDueFiles {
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
	if err := l.checkpointFiles(last, l.heldSnapshot.isReady(end), isOld); err != nil {
		return Points{}, err
	}
	l.assertSynced(end)
	l.recoveryPoint = max(l.recoveryPoint, end)
	l.metrics.checkpoints.Add(1)
	l.metrics.checkpointedBytes.Store(appended)
	p := l.points()
	l.markRecorded, l.markOffered = l.markOffered, p.HighWatermark
	return p, nil
}

// checkpointFiles writes what describes the synced batches: the indexes of the segment in which
// the recovery point will lie, the leader epochs, and last the held snapshot if snapshot is set.
// With snapshot or isOld, the indexes get all their entries.
func (l *Log) checkpointFiles(last *segment.Segment, snapshot, isOld bool) error {
	wrote, err := l.checkpointIndexes(last, snapshot || isOld)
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
	l.maintainMu.AssertHeld()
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
	l.maintainMu.AssertHeld()
	p := Points{RecoveryPoint: l.recoveryPoint, LogStart: l.removal.startToRecord(l.recoveryPoint), HighWatermark: l.front.HighWatermark(), Listed: l.o.host.Points.Listed || l.isTiered.Load()}
	if !l.life.is(stageOpened) && !l.o.host.Clean { // the loaded files may not be synced
		p.RecoveryPoint = min(p.RecoveryPoint, l.o.host.Points.RecoveryPoint)
	}
	return p
}

// record makes points durable. The caller must hold maintainMu.
func (l *Log) record(ctx context.Context, p Points) error {
	l.maintainMu.AssertHeld()
	checkpoints := l.checkpoints()
	if checkpoints == nil {
		return nil
	}
	err := vfs.NoSpace(checkpoints.Record(ctx, l.o.Partition, p))
	if err == nil {
		l.markRecorded, l.markOffered = p.HighWatermark, p.HighWatermark
		inside{l}.Recorded(p)
	}
	return err
}

// isBacklogFull reports whether Options.BacklogBytesMax is reached. At DurabilityFsync appends
// wait for the disk anyway, and a member of a cluster makes its own checkpoints.
func (l *Log) isBacklogFull() bool {
	most := l.o.BacklogBytesMax
	return most > 0 && l.o.role == nil && l.level() == DurabilityOS && l.appendedBytes()-l.metrics.checkpointedBytes.Load() >= most
}

// shortenBacklog makes a checkpoint and records it, unless one that was under way is enough. That
// goes on alone if ctx ends.
func (l *Log) shortenBacklog(ctx context.Context) error {
	_, err := l.run(ctx, func() error {
		if err := wait.Lock(ctx, &l.maintainMu); err != nil {
			return err
		}
		defer l.maintainMu.Unlock()
		if err := l.writable(); err != nil || !l.isBacklogFull() {
			return err
		}
		p, err := l.checkpoint(ctx)
		if err != nil {
			return err
		}
		return l.record(ctx, p)
	})
	return err
}

// A checkpoint writes a producer snapshot when that saves recovery more than it costs. Without
// one, recovery reads the active segment from its start, wherever the recovery point is.

// heldSnapshot is the file of a snapshot that waits until the log is synced up to its offset.
type heldSnapshot struct {
	file     []byte // nil: there is none
	offset   int64
	appended int64 // AppendedBytes at that offset
}

// isReady reports whether a snapshot is held, and the log is synced up to its offset.
func (h *heldSnapshot) isReady(synced int64) bool {
	return h.file != nil && h.offset <= synced
}

// replayBytesMax is how many bytes of batches may lie between the newest snapshot and the
// recovery point of a log without a journal, unless the snapshot is larger. With a journal that is
// indexLagMax, since recovery reads these anyway.
const replayBytesMax = 1 << 20

// IsCheckpointDue reports whether the log needs a checkpoint even without new appends. lived is the result of Clock.Lived.
func (in inside) IsCheckpointDue(lived int64) bool {
	return in.Of.isLagOld() || in.Of.needsIdleTimes(lived)
}

// isSnapshotDue reports whether the next checkpoint of l should write a snapshot. isOld is the result
// of isLagOld. The caller must hold appendMu.
func (l *Log) isSnapshotDue(isOld bool) bool {
	l.appendMu.AssertHeld()
	// A rolled segment brings its own snapshot. During a truncation the table is not that of the
	// log end.
	if l.heldSnapshot.file != nil || len(l.sealing) > 0 || l.appendMu.IsFrozen() {
		return false
	}
	if l.forgotten > l.table.Len()/2 { // A recovery would bring them back.
		return true
	}
	if l.forgotten > 0 && l.areIdleTimesDue(l.lived()) { // They would come back without their idle times.
		return true
	}
	least := int64(replayBytesMax)
	if l.journal() != nil {
		least = indexLagMax
	}
	least = min(least, l.config.Load().SegmentBytes/2)
	if isOld {
		least = min(least, lagBytesMin)
	}
	return l.lagBytes() >= max(least, int64(l.table.SnapshotSize()))
}

// takeSnapshotIfDue encodes the producer state at the log end, for storeHeldSnapshot.
func (l *Log) takeSnapshotIfDue(isOld bool) {
	l.appendMu.Lock()
	if !l.isSnapshotDue(isOld) {
		l.appendMu.Unlock()
		return
	}
	l.heldSnapshot.offset = l.front.LogEnd()
	l.heldSnapshot.appended = l.appendedBytes()
	l.forgotten = 0
	begun := l.table.BeginSnapshot()
	l.snapshotting = true // a roll meanwhile begins no snapshot
	l.appendMu.Unlock()
	l.heldSnapshot.file = l.encodeSnapshot(begun)
	l.appendMu.Lock()
	l.snapshotting = false
	l.appendMu.Unlock()
}

// storeHeldSnapshot writes the held snapshot. Without space the log does without it.
func (l *Log) storeHeldSnapshot() error {
	held := l.heldSnapshot
	l.heldSnapshot = heldSnapshot{}
	return l.storeOptionalSnapshot(held)
}

// storeOptionalSnapshot writes a snapshot that only shortens recovery, unless space or descriptors are short.
func (l *Log) storeOptionalSnapshot(s heldSnapshot) error {
	wrote, err := l.writeDerived(func() error { return l.storeSnapshot(s.file, s.offset) })
	if wrote {
		l.noteSnapshot(s.appended)
	}
	if vfs.IsShortage(err) {
		return nil
	}
	return err
}

// snapshotPiece is how many producers are copied at once with the append lock held.
const snapshotPiece = 512

// encodeSnapshot finishes a snapshot of the producer state of l, and returns its file.
func (l *Log) encodeSnapshot(s *producerstate.Snapshot) []byte {
	file := make([]byte, 0, s.Size())
	var piece []byte // so that appends do not wait while new memory is touched
	for more := true; more; {
		l.appendMu.Lock()
		piece, more = s.Next(piece[:0], snapshotPiece)
		l.appendMu.Unlock()
		file = append(file, piece...)
	}
	producerstate.Seal(file)
	return file
}
