package salvage_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/topicconfig"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
)

func (b *bed) turnOn() {
	b.ok(b.store.ChangeTopic(b.Context(), events.Topic, replace.With(oncelog.TopicConfig{Tiered: true, SegmentBytes: 1024, LocalRetentionBytes: 2900, Cleanup: oncelog.CleanupDelete})))
}

// passRounds does the background work until everything that was retired is deleted, and returns the last error.
func (b *bed) passRounds() (err error) {
	for range 4 {
		b.now = b.now.Add(25 * time.Hour)
		b.store.Work(b.Context())
		err = b.store.SyncTier(b.Context())
	}
	return err
}

// newBedWithOldManifest returns a stopped store that has its offsets below 9 only in the bucket. Its manifest is
// from a time when tiering was off, and the topic had been tiered before or not.
func newBedWithOldManifest(t *testing.T, wasTiered bool) *bed {
	b := &bed{T: t, files: vfs.NewMem(), bucket: membucket.New(), now: time.UnixMilli(1_700_000_000_000), values: map[int64]string{}, times: map[int64]int64{}}
	manifest := filepath.Join(dir, datadir.ManifestFile)
	b.open()
	b.ok(b.store.CreateTopic(t.Context(), events.Topic, oncelog.TopicConfig{Tiered: wasTiered, SegmentBytes: 1024, Cleanup: oncelog.CleanupDelete}))
	b.turnOff()
	b.close()
	old := b.read(b.files, manifest)
	b.open()
	b.turnOn()
	b.fill(19)
	b.sync()
	if p := b.partition().Tier(); p.LocalStart != 9 {
		t.Fatalf("the partition has %+v", p)
	}
	b.close()
	b.change(manifest, func([]byte) []byte { return old })
	return b
}

func TestOldManifest_DoesNotTurnTieringOff(t *testing.T) {
	start := newBedWithOldManifest(t, true)
	for range 2 {
		start.open()
		err := start.passRounds()
		start.check()
		if !strings.Contains(fmt.Sprint(err), "delete the records below offset 9") {
			t.Fatalf("a round returns %v", err)
		}
		start.close()
	}
	t.Run("keep the records", func(t *testing.T) {
		b := start.on(t)
		b.open()
		defer b.close()
		b.turnOn()
		b.ok(b.passRounds())
		b.check()
	})
	t.Run("delete the records", func(t *testing.T) {
		b := start.on(t)
		b.open()
		defer b.close()
		_, err := b.partition().DeleteRecords(t.Context(), 9)
		b.ok(err)
		b.ok(b.passRounds())
		b.lost(0, 9)
		b.check()
		if p := b.partition().Tier(); p.Segments > 0 {
			t.Errorf("the partition has %+v", p)
		}
	})
}

func TestOldManifest_FromBeforeTiering(t *testing.T) {
	b := newBedWithOldManifest(t, false)
	b.open()
	b.ok(b.passRounds())
	b.close()
	report, err := b.repair(b.bucket, true)
	if b.ok(err); !strings.Contains(fmt.Sprint(reportOf(report).Err), "remote.storage.enable=true") {
		t.Errorf("a repair reports %+v", report)
	}
	b.open()
	b.turnOn()
	b.close()
	b.open()
	defer b.close()
	b.ok(b.passRounds())
	b.check()
}

// The decision lasts although the store stops before its next round.
func TestTurnOff_BeforeRestart(t *testing.T) {
	b := newBed(t)
	b.open()
	b.turnOff()
	b.close()
	b.open()
	defer b.close()
	b.ok(b.passRounds())
	b.lost(0, 9)
	b.check()
	if p := b.partition().Tier(); p.Segments > 0 {
		t.Errorf("the partition has %+v", p)
	}
}

func TestRepair_OldRecoveryPoints(t *testing.T) {
	start := newBed(t)
	path := filepath.Join(dir, checkpoint.RecoveryPointFile)
	for name, damage := range map[string]func(*bed){
		"alone":                func(*bed) {},
		"with a lost segment":  func(b *bed) { b.removeSegments("events-0", 12) },
		"with a damaged batch": func(b *bed) { b.change(segmentPath("events-0", 15), flipAt(500)) },
	} {
		t.Run(name, func(t *testing.T) {
			b := start.on(t)
			b.change(path, func([]byte) []byte { return b.read(b.backup, path) })
			damage(b)
			if lost := b.mustRepair(b.bucket); lost != 0 {
				t.Errorf("the repair loses %d offsets", lost)
			}
			b.ok(b.verify())
			b.live()
		})
	}
}

// An old recovery point can be any earlier end of the log, and so also the offset at which the last segment begins.
func TestRepair_OldRecoveryPointAtEachOffset(t *testing.T) {
	start := newBed(t)
	for range perSegment {
		start.open()
		end := start.fill(1) + 1
		start.close()
		for point := end - 2*perSegment; point < end; point++ {
			t.Run(fmt.Sprint(point, " of ", end), func(t *testing.T) {
				b := start.on(t)
				b.setRecoveryPoint(point)
				if lost := b.mustRepair(b.bucket); lost != 0 {
					t.Errorf("the repair loses %d offsets", lost)
				}
				b.ok(b.verify())
				b.open()
				defer b.close()
				b.check()
			})
		}
	}
}

// setRecoveryPoint changes the recovery point of the topic, and leaves a file with a valid checksum.
func (b *bed) setRecoveryPoint(point int64) {
	b.change(filepath.Join(dir, checkpoint.RecoveryPointFile), func(content []byte) []byte {
		entries, err := checkpoint.ReadOffsets(content)
		b.ok(err)
		for i := range entries {
			if entries[i].Partition == events {
				entries[i].Offset = point
			}
		}
		return checkpoint.AppendChecked(nil, entries)
	})
}

func TestRepair_HighWatermarkBeyondTheEnd(t *testing.T) {
	b := newBed(t)
	b.change(filepath.Join(dir, checkpoint.HighWatermarkFile), func([]byte) []byte { return []byte("0\n1\nevents 0 1000\n") })
	if b.verify() == nil {
		t.Fatal("verify has not found the wrong high watermark")
	}
	if lost := b.mustRepair(b.bucket); lost != 0 {
		t.Errorf("the repair loses %d offsets", lost)
	}
	b.ok(b.verify())
	b.live()
}

// The cleaner sees only the disk, so it would remove tombstones whose keys have values in the bucket.
func TestLostManifest_UploadedTopicIsNotCompacted(t *testing.T) {
	for name, lose := range map[string]func(*testing.T) *bed{
		"old": func(t *testing.T) *bed { return newBedWithOldManifest(t, false) },
		"rebuilt": func(t *testing.T) *bed {
			b := newBed(t)
			b.ok(b.files.Remove(filepath.Join(dir, datadir.ManifestFile)))
			b.mustRepair(b.bucket)
			return b
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := lose(t)
			b.open()
			defer b.close()
			err := b.store.ChangeTopic(t.Context(), events.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
			if !errors.Is(err, oncelog.ErrInvalidConfig) {
				t.Errorf("setting the policy returns %v", err)
			}

			b.ok(owner.Inside(b.store).Configure(t.Context(), oncelog.KafkaOptions{DefaultsComplete: true}))
			followsDefaults := topicconfig.Settings{Configs: map[string]string{"segment.bytes": "1048576"}}
			var config catalog.TopicConfig
			b.ok(followsDefaults.Apply(&config, &topicconfig.Defaults{}))
			b.ok(b.store.ChangeTopic(t.Context(), events.Topic, replace.With(oncelog.TopicConfig(config))))
			err = owner.Inside(b.store).ChangeTopicDefaults(t.Context(), func(d *oncelog.TopicDefaults) error {
				d.Cluster = map[string]string{"cleanup.policy": "compact"}
				return nil
			})
			if !errors.Is(err, oncelog.ErrInvalidConfig) || !strings.Contains(err.Error(), "bucket") {
				t.Errorf("setting the default policy returns %v", err)
			}

			b.ok(b.store.DeleteTopic(t.Context(), events.Topic))
			b.ok(b.store.CreateTopic(t.Context(), events.Topic, oncelog.TopicConfig{}))
			b.ok(b.store.ChangeTopic(t.Context(), events.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})))
		})
	}
}
