package manager

import (
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/log"
)

// Stats has the sizes and counters of tiered storage; see oncelog.TierMetrics.
type Stats struct {
	History string // "" before the first claim
	Others  int
	Sizes
	Comparison
	Uploads, UploadedBytes, Deleted, Failures int64

	Err   error
	Since time.Time
}

// Sizes describes what one or all partitions have in the bucket, and what waits for it.
type Sizes struct {
	Segments, BacklogSegments int
	Bytes, BacklogBytes       int64
}

// Stats returns the present statistics. It makes no request.
func (m *Manager) Stats() Stats {
	s := Stats{Others: int(m.owner.others.Load()), Comparison: m.sweeper.result(),
		Uploads: m.uploads.Load(), UploadedBytes: m.uploadedBytes.Load(), Deleted: m.deleted.Load(), Failures: m.failures.Load()}
	for _, t := range m.tasks {
		if since, err := t.Failure(); err != nil && (s.Err == nil || since.Before(s.Since)) {
			s.Err, s.Since = err, since
		}
	}
	if m.bucket == nil && !m.HadBucket() {
		return s
	}
	id, _, err := m.identity()
	if id.History != 0 {
		s.History = id.History.String()
	}
	for _, p := range m.partitions() {
		of, _, e := m.Partition(p.log)
		s.Segments, s.Bytes = s.Segments+of.Segments, s.Bytes+of.Bytes
		s.BacklogSegments, s.BacklogBytes = s.BacklogSegments+of.BacklogSegments, s.BacklogBytes+of.BacklogBytes
		if err == nil {
			err = e
		}
	}
	if err == nil {
		err = m.lacksBucket()
	}
	if s.Err == nil && err != nil && !errors.Is(err, log.ErrClosed) {
		s.Err, s.Since = err, m.began
	}
	return s
}

// Partition returns the sizes of one partition, and the end of its uploaded offsets or -1.
func (m *Manager) Partition(l *log.Log) (s Sizes, end int64, err error) {
	x, err := m.o.Table.Extent(tier.KeyOf(l))
	s.Segments, s.Bytes = x.Segments, x.Bytes
	if c, _ := m.o.Store.TopicConfig(l.Partition().Topic); err != nil || !c.Tiered || c.TierPaused {
		return s, x.End, err
	}
	uploaded, before := max(x.End, owner.Inside(l).LocalStart()), int64(0)
	for segment := range l.Segments() {
		if segment.Base > uploaded {
			s.BacklogSegments, s.BacklogBytes = s.BacklogSegments+1, s.BacklogBytes+before
		}
		before = segment.Bytes
	}
	return s, x.End, nil
}

// HadBucket reports whether the store has ever used a bucket.
func (m *Manager) HadBucket() bool {
	c := m.o.Store
	return c.Width(storage.TierState) > 0 || c.StoredProperty(tier.Property) != ""
}

// lacksBucket returns an error if the store was opened without the bucket that its topics or restore points need.
func (m *Manager) lacksBucket() error {
	if m.bucket != nil {
		return nil
	}
	for _, t := range m.o.Store.Topics() {
		if t.Config.Tiered {
			return fmt.Errorf("topic %q uses tiered storage, but the store has no bucket: its older records cannot be read, and its segments stay on the disk; "+
				"start with --tier, or set Options.Tier.Bucket", t.Name)
		}
	}
	if m.HadBucket() && m.o.PointInterval > 0 {
		return errors.New("the store has used a bucket, and has none now, so it writes no restore points; start with --tier, or set Options.Tier.Bucket. " +
			"To do without restore points, set oncelog.tier.checkpoint.interval.ms=-1 (Tier.RestorePointInterval)")
	}
	return nil
}

// Warn reports once that the store lacks the bucket that it needs.
func (m *Manager) Warn() {
	if err := m.lacksBucket(); err != nil {
		m.o.Store.Report(storage.Event{Kind: storage.EventTierFailed, File: "find a bucket", Err: err})
	}
}
