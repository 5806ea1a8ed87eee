package manager_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log/bucket"
)

// inBackground runs a test in simulated time on a store with goroutines.
func inBackground(t *testing.T, configure func(*oncelog.TierOptions), test func(*world, *store)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.bucket.SetClock(time.Now)
		o := w.options(oncelog.NewMemFS())
		o.Manual, o.Now, o.Tier.Interval, o.Tier.DeleteDelay = false, nil, time.Second, 0
		if configure != nil {
			configure(&o.Tier)
		}
		test(w, w.createWith("data", o))
	})
}

func TestBackground_HangingBucketStopsNothingElse(t *testing.T) {
	inBackground(t, nil, func(w *world, s *store) {
		s.close()
		hangs := w.bucket.Handle()
		hangs.SetFaults(func(membucket.Request) membucket.Fault { return membucket.Fault{Hold: membucket.Forever} })
		o, began := s.options, time.Now()
		o.Tier.Bucket = hangs
		s = w.open(s.dir, o, nil)
		s.fill(20 * perSegment)
		s.has(0)
		s.close()
		if waited := time.Since(began); waited > 100*time.Millisecond {
			w.t.Errorf("Open, appends, reads and Close have waited for %v", waited)
		}

		s = w.open(s.dir, o, s.values)
		time.Sleep(5 * time.Minute)
		if m := s.Metrics().Tier; m.Err == nil || !strings.Contains(m.Err.Error(), "has not answered") || m.BacklogSegments != 19 {
			w.t.Errorf("while it hangs: %+v", m)
		}
		hangs.SetFaults(nil)
		time.Sleep(5 * time.Minute)
		s.has(0)
		if m := s.Metrics().Tier; m.Err != nil || m.Segments != 19 || s.partition().Tier().LocalStart != 19*perSegment {
			w.t.Errorf("afterwards: %+v", m)
		}
	})
}

func TestBackground_RetriesBackOff(t *testing.T) {
	inBackground(t, nil, func(w *world, s *store) {
		s.bucket.SetFaults(failing(membucket.OpPut, "/segments/", membucket.Fault{Err: bucket.ErrThrottled}))
		s.fill(perSegment + 1)
		time.Sleep(5 * time.Minute)
		before := s.bucket.Counts().Puts
		time.Sleep(10 * time.Minute)
		if n := s.bucket.Counts().Puts - before; n < 10 || n > 3*13 { // three attempts about once a minute
			w.t.Errorf("%d puts in ten minutes", n)
		}
	})
}

// The mark of a stop overwrites the claim, which the last restore point has just put.
func TestBackground_StopObeysOneWriteASecond(t *testing.T) {
	inBackground(t, func(o *oncelog.TierOptions) { o.RestorePointInterval = time.Minute }, func(w *world, s *store) {
		var written sync.Map
		var refused, repeated atomic.Int64
		s.bucket.SetFaults(func(r membucket.Request) membucket.Fault {
			if r.Op != membucket.OpPut {
				return membucket.Fault{}
			}
			last, found := written.Swap(r.Name, time.Now())
			if found && time.Since(last.(time.Time)) <= time.Second {
				refused.Add(1)
				return membucket.Fault{Err: bucket.ErrThrottled}
			}
			if found {
				repeated.Add(1)
			}
			return membucket.Fault{}
		})
		time.Sleep(90 * time.Second)
		refused.Store(0)
		repeated.Store(0)
		s.fill(1)
		s.close()
		if refused.Load() != 1 || repeated.Load() != 1 {
			w.t.Errorf("%d puts were refused and %d succeeded later, want one of each", refused.Load(), repeated.Load())
		}
	})
}

// A request that fails only after the task has stopped waiting for it is no success.
func TestBackground_SlowFailureIsNoRecovery(t *testing.T) {
	inBackground(t, nil, func(w *world, s *store) {
		keeping := tiered
		keeping.LocalRetentionBytes = 1 << 30
		check(w.t, s.ChangeTopic(w.t.Context(), events.Topic, replace.With(keeping)))
		s.fill(3 * perSegment)
		time.Sleep(time.Minute)
		s.close()
		var recoveries atomic.Int64
		o, slow := s.options, w.bucket.Handle()
		slow.SetFaults(func(membucket.Request) membucket.Fault {
			return membucket.Fault{Delay: 2 * time.Second, Err: bucket.ErrThrottled}
		})
		o.Tier.Bucket = slow
		o.Events = func(e oncelog.Event) {
			if e.Kind == oncelog.EventTierRecovered {
				recoveries.Add(1)
			}
		}
		s = w.open(s.dir, o, s.values)
		check(w.t, s.ChangeTopic(w.t.Context(), events.Topic, replace.With(tiered)))
		time.Sleep(10 * time.Minute)
		if n := recoveries.Load(); n > 0 {
			w.t.Errorf("the store has reported %d recoveries, although every request has failed", n)
		}
	})
}

// Uploads overlap, and some fail while later ones succeed.
func TestBackground_FlakyBucketKeepsOrder(t *testing.T) {
	inBackground(t, func(o *oncelog.TierOptions) { o.DeleteDelay = time.Minute }, func(w *world, s *store) {
		var requests atomic.Int64
		s.bucket.SetFaults(func(membucket.Request) membucket.Fault {
			n := requests.Add(1)
			f := membucket.Fault{Delay: time.Duration(n*7919%50) * time.Millisecond}
			if n%23 == 0 {
				f.Err, f.Applied = bucket.ErrDenied, n%2 == 0
			}
			return f
		})
		s.fill(100*perSegment + 1)
		time.Sleep(5 * time.Minute)
		s.bucket.SetFaults(nil)
		time.Sleep(4 * time.Minute)
		s.has(0)
		if m := s.Metrics().Tier; m.Segments != 100 || m.Errors == 0 || m.OtherStores > 0 || len(w.objects()) != 200 {
			w.t.Errorf("%+v, %d objects", m, len(w.objects()))
		}
	})
}

func TestBackground_BandwidthLimit(t *testing.T) {
	const limit = 5 // so a segment takes longer than a request may stall
	inBackground(t, func(o *oncelog.TierOptions) { o.UploadBytesPerSecond = limit }, func(w *world, s *store) {
		s.fill(8*perSegment + 1)
		began, before := time.Now(), s.bucket.Counts().BytesPut
		for s.Metrics().Tier.Segments < 8 && time.Since(began) < time.Hour {
			time.Sleep(10 * time.Second)
		}
		rate := float64(s.bucket.Counts().BytesPut-before) / time.Since(began).Seconds()
		if m := s.Metrics().Tier; m.Segments != 8 || m.Errors > 0 || rate > 1.05*limit || rate < 0.9*limit {
			w.t.Errorf("%.2f bytes per second, %+v", rate, m)
		}
	})
}
