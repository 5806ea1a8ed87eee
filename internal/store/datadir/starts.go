package datadir

import (
	"errors"
	"path/filepath"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// RecoverStarts replaces the entries of a damaged file of log starts, so that deleted records do not come back. A log's
// first leader epoch moves up with its start, at the next checkpoint. Call List first.
//
// It does nothing where Kafka may have run, because Kafka can drop the epochs of records that it keeps.
func (d *Dir) RecoverStarts(members []StoredPartition) error {
	if !d.Own || d.Flaws.Of(checkpoint.LogStartFile) == nil {
		return nil
	}
	for _, m := range members {
		if m.Err != nil || m.Topic.Foreign {
			continue
		}
		start, err := d.startInsideLog(m)
		if err != nil && !ConcernsFile(err) { // Loading the log reports the others.
			return err
		}
		points := d.Checkpoints.Get(m.Partition)
		if err == nil && start > 0 && start <= points.RecoveryPoint {
			points.LogStart = start
			d.Checkpoints.Add(m.Partition, points)
		}
	}
	return nil
}

// startInsideLog returns the start of the first leader epoch if earlier batches have an epoch too, and otherwise 0.
func (d *Dir) startInsideLog(m StoredPartition) (int64, error) {
	s := logscan.Source{FS: d.FS, Dir: filepath.Join(d.Path, m.Partition.String())}
	epochs, err := s.ReadEpochs()
	if err != nil || len(epochs.Entries) == 0 {
		return 0, err
	}
	listing, err := segment.List(s.FS, s.Dir)
	if err != nil || len(listing.Segments) == 0 {
		return 0, err
	}
	first, start := listing.Segments[0], epochs.Entries[0].Start
	if first.Base >= start || first.Size < batch.HeaderSize {
		return 0, nil
	}
	file, err := s.FS.Open(first.Paths[segment.KindLog])
	if err != nil {
		return 0, err
	}
	var head [batch.HeaderSize]byte
	_, err = file.ReadAt(head[:], 0)
	if batch.Batch(head[:]).LeaderEpoch() < 0 {
		start = 0
	}
	return start, errors.Join(err, file.Close())
}
