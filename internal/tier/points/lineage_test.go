package points_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log/bucket"
)

// writeWithoutReceipt writes a point as an earlier release does, and returns its id and its object.
func (s *site) writeWithoutReceipt() (id, object string) {
	unblock := s.blockReceipt()
	s.after(time.Minute)
	unblock()
	return s.newestPoint(), slices.Max(s.objects("points"))
}

// offline does something while the store runs without its bucket. The next start has the bucket again.
func (s *site) offline(do func()) {
	withBucket := s.options.Tier
	s.options.Tier = oncelog.TierOptions{}
	s.restart()
	do()
	s.options.Tier = withBucket
}

// refusePoints does a round in which the put of the point fails.
func (s *site) refusePoints() {
	s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if r.Op == membucket.OpPut && strings.Contains(r.Name, "/points/") {
			f.Err = bucket.ErrDenied
		}
		return f
	})
	if err := s.SyncTier(ctx); !errors.Is(err, bucket.ErrDenied) {
		s.t.Fatalf("the round returns %v", err)
	}
	s.bucket.SetFaults(nil)
}

func TestCompare_UpgradeKeepsTheIDAndOnePoint(t *testing.T) {
	for name, change := range map[string]func(*site){
		"tombstones": (*site).compact,
		"compaction": func(s *site) {
			s.fill(orders, 4<<10, 1<<10)
			s.compact()
		},
		"trim": func(s *site) { s.deleteBelow(quiet, -1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSiteWithTombstones(t)
			must(t, s.ChangeTopic(ctx, orders.Topic, func(c *oncelog.TopicConfig) error {
				c.Cleanup |= oncelog.CleanupDelete
				return nil
			}))
			earlier, store := s.newestPoint(), s.Metrics().Tier.Store
			s.append(quiet, []byte("a change"))
			last, object := s.writeWithoutReceipt()
			want := values(t, s.Store, orders)
			s.offline(func() { change(s) })
			var warnings []string
			s.options.Events = func(e oncelog.Event) {
				if e.Kind == oncelog.EventTierForked || e.Kind == oncelog.EventMaintenanceFailed {
					warnings = append(warnings, e.Err.Error())
				}
			}
			s.restart()
			s.refusePoints() // which leaves a later receipt
			s.restart()
			s.after(time.Minute)
			s.restart()
			s.outlastRetention()
			if got := s.chosen(); got != store {
				t.Fatalf("a restore takes the store %q, want %s; the warnings are %q", got, store, warnings)
			}
			if len(warnings) != 1 || !strings.Contains(warnings[0], object) || s.hasPoint(earlier) {
				t.Errorf("the earlier point stays: %v; the warnings are %q", s.hasPoint(earlier), warnings)
			}
			if got := values(t, s.restored(last).Store, orders); !slices.Equal(got, want) {
				t.Errorf("the point has %d records, want %d", len(got), len(want))
			}
		})
	}
}

// An earlier release leaves no record of a deletion, so the disk looks as if it had never had the topic.
func TestCompare_UpgradeAfterAnUnrecordedDeletion(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{})
	s.write(1, time.Minute)
	files := s.disk().KillClone()
	must(t, s.CreateTopic(ctx, "other", oncelog.TopicConfig{}))
	last, _ := s.writeWithoutReceipt()
	forks := s.startOn(files)
	s.outlastRetention()
	if len(*forks) > 0 || !s.hasPoint(last) {
		t.Errorf("the point stays: %v; the warnings are %v", s.hasPoint(last), *forks)
	}
}

func TestExpire_KeptPointHoldsOnlyItsOwnSegments(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{Tiered: true, SegmentBytes: 2 << 10, LocalRetentionBytes: 1})
	s.grow()
	s.grow()
	s.append(quiet, []byte("a change"))
	kept, object := s.writeWithoutReceipt()
	want, own := values(t, s.Store, orders), s.objects("segments")
	s.deleteBelow(quiet, -1)
	s.restart()
	s.grow()
	s.grow()
	must(t, s.DeleteTopic(ctx, orders.Topic))
	days := func() {
		for range 60 {
			must(t, s.SetProperty(ctx, "time", time.UnixMilli(s.now.Load()).String()))
			s.Work(ctx)
			s.after(time.Hour)
		}
	}
	days()
	if left := s.objects("segments"); len(own) == 0 || !slices.Equal(left, own) {
		t.Errorf("the bucket has the segments %q, want %q", left, own)
	}
	if got := values(t, s.on(s.bucket.Clone()).restored(kept).Store, orders); !slices.Equal(got, want) {
		t.Errorf("the point has %d records, want %d", len(got), len(want))
	}
	s.bucket.Remove(object) // as the warning advises
	days()
	if left := s.objects("segments"); len(left) > 0 {
		t.Errorf("without the point the bucket keeps %q", left)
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

// The disk of the bucket is not mounted for one request of the comparison.
func TestWrite_KeepsAPointThatTheComparisonHasMissed(t *testing.T) {
	for _, op := range []membucket.Op{membucket.OpList, membucket.OpGet} {
		for _, setBack := range []bool{false, true} {
			s := newSite(t, true, oncelog.TopicConfig{})
			s.write(2, time.Minute)
			files := s.disk().KillClone()
			s.write(1, time.Minute)
			newest := s.newestPoint()
			if !setBack {
				files = s.disk().KillClone()
			}
			s.startOn(files)
			s.divertOnce(op, membucket.New())
			s.outlastRetention()
			if s.hasPoint(newest) != setBack {
				t.Errorf("%v: set back: %v; the point stays: %v", op, setBack, s.hasPoint(newest))
			}
		}
	}
}

// The process ends after it has written the receipt of the next point, and before that point names the kept one.
func TestWrite_DecisionToKeepAPointOutlastsACrash(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})
	s.write(2, time.Minute)
	files := s.disk().KillClone()
	s.append(orders, []byte("only in the point"))
	s.compact()
	s.after(time.Minute)
	newest := s.newestPoint()

	s.startOn(files)
	wrong := membucket.New()
	s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if !strings.Contains(r.Name, "/points/") {
			return f
		}
		if r.Op == membucket.OpPut {
			f.Err = bucket.ErrDenied
		}
		f.Elsewhere, wrong = wrong, nil // the comparison misses the point
		return f
	})
	if err := s.SyncTier(ctx); !errors.Is(err, bucket.ErrDenied) {
		t.Fatalf("the round returns %v", err)
	}
	s.fill(orders, 4<<10, 1<<10)
	s.compact()
	s.startOn(s.disk().KillClone())
	s.bucket.SetFaults(nil)
	s.outlastRetention()
	if got := values(t, s.restored(newest).Store, orders); !slices.Contains(got, "only in the point") {
		t.Errorf("the point has the records %q", got)
	}
}

// The bucket returns wrong bytes for the newest point until the store has written the next one.
func TestWrite_KeepsAPointThatItCouldNotRead(t *testing.T) {
	for _, setBack := range []bool{false, true} {
		s := newSite(t, true, oncelog.TopicConfig{})
		s.write(2, time.Minute)
		files := s.disk().KillClone()
		s.write(1, time.Minute)
		newest, object := s.newestPoint(), slices.Max(s.objects("points"))
		if !setBack {
			files = s.disk().KillClone()
		}
		s.startOn(files)
		s.bucket.SetFaults(func(r membucket.Request) membucket.Fault {
			return membucket.Fault{Flip: r.Op == membucket.OpGet && r.Name == object}
		})
		s.append(quiet, []byte("a change"))
		if err := s.SyncTier(ctx); err == nil || !strings.Contains(err.Error(), object) {
			t.Fatalf("the round returns %v", err)
		}
		s.bucket.SetFaults(nil)
		s.restart()
		s.outlastRetention()
		if s.hasPoint(newest) != setBack {
			t.Errorf("set back: %v; the point stays: %v", setBack, s.hasPoint(newest))
		}
	}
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
