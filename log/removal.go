package log

import (
	"context"
	"errors"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/storage"
)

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
