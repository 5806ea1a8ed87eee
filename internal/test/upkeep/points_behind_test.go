package upkeep

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log/bucket"
)

func (s *site) deleteBelow(tp oncelog.TopicPartition, below int64) {
	s.t.Helper()
	p, err := s.Find(tp)
	must(s.t, err)
	_, err = p.DeleteRecords(ctx, below)
	must(s.t, err)
}

// tier moves the sealed segments of orders to the bucket from now on.
func (s *site) tier() {
	must(s.t, s.ChangeTopic(ctx, orders.Topic, func(c *oncelog.TopicConfig) error {
		c.Tiered, c.LocalRetentionBytes = true, 1
		return nil
	}))
}

func (s *site) disk() *oncelog.MemFS { return s.options.FS.(*oncelog.MemFS) }

// startOn starts the store on other files, and returns where its reasons for new histories are collected.
func (s *site) startOn(files *oncelog.MemFS) (forks *[]error) {
	must(s.t, s.Close(ctx))
	forks = new([]error)
	s.options.FS = files
	s.options.Events = func(e oncelog.Event) {
		if e.Kind == oncelog.EventTierForked {
			*forks = append(*forks, e.Err)
		}
	}
	s.open()
	return forks
}

// outlastRetention writes points for longer than their retention.
func (s *site) outlastRetention() {
	for range 30 {
		s.append(quiet, []byte("a later record"))
		s.Work(ctx)
		s.after(time.Hour)
	}
}

func (s *site) hasPoint(id string) bool {
	points, err := oncelog.RestorePoints(ctx, s.bucket)
	must(s.t, err)
	return slices.ContainsFunc(points, func(p oncelog.RestorePoint) bool { return p.ID == id })
}

// The stories of package tiersim have the combinations of losses, and check that the points stay.
func TestWrite_AfterASnapshotNamesThePointAndHasNoSuccessor(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})
	s.write(2, time.Minute)
	snapshot := s.disk().KillClone()
	s.write(1, time.Minute)
	newest := s.newestPoint()
	s.startOn(snapshot)
	s.fill(orders, 4<<10, 1<<10)
	_, err := s.Compact(ctx, orders, oncelog.CompactOptions{Active: true})
	must(t, err)
	forks := s.startOn(s.disk())
	s.after(time.Minute)
	if len(*forks) != 1 || !errors.Is((*forks)[0], tier.ErrBehind) || !strings.Contains((*forks)[0].Error(), newest) {
		t.Errorf("the warnings are %v", *forks)
	}
	if text := fmt.Sprint(*forks); strings.Contains(text, "delete") || strings.Contains(text, "--forget") {
		t.Errorf("the warning points to the deletion of a store that may be running: %s", text)
	}
	if got := s.chosen(); got != "" {
		t.Errorf("a restore takes %s without asking", got)
	}
}

func TestRepair_BeginsAHistoryOnlyIfItGivesUpRecords(t *testing.T) {
	for _, tiered := range []bool{false, true} {
		s := newSite(t, true, oncelog.TopicConfig{Tiered: tiered, SegmentBytes: 2 << 10})
		s.grow()
		s.grow()
		must(t, s.Close(ctx))
		must(t, s.disk().Remove(fmt.Sprintf("data/orders-0/%020d.log", 2)))
		_, err := oncelog.Repair(ctx, "data", oncelog.RepairOptions{FS: s.disk(), Apply: true, Bucket: s.bucket})
		must(t, err)
		forks := s.startOn(s.disk())
		s.after(time.Minute)
		s.restart()
		s.after(time.Minute)
		if keepsID := len(*forks) == 0; keepsID != tiered || len(*forks) > 1 || (s.chosen() != "") != tiered {
			t.Errorf("the bucket has the records: %v; a restore takes %q; the warnings are %v", tiered, s.chosen(), *forks)
		}
	}
}

func TestRestore_TakesAMovedDirectoryWithoutAsking(t *testing.T) {
	s, root := newSite(t, true, oncelog.TopicConfig{}), t.TempDir()
	s.bucket = membucket.New()
	o := oncelog.Options{Manual: true, Direct: true, Tier: oncelog.TierOptions{Bucket: s.bucket}}
	ids := map[string]bool{}
	for i := range 3 {
		dir := filepath.Join(root, fmt.Sprint(i))
		store, err := oncelog.Open(dir, o)
		must(t, err)
		must(t, errors.Join(store.CreateTopic(ctx, fmt.Sprint("topic", i), oncelog.TopicConfig{}), store.SyncTier(ctx)))
		id := store.Metrics().Tier.Store
		must(t, errors.Join(store.Close(ctx), os.CopyFS(filepath.Join(root, fmt.Sprint(i+1)), os.DirFS(dir))))
		if got := s.chosen(); got != id || ids[id] {
			t.Fatalf("after %d moves a restore takes %q, want the new id %s", i, got, id)
		}
		ids[id] = true
	}
}

func TestWrite_DiskThatTakesNoTokenStillGetsItsPoint(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{})
	files := s.disk()
	disk := faultfs.New(files, faultfs.Plan{})
	must(t, s.Close(ctx))
	s.options.FS = disk
	failing, err := oncelog.Open("data", s.options)
	must(t, err)
	s.Store = failing
	s.write(1, time.Minute)
	s.append(orders, []byte("the last words"))
	id := idOf(t, s)
	disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync {
			return syscall.EIO
		}
		return nil
	}})
	_ = s.SyncTier(ctx) // the other tasks meet the failure
	if got := values(t, s.on(s.bucket.Clone()).restored("").Store, orders); len(got) != 2 {
		t.Errorf("the newest point has %q", got)
	}
	left := files.KillClone()
	_ = s.Close(ctx) // it reports the failure again
	s.options.FS = left
	s.open()
	s.after(time.Minute)
	if idOf(t, s) != id {
		t.Error("the store has taken a new id")
	}
}

// A put can arrive long after its request has failed, and a deletion can be refused for hours.
func TestWrite_OldClaimsCostNoID(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{})
	s.write(1, time.Minute)
	id, late := idOf(t, s), s.bucket.Names()[slices.IndexFunc(s.bucket.Names(), isClaim)]
	content, _ := s.bucket.Content(late)
	s.restart()
	s.write(50, time.Second)
	s.bucket.Set(late, content)
	s.write(1, time.Second)
	s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if r.Op == membucket.OpDelete {
			f.Err = bucket.ErrDenied
		}
		return f
	})
	for range 3 * tier.ClaimsListed {
		s.append(orders, []byte("order"))
		_ = s.SyncTier(ctx) // it reports the refusals
	}
	s.bucket.SetFaults(nil)
	s.checkRestores()
	s.write(2, time.Second)
	if claims := slices.DeleteFunc(s.bucket.Names(), func(name string) bool { return !strings.Contains(name, "-"+id.String()) }); idOf(t, s) != id || len(claims) != 1 {
		t.Errorf("the id %v has become %v, and has the claims %q", id, idOf(t, s), claims)
	}
}

func TestOpen_LogStartBeyondTheEndDeletesNothing(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{})
	s.write(2, time.Minute)
	newest, want := s.newestPoint(), values(t, s.Store, orders)
	startAt := func(offset int) {
		must(t, s.Close(ctx))
		must(t, vfs.Replace(s.disk(), "data/log-start-offset-checkpoint", fmt.Appendf(nil, "0\n1\norders 0 %d\n", offset)))
		s.open()
	}
	startAt(900)
	for range 2 {
		if err := s.SyncTier(ctx); !errors.Is(err, oncelog.ErrCorrupt) || s.newestPoint() != newest {
			t.Errorf("the round writes the point %s after %s, and returns %v", s.newestPoint(), newest, err)
		}
		s.restart()
	}
	startAt(0)
	if got := values(t, s.Store, orders); !slices.Equal(got, want) {
		t.Errorf("with the right log start it has %q, want %q", got, want)
	}
	s.append(orders, []byte("one more"))
	s.after(time.Minute)
	s.checkRestores()
}

func TestExpire_KeepsThePointWithTheRecordsOfAMissingSegment(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{SegmentBytes: 2 << 10})
	s.grow()
	whole := s.newestPoint()
	s.tier()
	s.after(time.Minute)
	s.removeLastSegment()
	if s.outlastRetention(); !s.hasPoint(whole) {
		t.Fatal("the only copy of the records has expired")
	}
	s.restart()
	if s.after(time.Minute); !s.hasPoint(whole) {
		t.Fatal("the only copy of the records has expired before the first comparison with the bucket")
	}
	s.deleteBelow(orders, 2)
	if s.outlastRetention(); s.hasPoint(whole) {
		t.Error("the point outlives the deletion of the records")
	}
}

func TestExpire_SegmentIsLostBetweenTwoComparisons(t *testing.T) {
	const never = -1
	// expiry returns the hour in which a point expires, if the segment with its records is lost in some hour.
	expiry := func(loss int) int {
		s := newSite(t, true, oncelog.TopicConfig{SegmentBytes: 2 << 10})
		s.grow()
		whole := s.newestPoint()
		s.tier()
		s.after(time.Minute)
		for hour := range 30 {
			s.append(quiet, []byte("a later record"))
			s.Work(ctx)
			if hour == loss {
				s.removeLastSegment()
			}
			if s.after(time.Hour); !s.hasPoint(whole) {
				return hour
			}
		}
		return never
	}
	due := expiry(never)
	if due == never {
		t.Fatal("a point stays whose records are all in segments")
	}
	if hour := expiry(due); hour != never {
		t.Errorf("the only copy of the records has expired in hour %d", hour)
	}
}

func TestWrite_ReportsACopyOfTheBucketWithoutTheNewestPoint(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{})
	s.write(2, time.Minute)
	s.bucket.Remove(slices.Max(s.objects("points")))
	if err := s.SyncTier(ctx); err == nil || !strings.Contains(err.Error(), "old copy") {
		t.Errorf("the round returns %v", err)
	}
	s.after(time.Minute)
	s.checkRestores()
}

func TestExpire_StoreThatRunsOneRoundAtATime(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{SegmentBytes: 2 << 10})
	s.grow()
	first := s.newestPoint()
	s.tier()
	for range 30 {
		s.restart()
		s.append(quiet, []byte("a later record"))
		s.Work(ctx)
		s.after(time.Hour)
	}
	if s.hasPoint(first) {
		t.Error("a point stays whose records are all in segments")
	}
}
