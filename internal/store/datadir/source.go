package datadir

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/log"
)

// Source describes the files of a partition, for opening, verifying or repairing it.
func (d *Dir) Source(m StoredPartition) logscan.Source {
	s := d.sourceAt(m, filepath.Join(d.Path, m.Partition.String()))
	_, _ = s.AddOwnPoints() // Loading the log reads the same file, and reports its error.
	return s
}

// Incoming is Source for the copy of a partition in IncomingDir, with its points and its first dirty
// offset.
func (d Dir) Incoming(m StoredPartition, points storage.Points, cleaned int64) logscan.Source {
	b := &Checkpoints{Points: map[topic.Partition]log.Points{m.Partition: points}, kafka: d.Checkpoints.kafka}
	if d.Checkpoints, d.Refused = b, nil; cleaned > 0 {
		b.cleaned = map[topic.Partition]int64{m.Partition: cleaned}
	}
	return d.sourceAt(m, filepath.Join(d.Path, IncomingDir))
}

func (d *Dir) sourceAt(m StoredPartition, dir string) logscan.Source {
	key, stop := m.Key(), d.Stop(m)
	s := logscan.Source{FS: d.FS, Dir: dir, Partition: m.Partition, TopicID: key.Topic,
		Clean: stop.Clean, Points: d.Checkpoints.Get(m.Partition)}
	if m.entries != nil {
		s.Entries = *m.entries
	}
	s.Gaps = d.gaps(m, stop, &s)
	if s.Member = d.Manifest.IsMember(); s.Member { // it ends at its recovery point
		s.Journaled, s.Gaps.Tiered = true, false
		return s
	}
	if stop.Clean {
		return s
	}
	if s.Journaled, s.RunDropped = stop.Journaled, stop.RunDropped; s.Journaled {
		s.JournalEnd = stop.End
	} else {
		s.Reached = stop.End
	}
	isPointOwn := d.Checkpoints.hasOwnPoints() && !stop.Kafka
	// No other program truncates a tiered log or the table of its segments, and a short one would hide uploads.
	isTiered := (s.Gaps.OwnTier && s.Gaps.None()) || m.Partition.Topic == storage.TierState
	if isPointOwn || isTiered {
		s.Reached = max(s.Reached, s.Points.RecoveryPoint)
	}
	r := d.Recovery
	// The journal may have batches that were deleted since, or that the cleaner has moved.
	obsolete := max(s.Points.LogStart, min(s.Gaps.Rewritten, s.Points.RecoveryPoint))
	if stop.NoPoints {
		// The first segment of any topic may have been rewritten without its deleted records.
		rewritten, _ := logscan.ReadRewritten(s.FS, s.Dir) // after an error only the others count
		obsolete = max(obsolete, s.Gaps.Rewritten, rewritten)
	}
	s.Pieces = slices.DeleteFunc(r.Pieces(key), func(p wal.Piece) bool { return p.Next <= obsolete })
	for _, f := range r.References(key) {
		if f.Next > obsolete {
			s.References = append(s.References, storage.Reference{Segment: f.Segment, Pos: f.Pos, First: f.First, CRC: f.CRC})
		}
	}
	return s
}

// gaps returns which offsets of a partition may have no batch, from who wrote it and who may have
// compacted or uploaded its segments.
func (d *Dir) gaps(m StoredPartition, stop Stop, s *logscan.Source) (g logscan.Gaps) {
	t, points := &m.Topic, s.Points
	g.CompactedTo, g.Compacted = d.Checkpoints.compactedTo(m.Partition)
	if stop.Compacted && !m.Partition.Internal() {
		var err error
		if g.Rewritten, err = logscan.ReadRewritten(s.FS, s.Dir); err != nil { // the cleaner stays below the recovery point
			g.Rewritten = points.RecoveryPoint
		}
		g.Chained = g.Rewritten > 0 && !t.Foreign && !d.Checkpoints.kafka
	}
	switch {
	case t.Foreign || g.Compacted && g.Rewritten < max(g.CompactedTo, 1):
	case !stop.Compacted:
		g.Scope = logscan.GapsNowhere
	case !stop.Clean && !stop.Kafka:
		g.Scope = logscan.GapsInSegments
	}
	g.Compacted = g.Compacted || g.Rewritten > 0 || m.Partition.Internal()
	g.OwnTier = t.Tiered || t.Foreign && !g.Compacted && d.mayBeUploaded()
	// Kafka has no tiered storage for compacted topics and its internal topics.
	if points.Listed && !g.None() && !g.Compacted && (t.Config == nil || t.Config.Cleanup&storage.CleanupCompact == 0) {
		of, known := d.Cluster()[t.Name]
		g.Tiered = !known || of.Tiered
	}
	return g
}

// Lacks returns the error for a partition whose records the rescue file has lost, or nil.
func (d *Dir) Lacks(m StoredPartition) error {
	if err := d.Recovery.Lacks(m.Key(), d.Checkpoints.Get(m.Partition).RecoveryPoint); err != nil {
		return fmt.Errorf("%w: %w", storage.ErrCorrupt, err)
	}
	return nil
}

// StoredPartition returns a partition with what the manifest has of its topic. Without an entry that is a
// topic of Kafka.
func (m *Manifest) StoredPartition(tp topic.Partition) StoredPartition {
	if i, found := m.Find(tp.Topic); found {
		return StoredPartition{Partition: tp, Topic: m.Topics[i]}
	}
	return StoredPartition{Partition: tp, Topic: Topic{Name: tp.Topic, Foreign: true}}
}

// Key returns the name of the partition in the journal and the mapped file.
func (m *StoredPartition) Key() wal.Key {
	return wal.Key{Topic: WALTopicID(m.Partition.Topic, m.Topic.ID), Partition: m.Partition.Index}
}

// WALTopicID returns the id of a topic in the journal and the mapped file: its own id or, if
// Kafka gave it none, a hash of its name that cannot be an id.
func WALTopicID(name string, id checkpoint.TopicID) (key [16]byte) {
	if id != (checkpoint.TopicID{}) {
		return id
	}
	binary.BigEndian.PutUint64(key[8:], xxhash.Sum64String(name))
	return key
}
