package offsets

import (
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
	"github.com/oncelog/oncelog/internal/store/statetopic"
	"github.com/oncelog/oncelog/log"
)

// valueVersionFor returns the version for new values in a partition whose newest value has
// the version newest (0: it has none). This is the version that the topic has already, so
// that the release of Kafka which wrote it can read the new ones. An older version than OffsetVersionEpoch
// cannot be written, and says nothing: each offset with a time to expire has one.
func (s *Store) valueVersionFor(newest int16) int16 {
	if newest >= grouprecord.OffsetVersionEpoch {
		return newest
	}
	if v := s.version.Load(); v > 0 {
		return int16(v)
	}
	v := int16(grouprecord.OffsetVersionEpoch)
	for p := range s.present() {
		v = max(v, s.sampleVersion(p))
	}
	s.version.Store(int32(v))
	return v
}

// sampleBytes is how much of a partition sampleVersion reads.
const sampleBytes = 64 << 10

// sampleVersion returns the newest version among the first offsets of a partition, or 0 if
// there are none or they cannot be read.
func (s *Store) sampleVersion(p *partition) (version int16) {
	l, err := s.logs.Partition(p.Partition)
	if err != nil {
		return 0
	}
	var reader statetopic.Reader
	_, _ = reader.Read(l, l.Frontiers().LogStart, log.ReadOptions{BytesMax: sampleBytes}, func(b batch.Batch, r *batch.Record) error {
		if b.IsControl() || r.Value == nil {
			return nil
		}
		if k, _, err := grouprecord.ReadKey(r.Key); err != nil || !k.Type.IsOffset() {
			return err
		}
		v, err := grouprecord.ReadOffset(r.Value)
		version = max(version, v.Version)
		return err
	}) // an error ends the sample
	return version
}
