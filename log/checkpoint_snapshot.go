package log

import "github.com/oncelog/oncelog/internal/producerstate"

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

// isDue reports whether the next checkpoint of l should write a snapshot. The caller must hold
// appendMu.
func (s *snapshotFiles) isDue(l *Log) bool {
	// A rolled segment brings its own snapshot. During a truncation the table is not that of the
	// log end.
	if s.held.file != nil || len(l.sealing) > 0 || l.appendMu.frozen.Load() {
		return false
	}
	least := int64(replayBytesMax)
	if l.journal() != nil {
		least = indexLagMax
	}
	least = max(min(least, l.config.Load().SegmentBytes/2), int64(l.table.SnapshotSize()))
	return l.AppendedBytes()-s.taken >= least
}

// takeIfDue encodes the producer state at the log end, for storeHeld.
func (s *snapshotFiles) takeIfDue(l *Log) {
	l.appendMu.Lock()
	if !s.isDue(l) {
		l.appendMu.Unlock()
		return
	}
	s.held.offset, s.taken = l.front.logEnd.Load(), l.AppendedBytes()
	begun := l.table.BeginSnapshot()
	l.snapshotting = true // a roll meanwhile begins no snapshot
	l.appendMu.Unlock()
	s.held.file = encodeSnapshot(l, begun)
	l.appendMu.Lock()
	l.snapshotting = false
	l.appendMu.Unlock()
}

// isReady reports whether a snapshot is held, and the log is synced up to its offset.
func (s *snapshotFiles) isReady(synced int64) bool {
	return s.held.file != nil && s.held.offset <= synced
}

// storeHeld writes the held snapshot. Without space the log does without it.
func (s *snapshotFiles) storeHeld(l *Log) error {
	held := s.held
	s.held = heldSnapshot{}
	if err := l.storeSnapshot(held.file, held.offset); !passing(err) {
		return err
	}
	return nil
}

// snapshotPiece is how many producers are copied at once with the append lock held.
const snapshotPiece = 512

// encodeSnapshot finishes a snapshot of the producer state of l, and returns its file.
func encodeSnapshot(l *Log, s *producerstate.Snapshot) []byte {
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
