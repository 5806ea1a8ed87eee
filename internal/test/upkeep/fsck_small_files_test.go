package upkeep

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

// These tests give the small files at the root contents that are wrong, but well-formed.

const filledStart, filledEnd = 12, 40

// filled returns a manual store whose only partition has the offsets up to filledEnd, in several segments.
func filled(t *testing.T, config oncelog.TopicConfig) (*directory, *oncelog.Store) {
	d := &directory{T: t}
	d.mem, d.tp = vfs.NewMem(), oncelog.TopicPartition{Topic: "own"}
	s := d.open(oncelog.Options{SegmentBytes: 700})
	d.ok(s.CreateTopic(t.Context(), d.tp.Topic, config))
	for i := range filledEnd {
		d.put(s, fmt.Sprint(i), []byte("value"))
	}
	return d, s
}

func (d *directory) put(s *oncelog.Store, key string, value []byte) {
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(4e12, []byte(key), value)
	one, err := b.Finish()
	d.ok(err)
	_, err = s.Append(d.Context(), d.tp, one, oncelog.AppendOptions{})
	d.ok(err)
}

// trimmed returns a stopped store that has deleted the records below filledStart, and has not erased them.
func trimmed(t *testing.T, crashed bool) *directory {
	d, s := filled(t, oncelog.TopicConfig{})
	d.ok(s.DeleteRecords(t.Context(), []oncelog.Deletion{{Partition: d.tp, Below: filledStart}})[0].Err)
	left := d.mem.CrashClone(vfs.CrashOptions{})
	d.ok(s.Close(t.Context()))
	if crashed {
		d.mem = left
	}
	return d
}

func (d *directory) rootFile(name string) []byte {
	b, err := vfs.ReadFile(d.mem, path.Join(dir, name), 1<<20)
	d.ok(err)
	return b
}

func (d *directory) setRootFile(name string, b []byte) {
	d.ok(vfs.Replace(d.mem, path.Join(dir, name), b))
}

func (d *directory) edit(name, old, changed string) {
	b := d.rootFile(name)
	if !bytes.Contains(b, []byte(old)) {
		d.Fatalf("%s has %q", name, b)
	}
	d.setRootFile(name, bytes.Replace(b, []byte(old), []byte(changed), 1))
}

// keys returns the keys of the records that a reader gets.
func (d *directory) keys(s *oncelog.Store) (keys []string, err error) {
	r, err := s.NewReader(oncelog.ReaderOptions{Topic: d.tp.Topic})
	if err != nil {
		return nil, err
	}
	defer r.Close()
	err = r.Scan(d.Context(), func(r *oncelog.Record) error {
		keys = append(keys, string(r.Key))
		return nil
	})
	return keys, err
}

// wantFrom opens the store read-only and then twice for writing, and expects the records from an offset on.
func (d *directory) wantFrom(start int) {
	d.Helper()
	for _, readOnly := range []bool{true, false, false} {
		s := d.open(oncelog.Options{ReadOnly: readOnly})
		keys, err := d.keys(s)
		d.ok(errors.Join(err, s.Close(d.Context())))
		if len(keys) != filledEnd-start || keys[0] != fmt.Sprint(start) {
			d.Fatalf("read-only: %v; the keys are %v, want those from %d to %d", readOnly, keys, start, filledEnd-1)
		}
	}
	d.ok(d.image().Verified())
}

func (d *directory) wantOpenToFail(want error, advice string) {
	d.Helper()
	for _, readOnly := range []bool{true, false, false} {
		_, err := oncelog.Open(dir, oncelog.Options{FS: d.mem, Manual: true, ReadOnly: readOnly})
		if !errors.Is(err, want) || !strings.Contains(err.Error(), advice) {
			d.Fatalf("read-only: %v; Open returns %v", readOnly, err)
		}
	}
	d.wantDamage()
}

func (d *directory) wantDamage() {
	d.Helper()
	if d.image().Verified() == nil {
		d.Error("verify finds no damage")
	}
	if report, _ := d.repair(d.mem, false); report.Sound {
		d.Error("a repair finds no damage")
	}
}

func (d *directory) mustRepair() {
	d.Helper()
	if report, _ := d.repair(d.mem, true); !report.Sound {
		d.Fatalf("the repair reports %+v", report)
	}
}

func TestCheckpoints_WrongOffsetIsCorrected(t *testing.T) {
	for _, c := range []struct{ file, old, changed string }{
		{checkpoint.LogStartFile, "own 0 12", "own 0 32"},
		{checkpoint.LogStartFile, "own 0 12", "own 0 10"},
		{checkpoint.LogStartFile, "own 0 12", "own 0 92"},
		{checkpoint.RecoveryPointFile, "own 0 40", "own 0 20"},
		{checkpoint.RecoveryPointFile, "own 0 40", "own 0 60"},
	} {
		for i := range 4 {
			crashed, repaired := i&1 != 0, i&2 != 0
			t.Run(fmt.Sprint(c.file, " ", c.changed, " ", crashed, repaired), func(t *testing.T) {
				d := trimmed(t, crashed)
				d.edit(c.file, c.old, c.changed)
				d.wantDamage()
				if repaired {
					d.mustRepair()
				}
				d.wantFrom(filledStart)
			})
		}
	}
}

// The journal has nothing of a partition that took no append since the store was opened.
func TestCheckpoints_LowRecoveryPointCutsNothing(t *testing.T) {
	for _, changed := range []string{"own 0 38", "owl 0 40"} {
		d := trimmed(t, false)
		s := d.open(oncelog.Options{})
		other := directory{T: t}
		other.tp.Topic = "other"
		d.ok(s.CreateTopic(t.Context(), other.tp.Topic, oncelog.TopicConfig{}))
		other.put(s, "key", nil)
		left := d.mem.KillClone()
		d.ok(s.Close(t.Context()))
		d.mem = left
		d.edit(checkpoint.RecoveryPointFile, "own 0 40", changed)
		d.wantFrom(filledStart)
	}
}

func TestCheckpoints_LogStartsThatCannotBeCorrected(t *testing.T) {
	d := trimmed(t, false)
	d.edit(checkpoint.LogStartFile, "own 0 12", "own 1 12")
	d.wantOpenToFail(oncelog.ErrCorrupt, "oncelog repair")
	d.mustRepair()
	d.wantFrom(filledStart)

	d = trimmed(t, false)
	d.edit(checkpoint.LogStartFile, "own 0 12", "own 0 1x")
	d.wantFrom(filledStart)
}

// Kafka and earlier releases write no checksum.
func TestCheckpoints_DeletionByAnotherProgram(t *testing.T) {
	d := trimmed(t, false)
	d.setRootFile(checkpoint.LogStartFile, []byte("0\n1\nown 0 32\n"))
	d.wantFrom(32)
	d.edit(checkpoint.LogStartFile, "own 0 32", "own 0 36")
	d.wantFrom(32)

	// The first start adds the checksums, although no point moves.
	d.setRootFile(checkpoint.LogStartFile, []byte("0\n1\nown 0 32\n"))
	d.setRootFile(checkpoint.RecoveryPointFile, []byte("0\n1\nown 0 40\n"))
	d.restart()
	d.edit(checkpoint.LogStartFile, "own 0 32", "own 0 36")
	d.wantFrom(32)
}

// The files of an earlier release get their checksums when there is space for them.
func TestCheckpoints_UpgradeOnAFullDisk(t *testing.T) {
	for blocks := range int64(3) {
		d := trimmed(t, false)
		d.setRootFile(checkpoint.LogStartFile, []byte("0\n1\nown 0 12\n"))
		d.setRootFile(checkpoint.RecoveryPointFile, []byte("0\n1\nown 0 40\n"))
		d.mem.SetCapacity(d.mem.Used() + blocks*4096)
		d.wantFrom(filledStart)

		d.mem.SetCapacity(0)
		d.restart()
		d.edit(checkpoint.LogStartFile, "own 0 12", "own 0 36")
		d.wantFrom(filledStart)
	}
}

// An old file has the start of a deleted topic with the same name.
func TestCheckpoints_LogStartBeyondAnEmptyLog(t *testing.T) {
	d, s := filled(t, oncelog.TopicConfig{})
	d.ok(s.DeleteTopic(t.Context(), d.tp.Topic))
	d.ok(s.CreateTopic(t.Context(), d.tp.Topic, oncelog.TopicConfig{}))
	d.ok(s.Close(t.Context()))
	d.setRootFile(checkpoint.LogStartFile, []byte("0\n1\nown 0 12\n"))
	d.mustRepair()
	s = d.open(oncelog.Options{})
	d.put(s, "new", nil)
	d.ok(s.Close(t.Context()))
	s = d.open(oncelog.Options{})
	keys, err := d.keys(s)
	d.ok(errors.Join(err, s.Close(t.Context())))
	if len(keys) != 1 {
		t.Errorf("after a restart, the keys are %v", keys)
	}
	d.ok(d.image().Verified())
}

func TestCheckpoints_LogStartBeyondTheEndIsAnErrorForReaders(t *testing.T) {
	for _, crashed := range []bool{false, true} {
		d := trimmed(t, crashed)
		d.setRootFile(checkpoint.LogStartFile, []byte("0\n1\nown 0 92\n"))
		for _, readOnly := range []bool{true, false, false} {
			s := d.open(oncelog.Options{ReadOnly: readOnly})
			if keys, err := d.keys(s); !errors.Is(err, oncelog.ErrCorrupt) {
				t.Errorf("read-only: %v; a reader gets %v, %v", readOnly, keys, err)
			}
			d.ok(s.Close(t.Context()))
		}
		d.wantDamage()
		if report, p := d.repair(d.mem, true); report.Sound || !errors.Is(p.Err, oncelog.ErrCorrupt) {
			t.Errorf("a repair reports %+v", p)
		}
		d.setRootFile(checkpoint.LogStartFile, []byte("0\n1\nown 0 12\n"))
		d.wantFrom(filledStart)
	}
}

// relaxed returns a stopped store whose topic keeps all records, and the manifest from the time of another policy.
func relaxed(t *testing.T, policy oncelog.TopicConfig) (d *directory, old []byte) {
	d, s := filled(t, oncelog.TopicConfig{})
	d.ok(errors.Join(s.ChangeTopic(t.Context(), d.tp.Topic, replace.With(policy)), s.Close(t.Context())))
	old = d.rootFile(datadir.ManifestFile)
	s = d.open(oncelog.Options{})
	d.ok(errors.Join(s.ChangeTopic(t.Context(), d.tp.Topic, replace.With(oncelog.TopicConfig{})), s.Close(t.Context())))
	return d, old
}

func TestManifest_OldCopyIsRefused(t *testing.T) {
	for _, policy := range []oncelog.TopicConfig{
		{Cleanup: oncelog.CleanupDelete, RetentionBytes: 1},
		{Cleanup: oncelog.CleanupCompact},
	} {
		d, old := relaxed(t, policy)
		current := d.rootFile(datadir.ManifestFile)
		d.setRootFile(datadir.ManifestFile, old)
		d.wantOpenToFail(oncelog.ErrManifest, "old copy")
		d.setRootFile(datadir.ManifestFile, current)
		d.wantFrom(0)

		d.setRootFile(datadir.ManifestFile, old)
		d.mustRepair()
		s := d.open(oncelog.Options{})
		if config, _ := s.TopicConfig(d.tp.Topic); config.Cleanup != 0 {
			t.Errorf("after a repair the topic has %+v", config)
		}
		// The rebuilt manifest is no old copy, whichever policies it gets.
		d.ok(errors.Join(s.CreateTopic(t.Context(), "later", policy), s.Close(t.Context())))
		d.wantFrom(0)

		d.setRootFile(datadir.ManifestFile, old)
		d.wantOpenToFail(oncelog.ErrManifest, datadir.RevisionFile)
		d.ok(d.mem.Remove(path.Join(dir, datadir.RevisionFile)))
		d.wantFrom(0)
	}
}

// A crash can come between the manifest and its revision, and a backup has no revision.
func TestManifest_StartupRecordsTheRevision(t *testing.T) {
	d, old := relaxed(t, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})
	d.edit(datadir.RevisionFile, `"revision":1`, `"revision":9`)
	d.wantFrom(0)
	d.setRootFile(datadir.ManifestFile, old)
	d.wantOpenToFail(oncelog.ErrManifest, "old copy")
}

// configure sets the policy of the topic, and the cluster id unless that is empty.
func (d *directory) configure(policy oncelog.TopicConfig, cluster string) {
	s := d.open(oncelog.Options{})
	d.ok(s.ChangeTopic(d.Context(), d.tp.Topic, replace.With(policy)))
	if cluster != "" {
		d.ok(s.SetProperty(d.Context(), kraft.ClusterProperty, cluster))
	}
	d.ok(s.Close(d.Context()))
}

// asEarlierRelease runs do as release 0.5.0 would, which neither reads nor writes the file of the revision.
func (d *directory) asEarlierRelease(do func()) {
	recorded := d.rootFile(datadir.RevisionFile)
	d.ok(d.mem.Remove(path.Join(dir, datadir.RevisionFile)))
	do()
	if manifest := d.rootFile(datadir.ManifestFile); bytes.Contains(manifest, []byte(datadir.RevisionProperty)) {
		d.Fatalf("an earlier release would not write %s", manifest)
	}
	d.setRootFile(datadir.RevisionFile, recorded)
}

func TestManifest_RebuiltByAnEarlierRelease(t *testing.T) {
	policy := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}
	lose := func(d *directory) { d.ok(d.mem.Remove(path.Join(dir, datadir.ManifestFile))) }
	for name, rebuild := range map[string]func(d *directory, round int){
		"repaired": func(d *directory, _ int) {
			time.Sleep(time.Second) // A repair derives its producer ids from the time.
			d.setRootFile(datadir.ManifestFile, []byte("junk"))
			d.mustRepair()
			d.configure(policy, "")
		},
		"lost": func(d *directory, round int) {
			lose(d)
			d.configure(policy, strings.Repeat("c", round)) // Only a broker sets a cluster id.
		},
		"lost, and the topic is created again": func(d *directory, _ int) {
			lose(d)
			s := d.open(oncelog.Options{SegmentBytes: 700})
			d.ok(errors.Join(s.DeleteTopic(d.Context(), d.tp.Topic), s.CreateTopic(d.Context(), d.tp.Topic, policy)))
			for i := range filledEnd {
				d.put(s, fmt.Sprint(i), []byte("value"))
			}
			d.ok(s.Close(d.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, old := relaxed(t, policy)
				for round := range 2 { // The second rebuild replaces a manifest that was rebuilt itself.
					d.asEarlierRelease(func() { rebuild(d, round) })
					rebuilt := d.rootFile(datadir.ManifestFile)
					d.wantFrom(0)

					d.configure(oncelog.TopicConfig{}, "")
					d.setRootFile(datadir.ManifestFile, rebuilt)
					d.wantOpenToFail(oncelog.ErrManifest, "old copy")
					if !strings.Contains(name, "again") { // Otherwise its policy is that of a deleted topic.
						d.setRootFile(datadir.ManifestFile, old)
						d.wantOpenToFail(oncelog.ErrManifest, "old copy")
					}
				}
			})
		})
	}
}

func TestVerify_WarnsOfDamagedRevisionAndReceipt(t *testing.T) {
	d, _ := relaxed(t, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact})
	d.setRootFile(datadir.ReceiptFile, []byte("00c0ffee00c0ffee 12-0badcafe\n"))
	wantWarnings := func(want ...string) {
		t.Helper()
		var names []string
		v := fsck.Verifier{FS: d.mem, Dir: dir, Found: func(_ string, f log.Finding) {
			if f.Severity == log.SeverityWarning {
				names = append(names, path.Base(f.File))
			}
		}}
		v.ReadRoot()
		if !slices.Equal(names, want) {
			t.Errorf("verify warns of %v, want %v", names, want)
		}
	}
	wantWarnings()
	d.edit(datadir.RevisionFile, `"revision":1`, `"revision":0`)
	d.edit(datadir.ReceiptFile, "12-", "1x-")
	wantWarnings(datadir.RevisionFile, datadir.ReceiptFile)
}
