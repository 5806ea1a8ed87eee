package upkeep

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

func TestClose_WritesALastPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, false, oncelog.TopicConfig{})
		s.after(time.Minute)
		s.append(orders, []byte("the last words"))
		must(t, s.Close(ctx))
		copied, err := s.restore(oncelog.RestoreOptions{})
		if must(t, err); !slices.Equal(values(t, copied.Store, orders), []string{"the last words"}) {
			t.Errorf("the restored store has %q", values(t, copied.Store, orders))
		}
		copied.after(time.Minute)
		copied.after(time.Minute)
		synctest.Wait()
		before := s.bucket.Counts()
		if must(t, copied.Close(ctx)); s.bucket.Counts().Puts != before.Puts+1 {
			t.Errorf("an idle store puts more than its claim when it closes: %+v after %+v", s.bucket.Counts(), before)
		}
	})
}

func TestClose_MarksTheClaimUntilTheNextStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, false, oncelog.TopicConfig{})
		id := idOf(t, s)
		want := func(stopped bool) {
			t.Helper()
			got, err := tier.HasStopped(ctx, s.bucket, id)
			if must(t, err); got != stopped {
				t.Errorf("the bucket shows a stop: %v", got)
			}
		}
		s.after(time.Minute)
		want(false)
		must(t, s.Close(ctx))
		want(true)
		s.open()
		synctest.Wait()
		want(false)
	})
}

// The first point of a large copy takes longer than its rehearsal. The time is that of package synctest.
func TestClose_MarksTheClaimWithoutALastPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, false, oncelog.TopicConfig{})
		s.after(time.Minute)
		s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
			if r.Op == membucket.OpPut && strings.Contains(r.Name, "/packs/") {
				f.Hold = membucket.Forever
			}
			return f
		})
		s.append(orders, []byte("only on the disk"))
		id := idOf(t, s)
		must(t, s.Close(ctx))
		if stopped, err := tier.HasStopped(ctx, s.bucket, id); !stopped {
			t.Errorf("the bucket shows no stop: %v", err)
		}
	})
}

// The time is that of package synctest.
func TestClose_GivesUpOnABucketThatHangs(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{time.Hour: 10 * time.Second, 4 * time.Second: 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, false, oncelog.TopicConfig{})
			var reported atomic.Bool
			s.options.Events = func(e oncelog.Event) {
				if e.Kind == storage.EventTierFailed && strings.Contains(e.File, "last restore point") {
					reported.Store(true)
				}
			}
			s.restart()
			s.after(time.Minute)
			s.append(orders, []byte("only on the disk"))
			s.bucket.SetFaults(func(membucket.Request) membucket.Fault { return membucket.Fault{Hold: membucket.Forever} })
			limited, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			began := time.Now()
			if must(t, s.Close(limited)); time.Since(began).Round(time.Second) != want || !reported.Load() {
				t.Errorf("with %v, Close takes %v, and reports the failure: %v", timeout, time.Since(began), reported.Load())
			}
		})
	}
}
