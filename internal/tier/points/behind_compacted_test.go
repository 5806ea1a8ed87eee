package points_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log/bucket"
)

// newSiteWithTombstones returns a store whose newest point has a compacted partition with tombstones that are due.
// The next cleaning removes them, and moves no offset of the cleaner.
func newSiteWithTombstones(t *testing.T) *site {
	s := newSite(t, true, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: 2 << 10, TombstoneAge: time.Millisecond})
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{Linger: -1})
	must(t, err)
	for i := range 9 {
		m := oncelog.Message{Key: fmt.Append(nil, i)}
		if i < 6 {
			m.Value = make([]byte, 800)
		}
		_, err := p.SendTo(ctx, orders, m)
		must(t, err)
	}
	must(t, p.Close(ctx))
	s.compact()
	s.after(time.Minute)
	s.now.Add(time.Minute.Milliseconds())
	return s
}

func TestCompare_RemovedTombstonesAreNotLost(t *testing.T) {
	s := newSiteWithTombstones(t)
	newest := s.newestPoint()
	s.compact()
	if left := values(t, s.Store, orders); len(left) != 6 {
		t.Fatalf("the cleaning leaves %d records", len(left))
	}
	forks := s.startOn(s.disk().KillClone())
	s.outlastRetention()
	if len(*forks) > 0 || s.hasPoint(newest) {
		t.Errorf("the point stays: %v; the warnings are %v", s.hasPoint(newest), *forks)
	}
}

// The cleaning removes the empty batches that the repair has written.
func TestCompare_SecondCleaningDoesNotHideALoss(t *testing.T) {
	for _, base := range []int64{0, 2} {
		t.Run(fmt.Sprint(base), func(t *testing.T) {
			s := newSiteWithTombstones(t)
			newest, withBucket := s.newestPoint(), s.options.Tier
			s.loseSegment(base)
			_, err := oncelog.Repair(ctx, "data", oncelog.RepairOptions{FS: s.disk(), Apply: true})
			must(t, err)
			s.options.Tier = oncelog.TierOptions{}
			s.open()
			s.compact()
			s.options.Tier = withBucket
			forks := s.startOn(s.disk())
			s.outlastRetention()
			if len(*forks) != 1 || !s.hasPoint(newest) {
				t.Errorf("the point stays: %v; the warnings are %v", s.hasPoint(newest), *forks)
			}
		})
	}
}

// Erasure shrinks a segment that has had an empty batch since an earlier repair.
func TestCompare_TrimAfterAnEarlierRepairIsNoLoss(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete})
	s.grow()
	s.grow()
	must(t, s.Close(ctx))
	path := fmt.Sprintf("data/orders-0/%020d.log", 0)
	content, err := vfs.ReadFile(s.disk(), path, 1<<20)
	must(t, err)
	copy(content[len(content)*3/4:], "damage")
	must(t, vfs.Replace(s.disk(), path, content))
	_, err = oncelog.Repair(ctx, "data", oncelog.RepairOptions{FS: s.disk(), Apply: true})
	must(t, err)
	s.open()
	s.after(time.Minute)

	withBucket := s.options.Tier
	s.options.Tier = oncelog.TierOptions{}
	s.restart()
	s.deleteBelow(orders, 2)
	for range 4 {
		s.now.Add(time.Minute.Milliseconds())
		s.Work(ctx)
	}
	s.options.Tier = withBucket
	forks := s.startOn(s.disk())
	s.after(time.Minute)
	if len(*forks) > 0 {
		t.Errorf("the warnings are %v", *forks)
	}
}

// The point is compacted to its end, so its last batch cannot be compared with the one that has that offset now.
func TestCompare_OldSnapshotOfACompactedPartition(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})
	s.write(2, time.Minute)
	snapshot := s.disk().KillClone()
	s.append(orders, []byte("only in the point"))
	s.compact()
	s.after(time.Minute)
	newest := s.newestPoint()

	forks := s.startOn(snapshot)
	s.fill(orders, 4<<10, 1<<10)
	s.outlastRetention()
	if len(*forks) != 1 || !s.hasPoint(newest) {
		t.Errorf("the point stays: %v; the warnings are %v", s.hasPoint(newest), *forks)
	}
	if got := s.chosen(); got != "" {
		t.Errorf("a restore takes %s without asking", got)
	}
}

func TestCompare_UnchangedCompactedPartitionNeedsNoReceipt(t *testing.T) {
	s := newSiteWithTombstones(t)
	s.fill(orders, 3<<10, 1<<10)
	s.after(time.Minute)
	must(t, s.Close(ctx))
	must(t, s.disk().Remove("data/"+datadir.ReceiptFile))
	forks := s.startOn(s.disk())
	s.fill(orders, 3<<10, 1<<10)
	s.after(time.Minute)
	if len(*forks) > 0 {
		t.Errorf("the warnings are %v", *forks)
	}
}

// blockReceipt makes the writes of the receipt fail, and returns the function that ends this.
func (s *site) blockReceipt() (unblock func()) {
	path := "data/" + datadir.ReceiptFile
	must(s.t, s.disk().Remove(path))
	must(s.t, s.disk().Mkdir(path, 0o700))
	must(s.t, s.disk().Mkdir(path+"/full", 0o700))
	return func() {
		must(s.t, s.disk().Remove(path+"/full"))
		must(s.t, s.disk().Remove(path))
	}
}

// An earlier release writes no receipt either.
func TestCompare_PointWithoutAReceipt(t *testing.T) {
	for _, setBack := range []bool{false, true} {
		s := newSite(t, true, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})
		s.write(2, time.Minute)
		files := s.disk().KillClone()
		unblock := s.blockReceipt()
		s.append(orders, []byte("only in the point"))
		s.compact()
		s.after(time.Minute)
		unblock()
		newest := s.newestPoint()
		if !setBack {
			files = s.disk().KillClone()
		}

		forks := s.startOn(files)
		s.fill(orders, 4<<10, 1<<10)
		s.outlastRetention()
		if len(*forks) > 0 || s.hasPoint(newest) != setBack {
			t.Errorf("set back: %v; the point stays: %v; the warnings are %v", setBack, s.hasPoint(newest), *forks)
		}
	}
}

// The snapshot has the receipt of a point that was not published, and the next point has got its sequence.
func TestCompare_ReceiptOfAFailedPointProvesNothing(t *testing.T) {
	s := newSite(t, true, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})
	s.write(2, time.Minute)
	s.append(orders, []byte("in both"))
	s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if r.Op == membucket.OpPut && strings.Contains(r.Name, "/points/") {
			f.Err = bucket.ErrDenied
		}
		return f
	})
	if err := s.SyncTier(ctx); !errors.Is(err, bucket.ErrDenied) {
		t.Fatalf("the round returns %v", err)
	}
	s.bucket.SetFaults(nil)
	snapshot := s.disk().KillClone()
	s.append(orders, []byte("only in the point"))
	s.compact()
	s.after(time.Minute)
	newest := s.newestPoint()

	forks := s.startOn(snapshot)
	s.fill(orders, 4<<10, 1<<10)
	s.outlastRetention()
	if len(*forks) != 1 || !s.hasPoint(newest) {
		t.Errorf("the point stays: %v; the warnings are %v", s.hasPoint(newest), *forks)
	}
}
