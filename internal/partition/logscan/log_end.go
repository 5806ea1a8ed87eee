package logscan

import (
	"errors"
	"fmt"
	"math"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// This file decides where a log ends. A Walk can stop in two places: at the boundary of a segment
// that does not continue the one before it, and at bytes that are not the next batch.

// End is where a log ends after recovery, and what recovery does to its files for that.
type End struct {
	Start  int64 // the log start
	Offset int64 // after the last batch that is kept; below Start if all records were deleted
	Cuts   []Cut // in the order of the log

	// Missing has what was on the device, and of which no segment is left. Such a log is not
	// recovered.
	Missing []Missing
	// PointBeyond is set if the recovery point is after the end, and nothing shows that it is
	// right.
	PointBeyond bool
	// Unjournaled is set if the log ends where the journal says, bytes follow, and no file suggests that
	// they were acknowledged or that Kafka wrote them. That is a normal result of a crash, because large
	// batches and shares reach their segment before the journal refers to them.
	Unjournaled bool
}

// Cut is a part of a segment, or a whole one, that recovery removes.
type Cut struct {
	Files segment.SegmentFiles
	Place       // removed from here on
	Whole bool  // the segment is removed
	Zeros bool  // allocated space that was never written: nothing has to be saved
	Err   error // why
	// Again is the next whole batch in the same file; its Pos is 0 if there is none.
	Again Place
	// ValidAfter is set if whole batches may be among what is removed from here on.
	ValidAfter bool
}

// ErrNotJournaled is why a valid batch is not part of the log.
var ErrNotJournaled = errors.New("log: written, but not in the journal, so never acknowledged")

// ErrStartBeyondEnd is the cause of damage where Source.IsStartUnreached reports true. No repair changes such a start,
// because the log may also be an old copy, whose records were really deleted.
var ErrStartBeyondEnd = errors.New("the recorded log start is beyond the end of the log; stop the store, and correct the entry in " +
	checkpoint.LogStartFile + " after removing the checksum entry, if there is one")

// IsStartUnreached reports whether a log whose batches end before its recorded start cannot have had that start. Only a
// replica moves its start past its end, and the file of log starts may have no checksum.
func (s *Source) IsStartUnreached() bool {
	mayBeReplica := s.Member || s.Gaps.Scope == GapsAnywhere
	return !mayBeReplica && s.Points.LogStart > max(s.Points.RecoveryPoint, s.ownStart)
}

// limit returns the offset at which the log ends, whatever its files have.
func (s *Source) limit() int64 {
	if s.Clean || !s.Journaled {
		return math.MaxInt64
	}
	return max(s.JournalEnd, s.Points.RecoveryPoint)
}

// atBoundary decides on a segment that does not begin where the one before it ended, and reports
// whether it is part of the log.
func (w *Walk) atBoundary(f segment.SegmentFiles) (kept bool, err error) {
	s, next, rest := w.Source, w.at.Offset, w.Listing.Segments[w.i:]
	gap := GapDamage
	switch {
	case f.Base > next && f.Base > s.limit():
		w.cutSegments(rest, ErrNotJournaled)
		return false, nil
	case f.Base > next:
		gap = s.Between(next, f.Base)
	case f.Base >= s.Durable():
		gap = GapLost
	}
	cause := fmt.Errorf("%w: the segment before ends at offset %d", segment.ErrUnexpectedOffset, next)
	if left, err := w.leftovers(rest[:1]); err != nil {
		return false, err
	} else if left > 0 {
		w.end.Cuts = append(w.end.Cuts, Cut{Files: f, Place: Place{0, f.Base}, Whole: true, Zeros: true, Err: cause})
		return false, nil
	}
	if gap == GapLost || gap == GapDamage {
		if err := s.overrun(w.files, f); err != nil {
			return false, err
		}
	}
	if gap == GapLost {
		w.cutSegments(rest, cause)
		return false, nil
	}
	return true, w.Visitor.Gap(gap, NewDamage(w.files, w.at.Pos, next, f.Base, cause))
}

// atInvalid decides on bytes that are not the next batch. b is the batch there if it is whole.
func (w *Walk) atInvalid(t Tail, b batch.Batch) error {
	s, next, later := w.Source, w.at.Offset, w.Listing.Segments[w.i+1:]
	left, err := w.leftovers(later)
	if err != nil {
		return err
	}
	continued := true // by the later segments, if there are any
	if left < len(later) {
		f := later[left]
		if err := s.overrun(w.files, f); err != nil {
			return err
		}
		continued = f.Base == next || f.Base > next && s.Between(next, f.Base) != GapLost
	}
	// A segment that another one follows below the recovery point was complete, whatever its offsets.
	if next < s.Durable() || len(later) > 0 && later[0].Base < s.Durable() {
		return w.damage(t, b)
	}
	c := Cut{Files: w.files, Place: w.at, Zeros: t.Kind == TailZeros, Err: t.Err}
	if w.cut = true; c.Zeros && continued {
		w.end.Cuts = append(w.end.Cuts, c)
		return nil
	}
	if t.Err == ErrNotJournaled {
		c.ValidAfter = true
	} else if offset, pos, err := FindBatch(w.file, t.Pos+1, w.files.Size, next); err != nil {
		return err
	} else if offset >= 0 {
		c.Again, c.ValidAfter = Place{pos, offset}, true
	}
	c.ValidAfter = c.ValidAfter || len(later) > 0
	w.end.Cuts = append(w.end.Cuts, c)
	w.cutSegments(later, t.Err)
	return nil
}

// damage passes damage to the Visitor, and continues where that says.
func (w *Walk) damage(t Tail, b batch.Batch) error {
	d := NewDamage(w.files, t.Pos, w.at.Offset, -1, t.Err)
	if d.Batch = b; b != nil { // its checksum covers how many offsets it has
		w.at.Offset += int64(b.LastOffsetDelta()) + 1
	}
	resume, err := w.Visitor.Damage(d)
	w.moveTo(resume)
	return err
}

// cutSegments ends the log before these segments, which are its last.
func (w *Walk) cutSegments(segments []segment.SegmentFiles, cause error) {
	w.ended = true
	for _, f := range segments {
		w.end.Cuts = append(w.end.Cuts, Cut{Files: f, Place: Place{0, f.Base}, Whole: true, Err: cause, ValidAfter: f.Size > 0})
	}
}

// leftovers counts the leading segments that begin inside the log and in which nothing was ever
// written. A failed roll left them, or a crash restored their directory entry, and the log
// continued without them.
func (w *Walk) leftovers(segments []segment.SegmentFiles) (n int, err error) {
	for n < len(segments) && w.Source.Durable() <= segments[n].Base && segments[n].Base < w.at.Offset {
		file, err := w.Source.FS.Open(segments[n].Paths[segment.KindLog])
		if err != nil {
			return 0, err
		}
		zeros, err := OnlyZeros(file, 0, segments[n].Size)
		file.Close()
		if err != nil || !zeros {
			return n, err
		}
		n++
	}
	return n, nil
}

// conclude compares the end of the batches with what other files know of the log.
func (w *Walk) conclude() (err error) {
	s, e := w.Source, &w.end
	e.Start, e.Offset = s.Points.LogStart, w.at.Offset
	if segments := w.Listing.Segments; len(segments) > 0 {
		e.Start = s.Start(segments[0].Base, w.Epochs)
	}
	if !w.unsure {
		if err := w.checkPoint(); err != nil {
			return err
		}
		w.checkJournal()
	}
	w.checkOrphans()
	e.Unjournaled, err = w.isUnjournaled()
	return err
}
