package manager_test

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// withoutTime sets the clock to 1970 during a call.
func (s *store) withoutTime(do func()) {
	behind := s.w.time().Sub(time.Unix(30, 0))
	s.w.pass(-behind)
	s.Work(s.w.t.Context())
	do()
	s.w.pass(behind)
	s.Work(s.w.t.Context())
}

// liveWithBoots lets minutes pass, with a boot in 1970 in each.
func (s *store) liveWithBoots(minutes int) {
	for range minutes {
		s.w.pass(time.Minute)
		s.Work(s.w.t.Context())
		s.withoutTime(func() {})
		s.sync()
	}
}

// The first segments are written and uploaded before the machine has its time.
func TestRetain_StrayTimes(t *testing.T) {
	w := newWorld(t)
	s := w.create()
	check(t, s.change(func(c *oncelog.TopicConfig) { c.RetentionAge = time.Hour }))
	s.withoutTime(func() {
		s.fill(2*perSegment + 1)
		s.sync()
	})
	s.fill(2 * perSegment)
	s.liveWithBoots(40)
	s.has(0)
	s.liveWithBoots(35)
	if start := s.start(); start < 3*perSegment {
		t.Errorf("the log starts at %d", start)
	}
}

func TestDelete_RetiredAtStrayTime(t *testing.T) {
	w := newWorld(t)
	o := w.options(oncelog.NewMemFS())
	o.Tier.DeleteDelay = time.Hour
	s := w.createWith("data", o)
	s.fill(5*perSegment + 1)
	s.sync()
	s.withoutTime(func() {
		s.deleteBelow(2 * perSegment)
		s.sync()
	})
	s.liveWithBoots(40)
	if len(w.objects()) != 10 {
		t.Fatalf("before the delay is over: %q", w.objects())
	}
	s.liveWithBoots(35)
	if len(w.objects()) != 6 {
		t.Fatalf("after the delay: %q", w.objects())
	}
}
