package log

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// ReplicaOptions configures Log.AppendReplica.
type ReplicaOptions struct {
	// NoWait makes AppendReplica return as soon as the batches are in the log, before they are durable.
	NoWait bool
}

// AppendReplica appends whole batches from a leader byte for byte, with the leader's offsets. It verifies their
// checksums, offsets and leader epochs, but not their records, because the leader has done that. The producer
// state, the indexes and the leader epochs change as they did on the leader.
//
// The first batch must start at the log end, and each later one where the previous one ends. Gaps are allowed
// only if the log may be compacted, which for a log from Open means that Config.Compact is set. Either all
// batches are appended or none. Only an I/O error or a crash can leave the first batches in the log without the
// rest.
//
// It returns ErrUnexpectedOffset if the batches do not continue the log, ErrStaleLeaderEpoch if one has an
// older leader epoch than the log, ErrBatchTooLarge if they do not fit into one segment together, and an error
// of package batch if one is damaged.
func (l *Log) AppendReplica(ctx context.Context, raw []byte, o ReplicaOptions) (Appended, error) {
	if err := l.checkAccepting(ctx); err != nil {
		return Appended{}, err
	}
	if int64(len(raw)) > l.config.Load().SegmentBytes {
		return Appended{}, fmt.Errorf("%w: %d bytes, segments of %d", ErrBatchTooLarge, len(raw), l.config.Load().SegmentBytes)
	}
	if vfs.IsFaultExpected() { // as in Fetched.View: a fault must come before the first batch is applied
		scratch := bufpool.Get(len(raw))
		defer bufpool.Put(scratch)
		raw = append(scratch.B[:0], raw...)
	}
	run, err := checkRun(raw, l.refusesGaps())
	if err != nil {
		return Appended{}, err
	}
	return l.appendRun(ctx, raw, &run, o.NoWait)
}

// refusesGaps reports whether the batches of a leader must continue the log without a gap. For a log from Open,
// Config.Compact decides that, because a follower that skips a batch by mistake would lose its records.
func (l *Log) refusesGaps() bool {
	return l.gapless() || (l.o.isFromOpen && !l.config.Load().Compact)
}

// appendRun appends batches that checkRun has checked.
func (l *Log) appendRun(ctx context.Context, raw []byte, run *replicaRun, noWait bool) (_ Appended, err error) {
	now := l.o.Now().UnixMilli()
	safe := frontier.Target{Offset: run.NextOffset()}
	err = l.admit(ctx, &demand{size: len(raw)}, func() error {
		safe.Generation = l.front.Generation()
		return l.appendReplicaLocked(raw, run, now)
	})
	if err != nil {
		return Appended{}, err
	}
	a := Appended{BaseOffset: run.BaseOffset, LastOffset: run.LastOffset(), Timestamp: batch.None, LogStart: l.front.LogStart()}
	if !noWait && l.level() == DurabilityFsync {
		return a, l.waitDurable(ctx, safe)
	}
	l.flushIfDue(DurabilityDefault, len(raw))
	return a, nil
}

// replicaRun is the combined header of the batches of one append, as if they were a
// single batch. Its leader epoch is the oldest of all batches, or -1 if none has one.
type replicaRun struct {
	batch.Header
	batches   int
	committed bool // by the quorum of a cluster
}

// checkRun makes the checks that do not depend on the state of the log.
func checkRun(raw []byte, gapless bool) (run replicaRun, err error) {
	next, newest := int64(0), int32(batch.None)
	for pos := 0; pos < len(raw); {
		b, err := batch.Parse(raw[pos:])
		if err == nil {
			err = b.Check()
		}
		if err != nil {
			return run, fmt.Errorf("replica append at byte %d: %w", pos, err)
		}
		h := b.Header()
		switch {
		case pos == 0:
			run.Header = h
		case h.BaseOffset < next || gapless && h.BaseOffset != next:
			return run, fmt.Errorf("%w: batch at byte %d starts at offset %d, the one before ends at %d", ErrUnexpectedOffset, pos, h.BaseOffset, next)
		case h.LeaderEpoch >= 0 && h.LeaderEpoch < newest:
			return run, fmt.Errorf("%w: %d after %d", ErrStaleLeaderEpoch, h.LeaderEpoch, newest)
		}
		if run.LeaderEpoch < 0 {
			run.LeaderEpoch = h.LeaderEpoch
		}
		run.MaxTimestamp = max(run.MaxTimestamp, h.MaxTimestamp)
		next, newest = h.NextOffset(), max(newest, h.LeaderEpoch)
		run.batches++
		pos += len(b)
	}
	if len(raw) == 0 {
		return run, fmt.Errorf("%w: no batch", batch.ErrShort)
	}
	if next-1-run.BaseOffset > math.MaxInt32 {
		return run, fmt.Errorf("%w: offsets %d to %d do not fit into one", ErrBatchTooLarge, run.BaseOffset, next-1)
	}
	run.Size, run.LastOffsetDelta = len(raw), int32(next-1-run.BaseOffset)
	return run, nil
}

func (l *Log) appendReplicaLocked(raw []byte, run *replicaRun, now int64) error {
	l.appendMu.AssertHeld()
	end := l.front.LogEnd()
	if run.BaseOffset < end || run.BaseOffset > end && l.refusesGaps() {
		return fmt.Errorf("%w: offset %d, the log ends at %d", ErrUnexpectedOffset, run.BaseOffset, end)
	}
	latest, ok := l.epochs.Latest()
	isOlder := ok && run.LeaderEpoch >= 0 && run.LeaderEpoch < latest.Epoch
	if isOlder && run.committed && latest.Start >= end { // A cut can leave the epoch of its first batch, which then gives way.
		l.epochs.TruncateEnd(end)
		latest, ok = l.epochs.Latest()
		isOlder = ok && run.LeaderEpoch < latest.Epoch
	}
	if isOlder {
		return fmt.Errorf("%w: %d, the log is at %d", ErrStaleLeaderEpoch, run.LeaderEpoch, latest.Epoch)
	}
	// A segment begins where the previous one ends, so gaps are only inside files, as
	// after compaction.
	h := run.Header
	if last := run.BaseOffset - end + int64(run.LastOffsetDelta); last <= math.MaxInt32 {
		h.BaseOffset, h.LastOffsetDelta = end, int32(last)
	}
	if l.active.Size() == 0 && h.LastOffset()-l.active.Base > math.MaxInt32 {
		return fmt.Errorf("%w: offset %d is too far from the empty segment's base %d", ErrUnexpectedOffset, h.LastOffset(), l.active.Base)
	}
	return l.storeRunLocked(raw, h, run, now)
}

// storeRunLocked writes and publishes batches that have their offsets. h is the header for which the segment needs
// room.
func (l *Log) storeRunLocked(raw []byte, h batch.Header, run *replicaRun, now int64) error {
	l.appendMu.AssertHeld()
	if err := l.roomForRunLocked(h, run, now); err != nil {
		return err
	}
	at, isStored, err := l.reserveRunLocked(run)
	if err != nil {
		return err
	}
	if at != wal.TargetBuffer && !isStored { // else batch by batch, as they are applied
		err = l.writeLocked(at, raw, nil)
	}
	if err == nil {
		err = l.applyReplicaLocked(raw, at)
	}
	if isTemporary(err) {
		return err // what was applied before it stays
	}
	if err != nil {
		return wrapOutcomeUnknown(l.fail("append to", err)) // Recovery finds the batches that are completely in the file.
	}
	if l.noSpace && l.shortage() == nil && l.active.Room() >= segment.MarkerReserve { // The run has used no reserve.
		l.noSpace = false
	}
	l.appends++
	return nil
}

// reserveRunLocked is reserveLocked for a run. It also reports whether the run was written ahead.
func (l *Log) reserveRunLocked(run *replicaRun) (at wal.Target, isStored bool, err error) {
	l.appendMu.AssertHeld()
	pos := l.active.Size()
	if l.journal() != nil && l.ahead.take(pos, run) {
		l.active.Buffer().Skip()
		return wal.TargetSegment, true, nil
	}
	if err := l.ahead.allow(pos + int64(run.Size)); err != nil {
		return 0, false, err
	}
	at, err = l.reserveLocked(run.BaseOffset, wal.RoomFor(run.Size, run.batches))
	return at, false, err
}

// applyReplicaLocked adds written batches to the indexes and the producer state one by
// one, and publishes them.
func (l *Log) applyReplicaLocked(raw []byte, at wal.Target) error {
	l.appendMu.AssertHeld()
	for pos := 0; pos < len(raw); {
		b, err := batch.Parse(raw[pos:])
		if err != nil {
			return err
		}
		h := b.Header()
		l.epochs.Choose(h.LeaderEpoch, h.BaseOffset)
		marker := logscan.MarkerOf(b)
		var data []byte
		if at == wal.TargetBuffer {
			data, err = l.storeLocked(at, &h, b, nil)
		}
		var seen int64
		if h.Producer.ID >= 0 {
			seen = l.steady()
		}
		if err == nil {
			err = l.applyLocked(&h, marker, data, seen)
		}
		if err != nil {
			return err
		}
		pos += len(b)
	}
	return nil
}

// EpochEnd is the result of Log.EpochEnd. Epoch is the greatest known leader epoch that is not above the
// requested one, and EndOffset is the offset at which the next epoch begins, or the log end. If the requested epoch
// is older than all known epochs, Epoch is the requested epoch, and EndOffset is where the first known epoch begins.
// If the requested epoch is newer than all known epochs, both fields are -1.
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
// epoch. Beginning the current epoch again changes nothing, and an older epoch is refused with ErrStaleLeaderEpoch.
// If BeginEpoch returns ErrNoSpace, the new epoch takes effect, but it is not durable until a repeated call succeeds.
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
