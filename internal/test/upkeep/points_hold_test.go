package upkeep

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/log/bucket"
)

// replaceRecords lets the store work for some hours, in which it deletes all records of orders and writes others.
func (s *site) replaceRecords(hours int) {
	for range hours {
		s.deleteBelow(orders, -1)
		s.append(orders, []byte("a later record"))
		s.Work(ctx)
		s.after(time.Hour)
	}
}

// restoreSlowly restores the newest point, and lets the original work for some hours after each of the first steps.
func (s *site) restoreSlowly(b *membucket.Bucket, steps, hours int) (*site, error) {
	return s.on(b).restore(oncelog.RestoreOptions{Progress: func(int64, int64) {
		if steps > 0 {
			steps--
			s.replaceRecords(hours)
		}
	}})
}

func (s *site) readOnly() *membucket.Bucket {
	b := s.bucket.Handle()
	b.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if r.Op == membucket.OpPut || r.Op == membucket.OpDelete {
			f.Err = bucket.ErrDenied
		}
		return f
	})
	return b
}

func TestRestore_HoldsItsPointForDays(t *testing.T) {
	sample.Slow(t)
	s := newTieredSite(t)
	point, want := s.newestPoint(), values(t, s.Store, orders)
	copied, err := s.restoreSlowly(s.bucket.Handle(), 4, 20)
	must(t, err)
	if got := values(t, copied.Store, orders); !s.hasPoint(point) || !slices.Equal(got, want) {
		t.Fatalf("the point stays: %v; the copy has %d of %d records", s.hasPoint(point), len(got), len(want))
	}
	s.replaceRecords(2)
	if s.hasPoint(point) {
		t.Error("the point stays after the restore")
	}
}

func TestRestore_AbandonedHoldLapses(t *testing.T) {
	s := newTieredSite(t)
	point := s.newestPoint()
	var left *membucket.Bucket
	_, err := s.restore(oncelog.RestoreOptions{Progress: func(done, _ int64) {
		if done == 0 {
			left = s.bucket.Clone()
		}
	}})
	must(t, err)
	s.options.Tier.Bucket, s.bucket = left, left
	s.restart()
	s.replaceRecords(22)
	if !s.hasPoint(point) {
		t.Fatal("the hold lasts less than a day")
	}
	s.replaceRecords(5)
	if s.hasPoint(point) {
		t.Error("the hold of a killed restore does not lapse")
	}
}

// The original reads the holds just before the restore puts its own, and deletes the description just after that.
func TestRestore_HoldKeepsThePacksOfADeletedDescription(t *testing.T) {
	s := newTieredSite(t)
	object, want := slices.Max(s.objects("points")), values(t, s.Store, orders)
	copied, err := s.restore(oncelog.RestoreOptions{Progress: func(done, _ int64) {
		if done == 0 {
			s.replaceRecords(1)
			s.bucket.Remove(object)
			s.restart()
			s.replaceRecords(20)
		}
	}})
	must(t, err)
	if got := values(t, copied.Store, orders); !slices.Equal(got, want) {
		t.Errorf("the copy has %d of %d records", len(got), len(want))
	}
}

func TestRestore_WithReadAccessSaysThatThePointHasExpired(t *testing.T) {
	s := newTieredSite(t)
	_, err := s.restoreSlowly(s.readOnly(), 1, 30)
	if !errors.Is(err, oncelog.ErrNoRestorePoint) || errors.Is(err, oncelog.ErrRestorePointDamaged) || !strings.Contains(err.Error(), "write access") {
		t.Errorf("got %v, want an expired point and the advice", err)
	}
}

func TestRestore_ReplicaWithoutDeletions(t *testing.T) {
	s, replica := newTieredSite(t), membucket.New()
	first, early := s.newestPoint(), values(t, s.Store, orders)
	for range 3 * tier.ClaimsListed {
		for _, name := range s.bucket.Names() {
			content, _ := s.bucket.Content(name)
			replica.Set(name, content)
		}
		s.deleteBelow(orders, -1)
		s.grow()
		s.after(time.Hour)
	}
	claims, err := tier.Claims(ctx, replica)
	must(t, err)
	if len(claims) != tier.ClaimsListed {
		t.Errorf("a listing keeps %d claims", len(claims))
	}
	if got := values(t, s.on(replica.Clone()).restored(first).Store, orders); !slices.Equal(got, early) {
		t.Errorf("a point that the original has deleted has %d of %d records", len(got), len(early))
	}
	copied, found := s.on(replica).restoreFinding("")
	copied.grow()
	must(t, tier.Forget(ctx, replica, idOf(t, s)))
	copied.grow()
	if claims := slices.DeleteFunc(replica.Names(), func(name string) bool { return !isClaim(name) }); len(found) > 0 || len(claims) != 1 {
		t.Errorf("the restore reports %v, and the replica keeps the claims %q", found, claims)
	}
	copied.checkRestores()
}

// aged is a replica whose listings begin with many objects of earlier years. Its other requests do not find them.
type aged struct {
	*membucket.Bucket
	folders map[string]func(i int) string // the last part of each name, by its folder
	heapMax uint64
}

const agedObjects = 400_000 // in each folder

func (b *aged) List(_ context.Context, prefix, page string) (objects []bucket.Object, next string, _ error) {
	var from int
	if _, err := fmt.Sscanf(page, "aged %d", &from); err != nil && page != "" {
		return b.Bucket.List(ctx, prefix, page)
	}
	if from == agedObjects {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		b.heapMax = max(b.heapMax, m.HeapAlloc)
		return b.Bucket.List(ctx, prefix, "")
	}
	const pageSize = 1000
	for folder, name := range b.folders {
		for i := from; i < from+pageSize && strings.HasPrefix(folder, prefix); i++ {
			objects = append(objects, bucket.Object{Name: folder + name(i), Size: 1})
		}
	}
	return objects, fmt.Sprint("aged ", from+pageSize), nil
}

func TestRestore_ReplicaOfYearsTakesBoundedMemory(t *testing.T) {
	sample.Slow(t)
	s := newTieredSite(t)
	s.deleteBelow(orders, 2)
	s.grow()
	claims, err := tier.Claims(ctx, s.bucket)
	must(t, err)
	own := claims[0].Identity
	segment, _ := tier.ParseObject(s.objects("segments")[0])
	b := &aged{Bucket: s.bucket, folders: map[string]func(int) string{
		"claims/":                        func(i int) string { return fmt.Sprintf("%v-%016x-0", own, i+1) },
		tier.PointsPrefix(own.History):   func(i int) string { return fmt.Sprintf("%012d-%d-0-00000000", 0, i) },
		tier.PacksPrefix(own.History):    func(i int) string { return fmt.Sprintf("%d-000000-00000000", i) },
		tier.SegmentsPrefix(own.History): func(i int) string { return fmt.Sprintf("%v/%020d-%020d-%016x.log", segment.Key, 0, 1, i) },
	}}
	var before runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	p, err := oncelog.Restore(ctx, b, "data", oncelog.RestoreOptions{FS: oncelog.NewMemFS()})
	must(t, err)
	if grown := int64(b.heapMax - before.HeapAlloc); p.ID != s.newestPoint() || grown > 16<<20 {
		t.Errorf("it restores %s with %d MiB, want %s", p.ID, grown>>20, s.newestPoint())
	}
}
