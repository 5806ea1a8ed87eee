package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/appendlock"
)

// sealingMax is how many rolled segments may wait to be sealed. They use memory and open files,
// and recovery would have to check them. An append that would exceed the limit seals them
// first.
const sealingMax = 16

// mayRollLocked returns lackSeal if another roll would exceed sealingMax.
func (l *Log) mayRollLocked() error {
	l.appendMu.AssertHeld()
	if len(l.sealing) < sealingMax {
		return nil
	}
	if l.o.Workers.isManual() {
		// With manual workers, an append can run between the steps of a seal or flush, and
		// would wait for it forever.
		if !l.maintainMu.TryLock() {
			return nil
		}
		flushes := !l.flushMu.TryLock()
		if !flushes {
			l.flushMu.Unlock()
		}
		l.maintainMu.Handover.Unlock() // emits no events, because appendMu is held
		if flushes {
			return nil
		}
	}
	return lackSeal
}

// sealPending seals the waiting segments in addition to the workers. A segment can be sealed only when the
// journal has all of it, so sealPending flushes the journal first if necessary.
func (l *Log) sealPending(ctx context.Context) error {
	if j := l.journal(); j != nil && !l.sealable() {
		if err := l.flushJournal(ctx, j); err != nil && !l.sealable() {
			return cmp.Or(l.writable(), err)
		}
	}
	return l.finish(ctx, l.maintain)
}

// sealable reports whether the segment that was rolled first can be sealed.
func (l *Log) sealable() bool {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return len(l.sealing) == 0 || l.sealing[0].end <= l.flushLimit().Next
}

// rollLocked creates a new active segment at base, with space for the next append. The previous
// segment is sealed later, without the append lock. Only its producer snapshot is begun here,
// because that must have the state at exactly this offset. On a full disk nothing changes and
// the error is ErrNoSpace. After any other error appends are disabled: a file of the new
// segment may exist, and appends to the old one would overlap it. The append lock is released
// while the file is created.
func (l *Log) rollLocked(base, now, room int64) error {
	l.appendMu.AssertHeld()
	if len(l.ahead.frames) > 0 {
		return lackErasure
	}
	last := l.active
	prepared := l.advance.beginRoll(last)
	next, err := l.createNextLocked(base, prepared, room)
	defer l.advance.endRoll(prepared, err)
	if vfs.IsShortage(err) || errors.Is(err, ErrClosed) {
		l.unsyncedNames.Add(1) // a file may have been created and removed
		return err
	}
	if err == nil {
		l.activateLocked(next, now)
		last.Buffer().Skip()
		last.Buffer().Drop() // Write-back passes over a segment that is synced, and sealing may have to wait for space.
		err = last.EndTimes()
	}
	if err != nil {
		return l.fail("roll", err)
	}
	old := sealing{segment: last, end: base, appended: l.appendedBytes()}
	if !l.snapshotting && !slices.ContainsFunc(l.sealing, func(s sealing) bool { return s.snapshot != nil }) {
		old.snapshot = l.table.BeginSnapshot()
	}
	l.sealing = append(l.sealing, old)
	l.unsealed.Add(1)
	l.metrics.rolls.Add(1)
	l.jobs.seal.Schedule()
	return nil
}

// createNextLocked creates the segment at base. Even a prepared file must get its name now, which can take long
// on a busy file system. It therefore releases appendMu meanwhile, and keeps other appends out.
func (l *Log) createNextLocked(base int64, prepared bool, room int64) (s *segment.Segment, err error) {
	l.appendMu.AssertHeld()
	l.unlockedIO(appendlock.Roll, func() { s, err = l.createSegment(base, prepared, room) })
	switch {
	case !l.life.is(stageClosed):
		return s, err
	case err != nil:
		return nil, ErrClosed
	}
	return nil, errors.Join(ErrClosed, s.Retire())
}

func (l *Log) createSegment(base int64, prepared bool, room int64) (*segment.Segment, error) {
	if err := l.alone.taken.Check(); err != nil {
		return nil, vfs.NoSpace(err)
	}
	c := l.config.Load()
	return segment.Create(l.env, base, c.SegmentBytes, c.IndexIntervalBytes, prepared, room)
}

// activateLocked makes a new segment the active one.
func (l *Log) activateLocked(s *segment.Segment, now int64) {
	l.appendMu.AssertHeld()
	l.active, l.rollAfter, l.opening.asLeft = s, now, false
	l.ahead.floor = 0
	l.unsyncedNames.Add(1)
	var segments []*segment.Segment
	if v := l.view.Load(); v != nil {
		segments = v.segments
	}
	// Readers of earlier lists do not look behind their end, so the array is shared.
	l.setSegmentsLocked(append(segments, s))
}

// Roll starts a new segment, unless the active one is empty. The old one is sealed in the
// background.
func (l *Log) Roll() error {
	if err := l.writable(); err != nil {
		return err
	}
	return l.admit(context.Background(), &demand{}, func() error {
		if l.active.Size() == 0 {
			return nil
		}
		if err := l.mayRollLocked(); err != nil {
			return err
		}
		return l.rollLocked(l.front.LogEnd(), l.o.Now().UnixMilli(), 0)
	})
}

// maintain does the work that rolling leaves: it seals segments, writes the snapshot, and
// prepares the next segment. The workers and checkpoints call it.
func (l *Log) maintain() error {
	l.maintainMu.Lock()
	defer l.maintainMu.Unlock()
	if err := l.writable(); err != nil {
		return err
	}
	if err := l.sealAll(); err != nil {
		return err
	}
	if err := l.writeScheduledIndexes(); err != nil {
		return err
	}
	return l.advance.prepare()
}

// releasePrepared removes the prepared segment to get space for an operation that frees more.
// The caller must hold maintainMu.
func (l *Log) releasePrepared() error {
	l.maintainMu.AssertHeld()
	l.advance.fileMu.Lock()
	defer l.advance.fileMu.Unlock()
	return l.advance.removeNext()
}

// sealAll seals the segments that are rolled now, oldest first. It leaves those that are not
// completely in the journal, because the journal may be waiting for maintainMu. After
// ErrNoSpace it can be called again. The caller must hold maintainMu.
func (l *Log) sealAll() error {
	l.maintainMu.AssertHeld()
	if err := l.checkDir(); err != nil { // Checkpoints, deletions and truncations all begin here.
		return err
	}
	l.appendMu.Lock()
	due := slices.Clone(l.sealing)
	l.appendMu.Unlock()
	limit := l.flushLimit()
	for _, next := range due {
		if next.end > limit.Next {
			break
		}
		if err := l.seal(next); err != nil {
			return err
		}
		l.appendMu.Lock()
		l.sealing = slices.Delete(l.sealing, 0, 1)
		l.unsealed.Add(-1)
		l.appendMu.Unlock()
	}
	return nil
}

// seal syncs the log up to the end of a rolled segment, and writes its indexes and then the
// producer snapshot, which is never ahead of the synced log. After ErrNoSpace, or if no
// descriptor was left, it can be called again.
//
// It takes these steps:
//  1. Write the write buffer to the segment, and sync.
//  2. Truncate the preallocated space.
//  3. Write the indexes.
//  4. Write the producer snapshot for the end of the segment.
func (l *Log) seal(s sealing) error {
	unsealed := s.segment.Unsealed() // if it is sealed, only the directory has to be synced
	l.flushMu.Lock()
	err := l.life.stopped(FrontierDurable)
	// A flush covers all that was appended meanwhile. With one for each segment, sealing would fall ever
	// further behind a writer that is faster than the disk. A flush that has only reached the end of this
	// segment may have missed the name of the next one.
	if l.syncedOffset.Load() <= s.end {
		err = l.flushLocked()
	}
	if err == nil && unsealed {
		err = s.segment.Trim()
	}
	l.flushMu.Unlock()
	if err == nil && unsealed {
		err = l.sealSegment(s.segment)
	}
	if err == nil {
		// The recovery point may be after this segment already. Then recovery would use an
		// older version of its index files.
		err = l.o.FS.SyncDir(l.o.Dir)
	}
	if vfs.IsShortage(err) && l.life.latched() == nil {
		return l.reportError(vfs.NoSpace(err))
	}
	if err == nil && s.snapshot != nil {
		// Without space the log can do without this snapshot, as it does if segments are rolled
		// quickly.
		file := l.encodeSnapshot(s.snapshot)
		err = l.storeOptionalSnapshot(heldSnapshot{file: file, offset: s.end, appended: s.appended})
	}
	if err != nil && l.life.latched() == nil {
		err = l.fail("seal a segment of", err)
	}
	if err != nil {
		return l.reportError(err)
	}
	return nil
}

// storeSnapshot writes a snapshot, and removes those that neither recovery (from the recovery
// point) nor a truncation (to the high watermark or above) needs any more.
func (l *Log) storeSnapshot(file []byte, offset int64) error {
	if err := l.snapshots.Store(file, offset); err != nil || l.copies.Load() > 0 {
		return err // during a copy, the next one removes what is spare
	}
	return l.snapshots.RemoveUnneeded(l.view.Load().segments[0].Base, min(l.recoveryPoint, l.truncatedFrom()))
}

// truncatedFrom returns the lowest offset to which the log can be truncated, now and after a
// crash. The caller must hold maintainMu.
func (l *Log) truncatedFrom() int64 {
	l.maintainMu.AssertHeld()
	highWatermark := l.front.HighWatermark()
	if l.o.Replicated { // transactions that were completed above it are not stable after a crash
		return min(highWatermark, l.markRecorded)
	}
	if l.o.role != nil { // a crash cuts it at its recorded recovery point
		return min(highWatermark, l.recorded.Load())
	}
	return highWatermark
}

// snapshotNow writes a snapshot at the log end, or at the end of the last sealed segment if
// appends are too fast. The caller must hold maintainMu.
func (l *Log) snapshotNow() error {
	l.maintainMu.AssertHeld()
	if err := l.sealAll(); err != nil {
		return err
	}
	l.appendMu.Lock()
	if len(l.sealing) > 0 { // it has a snapshot in progress
		base := l.sealing[0].segment.Base
		l.appendMu.Unlock()
		return l.snapshotAt(base)
	}
	end := l.front.LogEnd()
	if limit := l.flushLimit(); limit.Next < end {
		l.appendMu.Unlock()
		return l.snapshotAt(limit.Next)
	}
	s := l.table.BeginSnapshot()
	appended := l.appendedBytes()
	l.snapshotting = true // a roll meanwhile begins no snapshot
	l.appendMu.Unlock()
	err := l.flush()
	if err == nil {
		err = l.indexBelow(end)
	}
	if err == nil {
		err = l.storeSnapshot(l.encodeSnapshot(s), end)
	}
	l.appendMu.Lock()
	s.Discard()
	l.snapshotting = false
	l.appendMu.Unlock()
	if err != nil {
		return fmt.Errorf("snapshot of producers at offset %d: %w", end, err)
	}
	l.noteSnapshot(appended)
	return nil
}

// snapshotAt writes a snapshot at an offset below the log end, using an older one and the
// batches after it. The caller must hold maintainMu, and everything below offset must be on the
// disk.
func (l *Log) snapshotAt(offset int64) error {
	l.maintainMu.AssertHeld()
	table, err := l.producersAt(offset)
	if err == nil {
		err = l.indexBelow(offset)
	}
	if err != nil {
		return err
	}
	return l.storeSnapshot(table.AppendSnapshot(nil), offset)
}
