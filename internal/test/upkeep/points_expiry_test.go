package upkeep

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// write appends a record, and writes a point, a number of times.
func (s *site) write(points int, pause time.Duration) {
	s.t.Helper()
	for i := range points {
		s.append(orders, []byte(fmt.Sprint("order ", i)))
		s.after(pause)
	}
}

func TestExpire_StepOfTheClockDeletesNoPoint(t *testing.T) {
	sample.Slow(t)
	const year = 365 * 24 * time.Hour
	for name, steps := range map[string][]time.Duration{
		"forwards": {year}, "backwards": {-year}, "forwards and back": {year, -year}, "backwards and back": {-year, year},
	} {
		for _, stopped := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " stopped=", stopped), func(t *testing.T) {
				s := newSite(t, true, oncelog.TopicConfig{})
				s.write(5, time.Minute)
				for _, step := range steps {
					before := s.objects("points")
					if stopped {
						must(t, s.Close(ctx))
					}
					if s.now.Add(step.Milliseconds()); stopped {
						s.open()
					}
					s.write(3, time.Minute)
					s.restart() // which makes the next round look for expired points
					s.write(1, time.Minute)
					if after := s.objects("points"); !slices.Equal(after[:min(len(before), len(after))], before) {
						t.Fatalf("a step of %v leaves %v of %v", step, after, before)
					}
					s.checkRestores()
				}
				early := s.objects("points")
				s.write(30, time.Hour)
				if left := s.objects("points"); slices.ContainsFunc(early, func(name string) bool { return slices.Contains(left, name) }) {
					t.Errorf("points from the time of the steps outlive the retention: %v", left)
				}
			})
		}
	}
}

func TestExpire_PointsTurnedOffKeepTheNewestAndItsSegments(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{Tiered: true, SegmentBytes: 4 << 10, LocalRetentionBytes: 1})
	fill := func() {
		for range 4 {
			s.fill(orders, 6<<10, 1<<10)
			s.after(time.Minute)
		}
	}
	fill()
	must(t, s.Close(ctx))
	newest, needed := slices.Max(s.objects("points")), s.objects("segments")
	s.options.Tier.RestorePointInterval = -1
	s.open()
	want := values(t, s.Store, orders)
	fill()
	must(t, s.DeleteTopic(ctx, orders.Topic))
	days := func() {
		for range 60 {
			s.Work(ctx)
			s.after(time.Hour)
		}
	}
	days()
	if !slices.Equal(s.objects("points"), []string{newest}) || !slices.Equal(s.objects("segments"), needed) {
		t.Fatalf("want %s and its %d objects of segments; the bucket has %v", newest, len(needed), s.bucket.Names())
	}
	mirror := *s
	mirror.bucket = s.bucket.Clone()
	mirror.options.Tier.Bucket = mirror.bucket
	copied, err := mirror.restore(oncelog.RestoreOptions{})
	if must(t, err); !slices.Equal(values(t, copied.Store, orders), want) {
		t.Error("the newest point has lost records")
	}
	s.bucket.Remove(newest) // as the manual advises for a point that is no longer wanted
	if days(); len(s.objects("packs"))+len(s.objects("segments")) > 0 {
		t.Errorf("without the point the bucket keeps %v", s.bucket.Names())
	}
}

// divertOnce gives the next request of a kind for the points to another bucket.
func (s *site) divertOnce(op membucket.Op, wrong *membucket.Bucket) {
	s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if r.Op == op && strings.Contains(r.Name, "/points/") {
			f.Elsewhere, wrong = wrong, nil
		}
		return f
	})
}

func TestExpire_KeepsAPointThatItCannotReadWhileASegmentIsMissing(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{SegmentBytes: 2 << 10})
	s.grow()
	whole := s.newestPoint()
	s.tier()
	s.after(time.Minute)
	s.removeLastSegment()
	s.outlastRetention()
	s.divertOnce(membucket.OpGet, membucket.New())
	s.after(time.Hour)
	if !s.hasPoint(whole) {
		t.Error("the only copy of the records has expired")
	}
}

// An old copy of the bucket answers some requests of a store that writes no points, and lacks the newest one.
func TestExpire_OldCopyOfTheBucketCostsTheNewestPointNothing(t *testing.T) {
	sample.Slow(t)
	for first := range 12 {
		for length := 1; length <= 3; length++ {
			s := newSite(t, true, oncelog.TopicConfig{})
			s.write(1, time.Minute)
			old := s.bucket.Clone()
			s.write(1, time.Minute)
			s.options.Tier.RestorePointInterval = -1
			s.restart()
			s.after(time.Minute)
			requests := 0
			s.bucket.SetFaults(func(membucket.Request) (f membucket.Fault) {
				if first <= requests && requests < first+length {
					f.Elsewhere = old
				}
				requests++
				return f
			})
			s.now.Add(2 * time.Hour.Milliseconds())
			_ = s.SyncTier(ctx) // it may notice the copy
			s.bucket.SetFaults(nil)
			s.checkRestores()
		}
	}
}
