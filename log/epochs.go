package log

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
)

// EpochEnd is the result of Log.EpochEnd. Epoch is the greatest known leader epoch that is not above the
// requested one, and EndOffset is the offset at which the next epoch begins, or the log end. If the requested
// epoch is older than all known ones, Epoch is that epoch, and EndOffset is where the first known one begins.
// Both fields are -1 if it is newer than all known ones.
type EpochEnd struct {
	Epoch     int32
	EndOffset int64
}

// EpochEnd returns where a leader epoch ends in this log.
func (l *Log) EpochEnd(epoch int32) EpochEnd {
	end := l.front.LogEnd()
	entries := l.epochs.Shown(end)
	if epoch < 0 || len(entries) == 0 || epoch > entries[len(entries)-1].Epoch {
		return EpochEnd{Epoch: -1, EndOffset: -1}
	}
	if epoch == entries[len(entries)-1].Epoch {
		return EpochEnd{Epoch: epoch, EndOffset: end}
	}
	if epoch < entries[0].Epoch {
		return EpochEnd{Epoch: epoch, EndOffset: entries[0].Start}
	}
	i := 0
	for entries[i+1].Epoch <= epoch {
		i++
	}
	return EpochEnd{Epoch: entries[i].Epoch, EndOffset: entries[i+1].Start}
}

// EpochFor returns the leader epoch of an offset, or -1 if it is unknown.
func (l *Log) EpochFor(offset int64) int32 {
	for _, e := range slices.Backward(l.epochs.Shown(l.front.LogEnd())) {
		if e.Start <= offset {
			return e.Epoch
		}
	}
	return -1
}

// NextEpoch returns the leader epoch that the next appended batch gets. It takes no lock.
func (in inside) NextEpoch() int32 { return in.Of.epochs.Next() }

// Epochs returns the known leader epochs and their first offsets, oldest first. The slice belongs to the
// caller.
func (l *Log) Epochs() []EpochEntry { return slices.Clone(l.epochs.Shown(l.front.LogEnd())) }

// BeginEpoch begins a leader epoch at the log end, and returns when that is durable. All later batches get this
// epoch. Beginning the current epoch again changes nothing, and an older epoch gets ErrStaleLeaderEpoch. After
// ErrNoSpace the epoch applies, but it is not durable until a repeated call succeeds.
//
// A store begins an epoch by itself after a loss of records. Until a batch has that epoch, BeginEpoch and
// AppendReplica may replace it with a lower one.
func (l *Log) BeginEpoch(epoch int32) error {
	if err := l.writable(); err != nil {
		return err
	}
	if err := l.appendMu.LockWhenFree(context.Background()); err != nil {
		return err
	}
	latest, ok := l.epochs.Latest()
	if ok && epoch < latest.Epoch || epoch < 0 {
		l.appendMu.Unlock()
		return ErrStaleLeaderEpoch
	}
	if err := l.writable(); err != nil {
		l.appendMu.Unlock()
		return err
	}
	begin := l.front.EndTarget()
	l.epochs.Choose(epoch, begin.Offset)
	l.appendMu.Unlock()
	// After a crash, an epoch that begins after the end of the log is forgotten, so wait for
	// the records below it.
	if err := l.waitDurable(context.Background(), begin); err != nil {
		return err
	}
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	if err := l.writable(); err != nil {
		return err
	}
	if err := l.checkDir(); err != nil {
		return err
	}
	if err := l.epochs.Write(l.o.FS, l.o.Dir); err != nil {
		return l.unwritten("write the leader epochs of", err)
	}
	return nil
}

// checkEpoch compares the leader epoch of a batch, which its checksum does not cover, with that of
// its offset.
func (l *Log) checkEpoch(b batch.Batch) error {
	if e, _ := l.epochs.At(b.BaseOffset()); e.Epoch != batch.None && b.LeaderEpoch() != batch.None && b.RecordCount() > 0 && b.LeaderEpoch() != e.Epoch {
		return fmt.Errorf("%w: the batch at offset %d has %d, and that offset is in epoch %d", ErrStaleLeaderEpoch, b.BaseOffset(), b.LeaderEpoch(), e.Epoch)
	}
	return nil
}
