package datadir

import (
	"slices"

	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/log"
)

// Stop describes how the last writer of a partition left it. It has every fact that decides between a
// torn tail and damage, and that the files at the root stop showing once the store has started again.
// Source takes such facts from nowhere else.
//
// The facts come from this evidence:
//   - The clean-shutdown marker proves that the log ends exactly at its recovery point, and has no torn
//     tail.
//   - The journal, with the manifest's record that it is in use, proves that the log has reached the
//     journal's end, and that nothing after that was acknowledged.
//   - The checksum of the recovery points, or a slot of oncelog.tail from before a reboot, proves that the
//     log has reached its recovery point, unless Kafka may have been the last writer. Source looks for the
//     checksum itself, because startup keeps it.
//   - The manifest and Kafka's checkpoint files show whether Kafka or a cleaner may have left gaps, and
//     whether the recovery points were lost. Without them, the log must still reach the offsets of its
//     entry in RefusedFile, and the journal's end.
type Stop struct {
	Point int64 // the recovery point
	End   int64 // the log has reached this offset, whatever its segments show; 0: unknown

	Clean      bool // the log was closed cleanly
	Journaled  bool // nothing after End and Point was acknowledged
	RunDropped bool // the last run of the journal was incomplete
	NoPoints   bool // the recovery points were lost; see Dir.NoPoints
	Kafka      bool // Kafka may have been the last writer
	Compacted  bool // the topic was or had been compacted
}

// Stop returns how a partition was left. Call ReadRecovery first, unless the directory is clean.
func (d *Dir) Stop(m StoredPartition) Stop {
	if s, refused := d.RefusedStop(m); refused {
		return s
	}
	use, member := d.Manifest.InUse, d.Manifest.IsMember()
	s := Stop{Point: d.Checkpoints.Get(m.Partition).RecoveryPoint, Clean: d.Clean, Compacted: m.Topic.Compacted}
	// Kafka records a compaction at its end, in a file that it creates when it starts.
	s.Kafka = use == (InUse{}) && !member && d.Checkpoints.kafka
	if member { // its points have a checksum, which a backup or a detached copy no longer shows
		s.End = s.Point
	}
	r, key := d.Recovery, m.Key()
	if member || r == nil || d.Clean {
		return s
	}
	s.NoPoints = d.NoPoints
	_, s.RunDropped = r.Dropped()
	// The journal has the end of a log only together with the recovery point: it does not have
	// what was checkpointed.
	// Without that point, the log has still reached the journal's end.
	inJournal := use.Journal && m.Topic.Durability(use.Durability) == log.DurabilityFsync
	if s.Journaled = inJournal && !d.NoPoints; inJournal {
		s.End = r.End(key)
	} else if r.IsRescued(key) { // releases up to 0.4.0 wrote the rescue file without RefusedFile
		s.End = referredEnd(r, key)
	}
	// A piece beyond the recovery point shows that the point is not outdated. The rescue file does not keep
	// pieces from before a reboot.
	if !s.Journaled && !d.Checkpoints.kafka && slices.ContainsFunc(r.Pieces(key), func(p wal.Piece) bool { return !p.Certain && p.Next > s.Point }) {
		s.End = max(s.End, s.Point)
	}
	return s
}

// RefusedStop returns the Stop that RefusedFile has of a partition, if it still applies. A program that
// does not know the file may have appended to the partition since.
func (d *Dir) RefusedStop(m StoredPartition) (s Stop, refused bool) {
	s, refused = d.Refused.find(m.EpochKey())
	point := d.Checkpoints.Get(m.Partition).RecoveryPoint
	if d.NoPoints && s.Point > point {
		// It is no longer known whether the entry is outdated, but the log has reached its offsets.
		s.Point, s.End = point, max(s.End, s.Point, d.Recovery.End(m.Key()))
		s.Clean, s.Journaled, s.NoPoints = false, false, true
	}
	// With another point, a program has recovered the partition since, or an operator has corrected the point.
	if !refused || s.Point != point || s.Clean && (d.Recovery.End(m.Key()) > 0 || len(d.Recovery.Pieces(m.Key())) > 0) {
		return Stop{}, false
	}
	if s.Journaled {
		s.End = max(s.End, d.Recovery.End(m.Key()))
	}
	return s, true
}

// referredEnd returns the end of the last batch that the journal referred to. That batch was synced in
// its segment, and was acknowledged with everything before it.
func referredEnd(r *wal.Recovery, key wal.Key) (end int64) {
	for _, f := range r.References(key) {
		end = max(end, f.Next)
	}
	return end
}
