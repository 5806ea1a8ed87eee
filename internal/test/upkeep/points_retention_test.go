package upkeep

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

const (
	slowSegment = 1 << 20
	slowRecord  = slowSegment / 4
)

// newSiteOnDisk returns a store whose use of space can be measured.
func newSiteOnDisk(t *testing.T, c oncelog.TopicConfig) (*site, *vfs.Mem) {
	s, disk := newSite(t, true, oncelog.TopicConfig{}), vfs.NewMem()
	must(t, s.Close(ctx))
	s = s.on(membucket.New())
	s.options.FS = disk
	s.open()
	c.Partitions, c.Cleanup = 2, oncelog.CleanupDelete
	must(t, s.CreateTopic(ctx, orders.Topic, c))
	return s, disk
}

// trim appends some segments to a partition, and deletes all its records. It returns how much more space
// the store uses afterwards.
func (s *site) trim(disk *vfs.Mem, tp oncelog.TopicPartition) int64 {
	before := disk.Used()
	s.fill(tp, 12*slowSegment, slowRecord)
	p, err := s.Find(tp)
	must(s.t, err)
	_, err = p.DeleteRecords(ctx, -1)
	must(s.t, err)
	return disk.Used() - before
}

// A point waits for the bucket while it uploads one partition. The other one has old segments that are in
// the bucket, two that the point still needs, and many that are newer than the point.
func TestWrite_SlowBucketKeepsOnlyTheSegmentsThatItNeeds(t *testing.T) {
	s, disk := newSiteOnDisk(t, oncelog.TopicConfig{SegmentBytes: 8 * slowSegment})
	must(t, s.CreateTopic(ctx, "waiting", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, SegmentBytes: slowSegment}))
	waiting := oncelog.TopicPartition{Topic: "waiting"}
	s.fill(waiting, 6*slowSegment, slowRecord)
	s.after(time.Minute)
	s.fill(waiting, slowSegment, slowRecord)
	s.fill(orders, 5*slowSegment, slowRecord) // which gets a pack of its own
	want, trimmed := values(t, s.Store, waiting), false
	s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if r.Op == membucket.OpPut && strings.Contains(r.Name, "/packs/") && !trimmed {
			trimmed = true
			if grown := s.trim(disk, waiting); grown > -2*slowSegment {
				t.Errorf("the store has grown by %d bytes, although all records are deleted", grown)
			}
		}
		return f
	})
	s.after(time.Minute)
	copied, err := s.restore(oncelog.RestoreOptions{})
	if must(t, err); !trimmed || !slices.Equal(values(t, copied.Store, waiting), want) {
		t.Errorf("the point has %d of the %d records of its instant", len(values(t, copied.Store, waiting)), len(want))
	}
	s.after(time.Minute)
	s.checkRestores()
}

func TestUpload_SlowBucketKeepsOnlyItsSegment(t *testing.T) {
	s, disk := newSiteOnDisk(t, oncelog.TopicConfig{Tiered: true, SegmentBytes: slowSegment})
	s.fill(orders, 6*slowSegment, slowRecord)
	trimmed := false
	s.bucket.SetFaults(func(r membucket.Request) (f membucket.Fault) {
		if r.Op == membucket.OpPut && strings.Contains(r.Name, "/segments/") && !trimmed {
			trimmed = true
			if grown := s.trim(disk, orders); grown > -2*slowSegment {
				t.Errorf("the store has grown by %d bytes, although all records are deleted", grown)
			}
		}
		return f
	})
	if s.after(time.Minute); !trimmed {
		t.Error("no segment was uploaded")
	}
	s.checkRestores()
}

func TestSnapshot_SlowDiskKeepsOnlyTheSegmentsThatItNeeds(t *testing.T) {
	s, disk := newSiteOnDisk(t, oncelog.TopicConfig{SegmentBytes: slowSegment})
	slow := faultfs.New(disk, faultfs.Plan{})
	s.options.FS = slow
	s.restart()
	s.fill(orders, 3*slowSegment, slowRecord)
	want, trimmed := values(t, s.Store, orders), false
	slow.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Mkdir && strings.HasSuffix(op.Name, ".partial/orders-0") {
			trimmed = true
			if grown := s.trim(disk, orders); grown > 3*slowSegment {
				t.Errorf("the store has grown by %d bytes, although all records are deleted", grown)
			}
		}
		return nil
	}})
	must(t, s.Snapshot(ctx, "copy"))
	copied, err := oncelog.Open("copy", oncelog.Options{FS: disk, ReadOnly: true})
	must(t, err)
	defer copied.Close(ctx)
	if !trimmed || !slices.Equal(values(t, copied, orders), want) {
		t.Errorf("the copy has %d of the %d records of its instant", len(values(t, copied, orders)), len(want))
	}
}
