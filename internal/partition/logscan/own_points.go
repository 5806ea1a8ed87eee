package logscan

import (
	"io/fs"
	"slices"

	"github.com/oncelog/oncelog/internal/partition/logdir"
)

// This file applies the points that a log on its own has stored in its directory; see package logdir.

// UseOwnPoints describes a log whose points no caller keeps. It takes them from the log's directory, and from the
// data directory around it if there is one. It returns the file of the points, which may not exist yet.
//
// Such a log never counts as closed cleanly, because Kafka or an earlier release may have appended to it without
// changing that file. If the recovery point is the log end, recovery has almost nothing to check.
func (s *Source) UseOwnPoints() (*logdir.PointsFile, error) {
	parent, err := logdir.FindParent(s.FS, s.Dir)
	if err == nil && parent != nil {
		s.Points, err = parent.Points()
	}
	if err != nil {
		return nil, err
	}
	file, err := logdir.ReadPoints(s.FS, s.Dir)
	if err != nil || !file.Found {
		return file, err
	}
	own := file.Points
	s.Points.LogStart = max(s.Points.LogStart, own.LogStart)
	s.ownStart = own.LogStart
	if own.HasOnlyStart() {
		return file, nil
	}
	// Kafka or an earlier release may have written the partition since. The log cannot have been truncated below
	// their high watermark, so their recovery point holds up to there.
	s.Points.RecoveryPoint = max(own.RecoveryPoint, min(s.Points.RecoveryPoint, s.Points.HighWatermark))
	s.Points.HighWatermark = max(own.HighWatermark, s.Points.HighWatermark)
	s.Reached = own.RecoveryPoint
	s.hasOwnStart = true
	s.noteOwnWriter(own)
	return file, nil
}

// AddOwnPoints completes the points that a store or a program keeps, if the log was used on its own in the
// meantime. It returns the file of the points, or nil if there is none.
func (s *Source) AddOwnPoints() (*logdir.PointsFile, error) {
	isPoints := func(e fs.DirEntry) bool { return e.Name() == logdir.PointsName }
	if s.Entries != nil && !slices.ContainsFunc(s.Entries, isPoints) {
		return nil, nil
	}
	file, err := logdir.ReadPoints(s.FS, s.Dir)
	if err != nil || !file.Found {
		return nil, err
	}
	own := file.Points
	s.Points.LogStart = max(s.Points.LogStart, own.LogStart)
	s.ownStart = own.LogStart
	isUnchanged := own.HasOnlyStart() || (own.Closed && own.RecoveryPoint == s.Points.RecoveryPoint)
	if isUnchanged || s.Journaled { // A journal that has the end of the log is newer than the file.
		return file, nil
	}
	s.Clean = false
	s.Points.RecoveryPoint = max(s.Points.RecoveryPoint, own.RecoveryPoint)
	s.Reached = max(s.Reached, own.RecoveryPoint)
	s.noteOwnWriter(own)
	return file, nil
}

// noteOwnWriter records who wrote the segments above the recovery point. A log on its own leaves no gap between
// two segments, so a gap there follows records that a power loss has taken.
func (s *Source) noteOwnWriter(own logdir.Points) {
	s.isOwnUnclosed = !own.Closed
	if !own.Closed && s.Gaps.Scope == GapsAnywhere {
		s.Gaps.Scope = GapsInSegments
	}
}
