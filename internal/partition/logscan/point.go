package logscan

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// A recovery point that oncelog has recorded was once the end of the log, and a truncation lowers it first. So a batch
// ends there or a segment begins there, whatever the cleanup policy is. A log that ends before the point has lost
// records; see Walk.checkPoint. A gap that reaches across it comes from a wrong base offset, which no checksum covers.
// The gaps of a replica begin at the point at the earliest, because Truncate leaves no gap at the end of a log.
// Earlier releases did leave one; see mayFollowTruncation.
//
// Kafka's points prove neither. Kafka records a truncation afterwards, and can truncate to the middle of a gap.

// isPointOwn reports whether oncelog has recorded the recovery point, or was the last to write the log.
func (s *Source) isPointOwn() bool {
	return s.Reached >= s.Points.RecoveryPoint || s.Gaps.Scope != GapsAnywhere
}

// mayFollowTruncation reports whether a batch may be the first one after a truncation to the end of a gap. Releases up
// to 0.10.0 recorded that end as the recovery point of a compacted log on its own, and it stayed until the next
// checkpoint. Nothing distinguishes such a batch from one whose base offset is wrong.
func (s *Source) mayFollowTruncation(b batch.Batch) bool {
	return s.isOwnUnclosed && s.Gaps.Compacted && b.BaseOffset() >= s.Points.RecoveryPoint
}

// CheckCrossing returns an error that wraps segment.ErrUnexpectedOffset if a batch follows a gap that begins below
// oncelog's recovery point, and ends beyond that point. The gap begins at from, and later has the segments after that
// of the batch. Sequence.Until does the same for a log that was closed cleanly.
func (s *Source) CheckCrossing(from int64, b batch.Batch, later []segment.SegmentFiles) error {
	point := s.Points.RecoveryPoint
	crosses := from < b.BaseOffset() && from < point && point < b.NextOffset()
	// A truncation ends a log at its start if that lies in a gap.
	if !crosses || s.Clean || !s.isPointOwn() || point <= s.Points.LogStart {
		return nil
	}
	if s.mayFollowTruncation(b) {
		return nil
	}
	// Kafka may have compacted the log without changing the point. Its cleaner leaves the last segment alone.
	isSealed := len(later) > 0 && b.NextOffset() <= later[0].Base
	if isSealed && s.Gaps.Scope == GapsAnywhere {
		return nil
	}
	// Our cleaner stays below the point, but a running store may have moved both since they were read.
	rewritten, err := ReadRewritten(s.FS, s.Dir)
	if err != nil && !errors.Is(err, ErrRewrittenDamaged) {
		return err
	}
	if max(rewritten, s.Gaps.CompactedTo) > point {
		return nil
	}
	return fmt.Errorf("%w: base offset %d where %d follows, but a batch must end at the recovery point %d",
		segment.ErrUnexpectedOffset, b.BaseOffset(), from, point)
}
