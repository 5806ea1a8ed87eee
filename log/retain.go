package log

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/oncelog/oncelog/internal/basics/clock"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/internal/appendlock"
)

// DeleteRecords deletes the records before offset, and returns the new log start. An offset of -1 means the
// high watermark. The offset may be inside a batch. Segments that lie completely before it are removed, and the
// producer state is kept. The active segment cannot be removed, so a log without a store starts a new segment when
// the deleted records make up half of the active segment and at least 256 KiB. This keeps the size of the files in
// proportion to the remaining records. Retain frees a smaller segment once all its records are deleted.
//
// When it returns, the new log start is durable, so the deleted records do not reappear.
//
// As in Kafka, the offset may be inside an ongoing transaction. If that transaction commits, readers see only
// its remaining records, and EventTransactionCut reports this. To keep ongoing transactions complete, delete
// only up to Frontiers().LastStable.
//
// It returns an *OffsetError for an offset above the high watermark or below -1, and ErrNotDeletable if
// Config.Compact is set without Config.Delete.
func (l *Log) DeleteRecords(ctx context.Context, offset int64) (int64, error) {
	return finished(ctx, l, func() (int64, error) { return l.removal.deleteBelow(ctx, offset, false) })
}

// Retain applies retention once, and returns the number of segments that it has removed. A log from Open does
// this in the background. Retain removes the oldest segments if they lie before the log start, or exceed
// Config.RetentionBytes or Config.RetentionAge.
//
// It removes no records at or after the last stable offset, because a transaction must still have all its records
// when it commits. It also removes nothing from a log that begins in a remote store, or while another call of Retain
// is running.
func (l *Log) Retain(ctx context.Context) (int, error) {
	return finished(ctx, l, func() (int, error) {
		m := startPass{choose: func(_ int, m *startMove) (int64, error) { return m.retain() }}.run(ctx, []*Log{l})[0]
		return m.removed, m.err
	})
}

// deletedBytesMin is how much of the active segment must be deleted to justify the syncs of a roll.
const deletedBytesMin = 256 << 10

// rollIfMostlyDeleted rolls the active segment if most of it lies below a new log start, because only a rolled
// segment can be removed. A store has startMove.sweep for that. The caller must hold maintainMu.
func (l *Log) rollIfMostlyDeleted(start int64) error {
	l.maintainMu.AssertHeld()
	segments := l.view.Load().segments
	active := segments[len(segments)-1]
	if l.o.isInStore() || start <= active.Base {
		return nil
	}
	size := active.Size()
	deleted, least := size, int64(deletedBytesMin)
	if start < l.front.LogEnd() {
		h, err := active.Acquire()
		if err != nil {
			return err
		}
		deleted = active.Seek(h, start)
		if err := h.Release(); err != nil {
			return err
		}
	} else if l.isFull() {
		least = 0
	}
	if deleted < max(least, size/2) {
		return nil
	}
	if err := l.rollForRetention(); !isTemporary(err) { // After a shortage the deletion goes on without the roll.
		return err
	}
	return nil
}

func (l *Log) rollForRetention() error {
	now := l.o.Now().UnixMilli()
	l.appendMu.LockAfterBriefIO()
	if l.appendMu.HolderLocked() != appendlock.None { // the operation that blocks appends may be waiting for maintainMu: try another time
		l.appendMu.Unlock()
		return nil
	}
	err := l.writable()
	if err == nil && l.active.Size() > 0 && len(l.ahead.frames) == 0 {
		err = l.rollLocked(l.front.LogEnd(), now, 0)
	}
	l.appendMu.Unlock()
	if err != nil {
		return l.reportError(err)
	}
	return l.sealAll()
}

// retention returns the limits of a log. 0 is no limit.
func (c *Config) retention() (age time.Duration, bytes int64) {
	if !c.Delete {
		return 0, 0
	}
	return c.RetentionAge, c.RetentionBytes
}

// HasRetention reports whether the log has a limit of age or size.
func (in inside) HasRetention() bool {
	age, bytes := in.Of.config.Load().retention()
	return age > 0 || bytes > 0
}

// retained returns the log start after retention with these limits, which is the base offset of
// the first segment to keep. all is set if no segment must be kept.
func (l *Log) retained(age time.Duration, bytes int64) (start int64, all bool, err error) {
	v := l.view.Load()
	start = l.front.LogStart()
	lastStable, end := l.front.LastStable(), l.front.LogEnd()
	excess := int64(-1)
	if bytes > 0 {
		excess = -bytes
		for _, s := range v.segments {
			excess += s.Size()
		}
	}
	bySize := true // the first segment that size keeps ends what size removes
	now := l.o.Now().UnixMilli()
	var cutoff clock.Cutoff
	if age > 0 {
		cutoff = l.o.host.Clock.Cutoff(age)
		l.renewStrayTimes(cutoff)
	}
	for i, s := range v.segments {
		last := i == len(v.segments)-1
		next := end
		if !last {
			next = v.segments[i+1].Base
		}
		if next > lastStable || last && s.Size() == 0 {
			return start, false, nil
		}
		bySize = bySize && excess-s.Size() >= 0
		old := false
		if age > 0 {
			if old, err = l.isOlder(s, next, now, cutoff); err != nil {
				return 0, false, err
			}
		}
		isDeleted := next <= start && (!last || !l.o.isInStore())
		if !isDeleted && !bySize && !old {
			return start, false, nil
		}
		excess -= s.Size()
		start = max(start, next)
	}
	return start, true, nil
}

// isOlder reports whether every record of a segment that ends at next has exceeded an age. If its greatest
// timestamp is not credible or doubtful, it uses the modification time of the file. now is in ms.
func (l *Log) isOlder(s *segment.Segment, next, now int64, cutoff clock.Cutoff) (bool, error) {
	times, err := s.Times()
	if err != nil {
		return false, err
	}
	newest := times.Max.Timestamp
	if segment.IsCredible(newest, now) && !cutoff.IsDoubtful(newest) {
		return newest < cutoff.Certain, nil
	}
	if !cutoff.IsSimple() && next > l.syncedOffset.Load() { // The file may lack the last records, and so their time.
		return false, nil
	}
	modified, err := l.modified(s)
	return err == nil && cutoff.IsOlder(modified), err
}

// modified returns the corrected modification time of a segment, in ms.
func (l *Log) modified(s *segment.Segment) (int64, error) {
	info, err := l.o.FS.Stat(s.Path(segment.KindLog))
	if err != nil {
		return 0, err
	}
	return info.ModTime().Add(l.o.host.Clock.Correction()).UnixMilli(), nil
}

// renewStrayTimes gives the present time to the segments that were last written before the machine had its time. They
// could otherwise stay young for ever, and keep all later segments. After a failure the next call tries again.
func (l *Log) renewStrayTimes(cutoff clock.Cutoff) {
	if !cutoff.HasStrays() || l.o.ReadOnly {
		return
	}
	for _, s := range l.view.Load().segments {
		modified, err := l.modified(s)
		if err == nil && cutoff.IsStray(modified) {
			err = l.touch(s)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !vfs.IsShortage(err) { // The cleaner may have removed it.
			l.reportMaintenance(s.Path(segment.KindLog), err)
			return
		}
	}
}

// touch sets the modification time of a segment to the present.
func (l *Log) touch(s *segment.Segment) error {
	return l.setModified(s, time.UnixMilli(l.o.host.Clock.Now()).Add(-l.o.host.Clock.Correction()))
}

// segmentsBelow returns the number of durable segments that are completely below an offset. It
// never counts the last one.
func (l *Log) segmentsBelow(offset int64) (n int) {
	v := l.view.Load()
	offset = min(offset, max(l.front.Durable(), l.syncedOffset.Load()))
	for n < len(v.segments)-1 && v.segments[n+1].Base <= offset {
		n++
	}
	return n
}

// needsCheckpointFor reports whether a move of the log start needs more than durable records and the new points.
// It does if it removes segments, or if the log makes no checkpoints by itself.
func (l *Log) needsCheckpointFor(start int64) bool {
	segments := l.view.Load().segments
	return !l.o.isFromOpen || (len(segments) > 1 && segments[1].Base <= start)
}

// syncBelow makes the log durable before its start moves.
func (l *Log) syncBelow(ctx context.Context, start int64) error {
	if l.needsCheckpointFor(start) || l.mustCatchUp() {
		return l.syncAll(ctx)
	}
	if err := l.checkDir(); err != nil {
		return err
	}
	return l.withReserve(l.flush)
}

// syncAll makes the log durable before segments are removed. On a full disk it does so
// without a checkpoint and uses the reserved space, because removing segments frees
// space.
func (l *Log) syncAll(ctx context.Context) error {
	l.appendMu.Lock()
	full := l.noSpace
	l.appendMu.Unlock()
	if full {
		if err := l.releasePrepared(); err != nil {
			return err
		}
	}
	_, err := l.checkpoint(ctx)
	lacksEpochs := err == nil && l.epochs.IsDirty() && !l.o.isInStore() // A store has the newest epoch elsewhere too.
	if !lacksEpochs && !errors.Is(err, ErrNoSpace) {
		return err
	}
	if l.o.role != nil { // after a crash it ends at its recovery point, which must not be below its start
		return l.o.Workers.withReserve(func() error { _, err := l.checkpoint(ctx); return err })
	}
	// The records may be all that has the leader epochs.
	err = l.withReserve(func() error { return l.epochs.Write(l.o.FS, l.o.Dir) })
	if err != nil && !errors.Is(err, ErrNoSpace) {
		return err
	}
	return l.withReserve(l.flush)
}

// removal removes the oldest segments of a log. Its user must hold maintainMu.
type removal struct {
	log      *Log               // set by Load
	leftover []*segment.Segment // removed segments whose files could not be deleted yet
	entered  []int64            // starts that are being recorded, and that readers may not see yet
	finished int64              // the highest start that a pass has recorded
	starved  bool               // the last removal has kept segments for lack of space
}

// deleteBelow runs a pass for this log alone. Unlike the other methods, it locks maintainMu itself.
func (r *removal) deleteBelow(ctx context.Context, offset int64, superseded bool) (int64, error) {
	l := r.log
	pass := startPass{choose: func(_ int, m *startMove) (int64, error) { return m.deleteBelow(offset, superseded) }}
	err := pass.run(ctx, []*Log{l})[0].err
	return l.front.LogStart(), err
}

// show raises the start that readers see.
func (r *removal) show(start int64) {
	r.log.maintainMu.AssertHeld()
	if l := r.log; start > l.front.LogStart() {
		l.front.SetStart(start)
		l.noteRemoval()
	}
}

// forget removes one start from entered.
func (r *removal) forget(start int64) {
	i := slices.Index(r.entered, start)
	r.entered = slices.Delete(r.entered, i, i+1)
}

// startToRecord returns the log start for points with a recovery point.
func (r *removal) startToRecord(recoveryPoint int64) int64 {
	l := r.log
	start := l.front.LogStart()
	if l.o.role != nil { // after a crash the log ends at its recovery point, which must not be below its start
		start = max(min(start, recoveryPoint), l.opening.start, r.finished)
	}
	for _, entered := range r.entered {
		start = max(start, entered)
	}
	return start
}

// isPending reports whether no pass has finished the start that readers see, as on a follower.
func (r *removal) isPending() bool {
	return r.log.front.LogStart() > max(r.log.opening.start, r.finished)
}

// unfinished returns the log start if a pass has work to do for it, and otherwise noStart.
func (r *removal) unfinished() int64 {
	if start := r.log.front.LogStart(); r.isPending() || r.log.segmentsBelow(start) > 0 {
		return start
	}
	return noStart
}

// below removes the durable segments below an offset, as far as producer snapshots allow it.
func (r *removal) below(offset int64) error {
	l := r.log
	for r.starved = false; ; {
		n := l.segmentsBelow(offset)
		if n == 0 || l.keepsFiles() {
			return nil
		}
		if err := l.withReserve(func() error { return r.ensureSnapshot(n) }); err != nil && !errors.Is(err, ErrNoSpace) {
			return err
		}
		// Without room for a new snapshot those go that need none, and make room
		// for it. Where there are none, they go another time.
		covered := r.coveredBySnapshots(n)
		if covered > 0 {
			n = covered
		} else if !r.canDoWithoutSnapshot() {
			r.starved = true
			return nil
		}
		if n = l.spareForCopies(n); n == 0 {
			return nil
		}
		if err := r.removeSegments(n); err != nil {
			return err
		}
		l.o.Workers.notifySpace()
		if covered == 0 { // Without a snapshot, the next recovery would report that producers may be lost.
			if err := r.ensureSnapshot(0); err != nil && !errors.Is(err, ErrNoSpace) {
				return err
			}
		}
	}
}

// canDoWithoutSnapshot reports whether segments may be removed although the disk has no space for a snapshot. A
// store reserves that space. A log on its own needs none if it has no producers.
func (r *removal) canDoWithoutSnapshot() bool {
	l := r.log
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return !l.o.isInStore() && l.table.Len() == 0
}

// ensureSnapshot makes sure that the first n segments can be removed. Apart from them,
// only a producer snapshot has their sequences. So there must be a durable snapshot after
// their end, and not above the high watermark, so that no truncation removes it.
func (r *removal) ensureSnapshot(n int) error {
	l := r.log
	if r.isCovered(n) {
		return nil
	}
	if l.truncatedFrom() < l.front.LogEnd() {
		return l.snapshotAt(l.view.Load().segments[n].Base)
	}
	return l.snapshotNow()
}

// coveredBySnapshots returns how many of the first n segments can be removed with the existing
// snapshots.
func (r *removal) coveredBySnapshots(n int) int {
	for n > 0 && !r.isCovered(n) {
		n--
	}
	return n
}

// isCovered reports whether a snapshot has the producers of all batches before the segment with index n.
func (r *removal) isCovered(n int) bool {
	l := r.log
	first, last := l.view.Load().segments[n].Base, l.truncatedFrom()
	return slices.ContainsFunc(l.snapshots.Offsets(), func(at int64) bool { return at >= first && at <= last })
}

// removeSegments removes the first n segments from the list and deletes their files.
func (r *removal) removeSegments(n int) error {
	r.log.maintainMu.AssertHeld()
	l := r.log
	l.appendMu.Lock()
	v := l.view.Load()
	gone := v.segments[:n]
	l.setSegmentsLocked(v.segments[n:])
	l.sealing = slices.DeleteFunc(l.sealing, func(s sealing) bool { // no longer necessary
		found := slices.Contains(gone, s.segment)
		if found && s.snapshot != nil {
			s.snapshot.Discard()
		}
		if found {
			l.unsealed.Add(-1)
		}
		return found
	})
	l.appendMu.Unlock()
	bytes := int64(0)
	for _, s := range gone {
		bytes += s.Size()
		// The files go: an error of closing them loses nothing.
		_ = s.Retire()
	}
	r.leftover = append(r.leftover, gone...)
	if err := r.finish(); err != nil {
		return err
	}
	kind, kept := EventSegmentsDeleted, l.view.Load().segments
	if l.remote(kept) {
		kind = EventKind(storage.EventTierReleased)
	}
	l.event(Event{Kind: kind, From: gone[0].Base, To: kept[0].Base, Bytes: bytes, Count: n})
	return nil
}

// finish removes the files of segments that are no longer in the list, in order.
// After a failure the next call continues with the same segment, so that the directory
// never has a gap.
func (r *removal) finish() error {
	r.log.maintainMu.AssertHeld()
	l := r.log
	if err := l.swaps.finish(); err != nil || len(r.leftover) == 0 {
		return err
	}
	if err := segment.Remove(l.env, r.leftover...); err != nil {
		return err
	}
	r.leftover = nil
	return nil
}

// The following functions are what a store needs of its logs to erase removed records from all files.

// OnRemoval makes the logs of w call removed whenever their log start has moved or the cleaner has
// replaced segments, except in state topics. removed must not block. Call OnRemoval before a log uses w.
func (in workersInside) OnRemoval(removed func()) { in.Of.removed = removed }

// noteRemoval reports that records of l were removed.
func (l *Log) noteRemoval() {
	if w := l.o.Workers; w != nil && w.removed != nil && !l.o.Partition.Internal() {
		w.removed()
	}
}

// ReleaseSlots writes back what the log has in the mapped file, and releases those slots even if
// appends continue.
func (in inside) ReleaseSlots() error {
	l := in.Of
	l.appendMu.Lock()
	mapped := l.buffered && l.journal() == nil && !l.life.is(stageClosed)
	if mapped {
		l.active.Buffer().Skip()
	}
	l.appendMu.Unlock()
	if !mapped {
		return nil
	}
	return l.releaseBuffer()
}

// errSegmentsKept reports that segments below the log start cannot be removed now.
var errSegmentsKept = errors.New("segments below the log start stay while the disk is full")

// TakesAppendsBelow reports whether the active segment has offsets below start.
func (in inside) TakesAppendsBelow(start int64) bool {
	segments := in.Of.view.Load().segments
	return segments[len(segments)-1].Base < start
}

// SealDeleted ends the appends to the segments that have records below start, and makes them durable, so
// that they can be removed or replaced.
func (in inside) SealDeleted(ctx context.Context, start int64) error {
	l := in.Of
	if l.view.Load().segments[0].Base >= start {
		return nil
	}
	if in.TakesAppendsBelow(start) {
		if err := l.Roll(); err != nil {
			return err
		}
	}
	return l.Sync(ctx)
}

// CheckSwept returns nil if SweepAll has left no file of a segment below start, so that only the first
// segment can have records below it. If a copy of the log may have kept some, it returns cleaner.ErrBusy.
func (in inside) CheckSwept(ctx context.Context, start int64) error {
	l := in.Of
	return cleaning{in.Of}.locked(ctx, func() error {
		switch {
		case l.segmentsBelow(start) == 0:
			return l.removal.finish()
		case l.removal.starved:
			return errSegmentsKept
		}
		return cleaner.ErrBusy
	})
}
