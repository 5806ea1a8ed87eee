package store

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// TestClock_JumpsBetweenRuns opens a store repeatedly with a clock that jumps forward and back.
// Nothing must expire, and the producer must continue.
func TestClock_JumpsBetweenRuns(t *testing.T) {
	mem, start := oncelog.NewMemFS(), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	producer := batch.Producer{ID: 1}
	const day = 24 * time.Hour
	for run, jump := range []time.Duration{0, 8 * day, -9 * day, 400 * day, -800 * day, 0, 30 * day} {
		now := start.Add(jump)
		s, err := oncelog.Open("d", oncelog.Options{FS: mem, Manual: true, Now: func() time.Time { return now }})
		if err != nil {
			t.Fatal(err)
		}
		if run == 0 {
			if err := s.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: 7 * day, SegmentBytes: 256}); err != nil {
				t.Fatal(err)
			}
		}
		s.Work(t.Context())
		o := batch.Plain
		o.Producer, o.BaseSequence = producer, int32(run)
		var w batch.Builder
		w.Reset(nil, o)
		w.Add(now.UnixMilli(), nil, []byte("v"))
		b, err := w.Finish()
		if err != nil {
			t.Fatal(err)
		}
		if a, err := s.Append(t.Context(), ordersTP, b, oncelog.AppendOptions{}); err != nil || a.BaseOffset != int64(run) {
			t.Errorf("run %d, %v: %+v, %v", run, jump, a, err)
		}
		s.Work(t.Context())
		l, err := s.Partition(ordersTP)
		if err != nil {
			t.Fatal(err)
		}
		if f := l.Frontiers(); f.LogStart != 0 {
			t.Errorf("run %d, %v: the log starts at %d", run, jump, f.LogStart)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}
