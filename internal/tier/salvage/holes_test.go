package salvage_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

func (b *bed) verify() error { return rig.Directory(b.files, dir, b.now).Verified() }

func (b *bed) turnOff() {
	b.ok(b.store.ChangeTopic(b.Context(), events.Topic, replace.With(oncelog.TopicConfig{SegmentBytes: 1024, Cleanup: oncelog.CleanupDelete, TierDeleteOnDisable: true})))
}

func reportOf(r *oncelog.RepairReport) oncelog.PartitionRepair {
	return r.Partitions[slices.IndexFunc(r.Partitions, func(p oncelog.PartitionRepair) bool { return p.Partition == events })]
}

// A repair without the bucket leaves a hole, which is damage until a repair with the bucket has filled it.
func TestRepair_Hole(t *testing.T) {
	start := newBed(t)
	for _, d := range []damage{damages[3], damages[4], damages[5], damages[6], damages[7], damages[9]} {
		t.Run(d.name, func(t *testing.T) {
			b := start.on(t)
			d.apply(b)
			for _, apply := range []bool{true, true, false} {
				report, err := b.repair(nil, apply)
				if b.ok(err); report.Sound || !errors.Is(reportOf(report).Err, fsck.ErrHole) {
					t.Fatalf("a repair without the bucket reports %+v", report)
				}
			}
			if err := b.verify(); !strings.Contains(fmt.Sprint(err), "only empty batches") {
				t.Errorf("verify reports %v", err)
			}
			if lost := b.mustRepair(b.bucket); lost != 0 {
				t.Errorf("the second repair loses %d offsets", lost)
			}
			b.ok(b.verify())
			b.open()
			b.turnOff()
			b.sync()
			b.lost(0, 9)
			b.check()
			if p := b.partition().Tier(); p.Segments > 0 {
				t.Errorf("with tiering turned off, the partition has %+v", p)
			}
			b.close()
		})
	}
}

// Offsets that were lost before their upload are empty in the bucket too, and are no hole.
func TestRepair_UploadedEmptyBatch(t *testing.T) {
	b := newBed(t)
	damages[8].apply(b)
	b.mustRepair(nil)
	b.open()
	b.sync()
	b.close()
	b.ok(b.verify())
	if report, err := b.repair(nil, false); err != nil || !report.Sound {
		t.Errorf("a repair reports %+v, %v", report, err)
	}
}

func TestRepair_HoleWithoutObject(t *testing.T) {
	b := newBed(t)
	b.removeSegments("events-0", 12)
	b.mustRepair(nil)
	b.bucket.Remove(b.object(12))
	report, err := b.repair(b.bucket, true)
	if b.ok(err); report.Sound || !strings.Contains(fmt.Sprint(reportOf(report).Err), "put the objects back") {
		t.Errorf("a repair reports %+v", report)
	}
}

// Turning tiering off keeps the segments that the disk does not have intact, until a repair has downloaded them.
func TestTurnOff_KeepsWhatTheDiskLacks(t *testing.T) {
	start := newBed(t)
	for _, repaired := range []bool{true, false} {
		b := start.on(t)
		if b.change(segmentPath("events-0", 12), flipAt(500)); repaired {
			b.mustRepair(nil)
		}
		b.open()
		b.turnOff()
		b.lost(0, 9)
		for range 3 {
			b.now = b.now.Add(2 * time.Second)
			if err := b.store.SyncTier(t.Context()); !strings.Contains(fmt.Sprint(err), "this disk has lost offset 13") {
				t.Fatalf("repaired: %v; a round returns %v", repaired, err)
			}
		}
		if repaired {
			b.check()
			copied := b.restored()
			_ = copied.store.SyncTier(t.Context()) // it has the same hole
			copied.check()
		}
		b.close()
		b.mustRepair(b.bucket)
		b.open()
		b.sync()
		b.check()
		if p := b.partition().Tier(); p.Segments > 0 {
			t.Errorf("repaired: %v; in the end the partition has %+v", repaired, p)
		}
		b.close()
	}
}

// With a manifest from before the topic was tiered, readers still get the records of a hole.
func TestRead_HoleWithOldManifest(t *testing.T) {
	b := &bed{T: t, files: vfs.NewMem(), bucket: membucket.New(), now: time.UnixMilli(1_700_000_000_000), values: map[int64]string{}, times: map[int64]int64{}}
	manifest := filepath.Join(dir, "oncelog.manifest")
	b.open()
	b.ok(b.store.CreateTopic(t.Context(), events.Topic, oncelog.TopicConfig{SegmentBytes: 1024, Cleanup: oncelog.CleanupDelete}))
	old := b.read(b.files, manifest)
	b.ok(b.store.ChangeTopic(t.Context(), events.Topic, func(c *oncelog.TopicConfig) error {
		c.Tiered = true
		return nil
	}))
	b.fill(10)
	b.sync()
	b.close()
	b.removeSegments("events-0", 3)
	b.mustRepair(nil)
	b.change(manifest, func([]byte) []byte { return old })
	if report, err := b.repair(b.bucket, true); err != nil || report.Sound {
		t.Errorf("a repair reports %+v, %v", report, err)
	}
	b.open()
	defer b.close()
	b.check()
}

func TestRepair_WithoutLogStarts(t *testing.T) {
	b := newBed(t)
	b.open()
	_, err := b.partition().DeleteRecords(t.Context(), 4)
	b.ok(err)
	b.sync()
	b.close()
	b.lost(0, 4)
	b.ok(b.files.Remove(filepath.Join(dir, "log-start-offset-checkpoint")))
	b.mustRepair(b.bucket)
	b.live()
}

// The segment was not uploaded, but the newest restore point has its first record.
func TestRepair_NamesRestorePoint(t *testing.T) {
	b := newBed(t)
	b.removeSegments("events-0", 18)
	if report, err := b.repair(nil, false); err != nil || !strings.Contains(fmt.Sprint(reportOf(report).Steps), "a restore point may have") {
		t.Errorf("without the bucket, a repair reports %+v, %v", report, err)
	}
	report, err := b.repair(b.bucket, true)
	b.ok(err)
	steps := reportOf(report).Steps
	last := steps[len(steps)-1]
	_, flags, found := strings.Cut(last.Reason, "'--store ")
	if !found || last.Kind != log.RepairLeave {
		t.Fatalf("the steps are %+v", steps)
	}
	words := strings.Fields(strings.ReplaceAll(flags, "'", ""))
	b.files = vfs.NewMem()
	_, err = oncelog.Restore(t.Context(), b.bucket, dir, oncelog.RestoreOptions{Store: words[0], Point: words[2], FS: b.files})
	b.ok(err)
	b.lost(19, 22) // they were appended after the point
	b.open()
	defer b.close()
	b.check()
}
