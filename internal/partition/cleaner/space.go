package cleaner

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// This file keeps the cleaner from beginning a copy that cannot fit. The size of the old segments is usually answer
// enough. If the disk has less than that, the cleaner reads them once without writing, because the result may be much
// smaller, and is often what frees the disk. Waiting until the disk has space for the old size would block that very
// compaction.
//
// Compaction also merges fewer segments if only those fit, and measures again after growing pauses, because
// newer keys can make the result smaller.
//
// A file system may not show its free space, or a quota may be lower. The copy is then tried, and removed when
// it fails. Erasure has a time to keep, so instead of pausing ever longer it regularly tries to allocate the
// space, and copies only if it can.

// SpaceError reports that the copy of a segment does not fit on the disk. It wraps segment.ErrNoSpace.
type SpaceError struct {
	Segment int64 // its base offset
	Bytes   int64 // of the copy
	Lacking int64 // how many more bytes must be free, unless Cause is set
	Cause   error // the error of a copy that was begun, because the disk did not show the lack
}

func (e *SpaceError) Error() string {
	what := fmt.Sprintf("waiting for space: the copy of segment %d takes %d bytes", e.Segment, e.Bytes)
	if e.Cause != nil {
		return fmt.Sprintf("%s: %v", what, e.Cause)
	}
	return fmt.Sprintf("%s; free %d more bytes on the disk", what, e.Lacking)
}

// Unwrap returns the cause, or segment.ErrNoSpace.
func (e *SpaceError) Unwrap() error {
	if e.Cause != nil {
		return e.Cause
	}
	return segment.ErrNoSpace
}

// checkSpace returns a *SpaceError if the copy of a segment does not fit.
func checkSpace(l Log, s *segment.Segment, bytes int64) error {
	if lacking := l.Shortfall(bytes); lacking > 0 {
		return &SpaceError{Segment: s.Base, Bytes: bytes, Lacking: lacking}
	}
	return nil
}

// MayFit reports whether a copy that did not fit is worth another attempt. If the free space has misled the
// last one, as it does with a quota, MayFit allocates the space and frees it again.
func (c *Cleaner) MayFit(ctx context.Context, l Log, e *SpaceError) bool {
	if l.Shortfall(e.Bytes) > 0 {
		return false
	}
	if e.Cause == nil || !c.claim(l) {
		return true
	}
	defer c.unclaim(l)
	return !errors.Is(l.TryAllocate(ctx, e.Segment, e.Bytes), segment.ErrNoSpace) // The attempt reports other errors.
}

// resumeIfFits ends the pause of a log whose last run was not begun for lack of space, once that space is free.
func (c *Cleaner) resumeIfFits(l Log) {
	var last error
	c.update(l, func(h *history) { last = h.err })
	if e, waits := errors.AsType[*SpaceError](last); waits && l.Shortfall(e.Bytes) == 0 {
		c.update(l, func(h *history) { h.skips = 0 })
	}
}

// fittingEnd returns the end of the longest group of the segments [i, j) whose replacement fits on the disk. If
// not even that of the first one does, it returns a *SpaceError. It leaves the scan and the filter as they are.
func (r *run) fittingEnd(c scan, i, j int) (int, error) {
	segments := c.state.Segments
	size := c.state.size(j) - c.state.size(i)
	if r.DryRun || r.Log.Shortfall(size) == 0 {
		return j, nil
	}
	written, spent, unmapped := maps.Clone(r.filter.written), r.filter.spent, r.filter.unmapped
	defer func() { r.filter.written, r.filter.spent, r.filter.unmapped = written, spent, unmapped }()
	bytes, changes := int64(0), false
	measure := func(s *source, b batch.Batch) (more bool, err error) {
		out, err := r.filter.apply(b, s.pos+int64(len(b)) == s.size)
		bytes += int64(len(out))
		changes = changes || out == nil || &out[0] != &b[0]
		return true, err
	}
	for end := i; end < j; end++ {
		r.pace.total += segments[end].Size()
		if _, err := c.segment(end, measure); err != nil {
			return 0, err
		}
		switch err := checkSpace(r.Log, segments[i], bytes); {
		case err == nil:
		case end > i:
			return end, nil
		case changes:
			return 0, err
		default: // On its own, the segment stays as it is.
			return i + 1, nil
		}
	}
	return j, nil
}

// partsShare is the fraction of its size that is added to a split segment for the indexes of its parts, which
// are written before the copy ends.
const partsShare = 128

// checkSpace returns a *SpaceError if the first segment does not fit on the disk without its deleted records.
func (e *erasure) checkSpace(s *State) error {
	first := s.Segments[0]
	if size := first.Size(); e.Log.Shortfall(size+size/partsShare) == 0 {
		return nil
	}
	bytes, err := e.measure(s)
	if err != nil {
		return err
	}
	return checkSpace(e.Log, first, bytes)
}

// explain converts the error of a copy that has filled the disk to a *SpaceError.
func (e *erasure) explain(s *State, cause error) error {
	if !errors.Is(cause, segment.ErrNoSpace) {
		return cause
	}
	bytes, err := e.measure(s)
	if err != nil {
		return errors.Join(cause, err)
	}
	return &SpaceError{Segment: s.Segments[0].Base, Bytes: bytes, Cause: cause}
}

// measure returns the space that the parts of the first segment take. It reads only the batches below the start.
func (e *erasure) measure(s *State) (int64, error) {
	bytes := s.Segments[0].Size()
	c := e.newScan(s)
	_, err := c.segment(0, func(_ *source, b batch.Batch) (bool, error) {
		out, err := e.erased(b)
		bytes += int64(len(out) - len(b))
		return b.NextOffset() < e.start, err
	})
	return bytes + bytes/partsShare, err
}
