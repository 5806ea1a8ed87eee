package upkeep

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log/bucket"
)

// chosen returns the store that a restore without options takes, or "" if it asks for one.
func (s *site) chosen() string {
	s.t.Helper()
	named := false
	found := func(f oncelog.RestoreFinding) { named = named || f.Kind == "successor" }
	p, err := oncelog.Restore(ctx, s.bucket.Clone(), "data", oncelog.RestoreOptions{FS: oncelog.NewMemFS(), Found: found})
	if errors.Is(err, oncelog.ErrSeveralStores) {
		return ""
	}
	must(s.t, err)
	points, err := oncelog.RestorePoints(ctx, s.bucket)
	must(s.t, err)
	if hadChoice := slices.ContainsFunc(points, func(other oncelog.RestorePoint) bool { return other.Store != p.Store }); named != hadChoice {
		s.t.Errorf("other stores have points: %v; the restore says so: %v", hadChoice, named)
	}
	return p.Store
}

// completePoint returns the earlier point that the error of a restore offers.
func completePoint(t *testing.T, err error) string {
	t.Helper()
	if !errors.Is(err, oncelog.ErrRestorePointDamaged) {
		t.Fatalf("got %v, want a choice of points", err)
	}
	match := regexp.MustCompile(`choose the point (\S+) of `).FindStringSubmatch(err.Error())
	if match == nil {
		t.Fatalf("the error offers no point: %v", err)
	}
	return match[1]
}

func (s *site) newestPoint() string {
	s.t.Helper()
	points, err := oncelog.RestorePoints(ctx, s.bucket)
	must(s.t, err)
	return points[len(points)-1].ID
}

func (s *site) restored(point string) *site {
	s.t.Helper()
	copied, err := s.restore(oncelog.RestoreOptions{Point: point})
	must(s.t, err)
	return copied
}

func TestRestore_TakesTheLastOfSeveralSuccessors(t *testing.T) {
	s := newTieredSite(t)
	for range 3 {
		s = s.restored("")
		s.grow()
		s.restart()
		s.grow()
		if got := s.chosen(); got != s.Metrics().Tier.Store {
			t.Fatalf("it chooses %q, want %s", got, s.Metrics().Tier.Store)
		}
	}
}

func TestRestore_AsksIfACopyHasLessThanItsOriginal(t *testing.T) {
	for name, trial := range map[string]func(s *site, older string){
		"an older point": func(s *site, older string) { s.restored(older).after(time.Minute) },
		"an older point, and more records": func(s *site, older string) {
			copied := s.restored(older)
			copied.fill(orders, 20<<10, 1<<10)
			copied.after(time.Minute)
		},
		"a deleted topic": func(s *site, _ string) {
			copied := s.restored("")
			must(s.t, copied.DeleteTopic(ctx, orders.Topic))
			copied.after(time.Minute)
		},
		"deleted records": func(s *site, _ string) {
			copied := s.restored("")
			copied.after(time.Minute)
			copied.deleteBelow(orders, 1)
			copied.after(time.Minute)
		},
		"two copies": func(s *site, _ string) {
			first, second := s.restored(""), s.restored("")
			first.after(time.Minute)
			second.after(time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTieredSite(t)
			older := s.newestPoint()
			s.grow()
			trial(s, older)
			if got := s.chosen(); got != "" {
				t.Errorf("it chooses %s; the original is %s", got, s.Metrics().Tier.Store)
			}
		})
	}
}

func (s *site) removeLastSegment() {
	objects := s.objects("segments")
	s.bucket.Remove(objects[len(objects)-1])
}

func TestRestore_GoesBackToAPointWithTheMissingRecords(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{SegmentBytes: 2 << 10})
	s.grow()
	whole, want := s.newestPoint(), values(t, s.Store, orders)
	s.tier()
	s.after(time.Minute)
	s.removeLastSegment()
	copied, found := s.restoreFinding("")
	if len(found["skipped"]) == 0 || !slices.Equal(values(t, copied.Store, orders), want) {
		t.Errorf("it has not gone back to %s: %v", whole, found)
	}
}

func TestRestore_DoesNotGoBackForRecordsThatNoPointHas(t *testing.T) {
	s := newTieredSite(t)
	older := s.newestPoint()
	s.append(quiet, []byte("newer than the older point"))
	s.fill(orders, 8<<10, 1<<10)
	s.after(time.Minute)
	s.removeLastSegment()
	_, err := s.restore(oncelog.RestoreOptions{})
	if completePoint(t, err) != older || !strings.Contains(err.Error(), "choose the point "+s.newestPoint()+",") {
		t.Errorf("the error does not offer %s and the newest point: %v", older, err)
	}
	copied, found := s.restoreFinding(s.newestPoint())
	if len(found["missing"]) != 1 || len(values(t, copied.Store, quiet)) != 1 {
		t.Errorf("the newest point gives %v", found)
	}
}

// The time is that of package synctest.
func TestRestore_OutlastsCredentialsThatExpire(t *testing.T) {
	for refused, works := range map[time.Duration]bool{11 * time.Second: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			s := newTieredSite(t)
			var expired atomic.Pointer[time.Time]
			s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
				if r.Op == membucket.OpGet && strings.Contains(r.Name, "/packs/") {
					expired.CompareAndSwap(nil, new(time.Now()))
				}
				if at := expired.Load(); at != nil && time.Since(*at) < refused {
					f.Err = bucket.ErrDenied
				}
				return f
			})
			_, err := s.restore(oncelog.RestoreOptions{})
			if (err == nil) != works || time.Since(*expired.Load()) > 15*time.Second {
				t.Errorf("with refusals for %v it takes %v: %v", refused, time.Since(*expired.Load()), err)
			}
		})
	}
}
