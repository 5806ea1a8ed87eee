package log

import (
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/vfs"
)

// A checkpoint writes a producer snapshot when that saves recovery more than it costs. Without
// one, recovery reads the active segment from its start, wherever the recovery point is.

// replayBytesMax is how many bytes of batches may lie between the newest snapshot and the
// recovery point of a log without a journal, unless the snapshot is larger. With a journal that is
// indexLagMax, since recovery reads these anyway.
const replayBytesMax = 1 << 20

// heldSnapshot is the file of a snapshot that waits until the log is synced up to its offset.
type heldSnapshot struct {
	file   []byte // nil: there is none
	offset int64
}

// isSnapshotDue reports whether the next checkpoint of l should write a snapshot. The caller must hold
// appendMu.
func (l *Log) isSnapshotDue() bool {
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
	least = max(min(least, l.config.Load().SegmentBytes/2), int64(l.table.SnapshotSize()))
	return l.AppendedBytes()-l.snapshotBytes >= least
}

// takeSnapshotIfDue encodes the producer state at the log end, for storeHeldSnapshot.
func (l *Log) takeSnapshotIfDue() {
	l.appendMu.Lock()
	if !l.isSnapshotDue() {
		l.appendMu.Unlock()
		return
	}
	l.heldSnapshot.offset, l.snapshotBytes = l.front.LogEnd(), l.AppendedBytes()
	l.forgotten = 0
	begun := l.table.BeginSnapshot()
	l.snapshotting = true // a roll meanwhile begins no snapshot
	l.appendMu.Unlock()
	l.heldSnapshot.file = l.encodeSnapshot(begun)
	l.appendMu.Lock()
	l.snapshotting = false
	l.appendMu.Unlock()
}

// isReady reports whether a snapshot is held, and the log is synced up to its offset.
func (h *heldSnapshot) isReady(synced int64) bool {
	return h.file != nil && h.offset <= synced
}

// storeHeldSnapshot writes the held snapshot. Without space the log does without it.
func (l *Log) storeHeldSnapshot() error {
	held := l.heldSnapshot
	l.heldSnapshot = heldSnapshot{}
	return l.storeOptionalSnapshot(held.file, held.offset)
}

// storeOptionalSnapshot writes a snapshot that only shortens recovery, unless space or descriptors are short.
func (l *Log) storeOptionalSnapshot(file []byte, offset int64) error {
	_, err := l.writeDerived(func() error { return l.storeSnapshot(file, offset) })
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
