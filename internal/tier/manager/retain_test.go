package manager_test

import (
	"errors"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// As in Kafka, a segment goes if the rest is still as large as the limit, or if all its records are older.
func TestRetain_ByAgeAndSize(t *testing.T) {
	const segmentBytes = 960
	for _, c := range []struct {
		age   time.Duration
		bytes int64
		want  int64 // segments that go, of ten and one record
	}{
		{0, 0, 0}, {0, 10 * segmentBytes, 0}, {0, 4 * segmentBytes, 6}, {0, 4*segmentBytes + 400, 5}, {0, 1, 10},
		{7500 * time.Millisecond, 0, 3}, {7500 * time.Millisecond, 2 * segmentBytes, 8}, {2500 * time.Millisecond, 9 * segmentBytes, 8},
	} {
		w := newWorld(t)
		s := w.create()
		for range 10 {
			s.fill(perSegment)
			w.pass(time.Second)
		}
		s.fill(1)
		s.sync()
		if m := s.Metrics().Tier; m.Bytes != 10*segmentBytes {
			t.Fatalf("the segments have %d bytes", m.Bytes)
		}
		check(t, s.change(func(config *oncelog.TopicConfig) { config.RetentionAge, config.RetentionBytes = c.age, c.bytes }))
		s.bucket.SetFaults(func(membucket.Request) membucket.Fault { return membucket.Fault{Err: membucket.ErrInjected} })
		_ = s.SyncTier(t.Context()) // retention needs no bucket
		if got := s.start(); got != c.want*perSegment {
			t.Errorf("with %v and %d bytes the log starts at %d, want %d", c.age, c.bytes, got, c.want*perSegment)
		}
	}
}

func TestRetain_DeletesObjectsAfterDelay(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	s.fill(5*perSegment + 1)
	s.sync()
	s.deleteBelow(2*perSegment + 1)
	s.sync()
	w.pass(delay - time.Second)
	s = s.restart()
	s.sync()
	if len(w.objects()) != 10 || s.Metrics().Tier.Segments != 3 {
		t.Fatalf("before the delay is over: %+v, the objects %q", s.Metrics().Tier, w.objects())
	}
	w.pass(2 * time.Second)
	s.sync()
	s.has(2*perSegment + 1)
	if len(w.objects()) != 6 {
		t.Fatalf("after the delay: %q", w.objects())
	}

	check(t, s.DeleteTopic(t.Context(), events.Topic))
	check(t, s.CreateTopic(t.Context(), events.Topic, tiered))
	s.values = nil
	s.fill(perSegment + 1)
	w.settle(s)
	s.has(0)
	if len(w.objects()) != 2 {
		t.Errorf("after the topic was replaced: %q", w.objects())
	}
}

func TestRetain_TurningOff(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	check(t, s.change(func(c *oncelog.TopicConfig) { c.LocalRetentionBytes = 2000 }))
	s.fill(6*perSegment + 1)
	s.sync()
	local := s.partition().Tier().LocalStart
	for name, change := range map[string]func(*oncelog.TopicConfig){
		"off":       func(c *oncelog.TopicConfig) { c.Tiered, c.LocalRetentionBytes = false, 0 },
		"compacted": func(c *oncelog.TopicConfig) { c.Cleanup |= oncelog.CleanupCompact },
		"off and compacted": func(c *oncelog.TopicConfig) {
			*c = oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, TierDeleteOnDisable: true}
		},
	} {
		if err := s.change(change); !errors.Is(err, oncelog.ErrInvalidConfig) {
			t.Errorf("%s: %v", name, err)
		}
	}

	check(t, s.change(func(c *oncelog.TopicConfig) { c.TierPaused = true }))
	s.fill(3 * perSegment)
	w.settle(s)
	s.has(0)
	if p := s.partition().Tier(); p.End != 6*perSegment || p.LocalStart != local || local == 0 {
		t.Fatalf("paused at the local start %d: %+v", local, p)
	}

	check(t, s.ChangeTopic(t.Context(), events.Topic, replace.With(oncelog.TopicConfig{SegmentBytes: 1024, TierDeleteOnDisable: true})))
	s = s.restart()
	w.settle(s)
	s.has(local)
	if len(w.objects()) != 0 {
		t.Fatalf("turned off: %q", w.objects())
	}

	check(t, s.ChangeTopic(t.Context(), events.Topic, replace.With(tiered)))
	s.sync()
	s.has(local)
	if p := s.partition().Tier(); p.LocalStart != 9*perSegment {
		t.Errorf("turned on again: %+v", p)
	}
}

func TestRetain_TrimsStateTopic(t *testing.T) {
	w := newWorld(t)
	o := w.options(oncelog.NewMemFS())
	o.Transactions.StateRecords = 10
	s := w.createWith("data", o)
	check(t, s.change(func(c *oncelog.TopicConfig) { c.RetentionBytes = 3000 }))
	for range 60 {
		s.fill(perSegment)
		s.sync()
		w.pass(delay / 2)
	}
	state, err := s.Find(oncelog.TopicPartition{Topic: "__oncelog_tier"})
	check(t, err)
	f, err := state.Offsets()
	if check(t, err); f.LogStart == 0 || f.LogEnd-f.LogStart > 100 {
		t.Errorf("the state topic has the offsets %d to %d", f.LogStart, f.LogEnd)
	}
	before, start := s.Metrics().Tier, s.start()
	s = s.restart()
	w.settle(s)
	s.has(start)
	if m := s.Metrics().Tier; m.Store != before.Store || m.Segments != before.Segments || len(w.objects()) != 2*m.Segments {
		t.Errorf("before the restart %+v, afterwards %+v, the objects %q", before, m, w.objects())
	}
}
