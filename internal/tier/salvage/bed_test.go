package salvage_test

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
	"github.com/oncelog/oncelog/log/bucket"
)

const (
	dir        = "data"
	perSegment = 3
	table      = "__oncelog_tier-0"
)

var events = oncelog.TopicPartition{Topic: "events"}

// bed is a store with one tiered topic, whose values it knows.
type bed struct {
	*testing.T
	files  *vfs.Mem
	bucket *membucket.Bucket
	store  *oncelog.Store // nil while it is stopped
	now    time.Time
	values map[int64]string // by offset
	times  map[int64]int64

	backup *vfs.Mem          // with the offsets below 7
	stale  *membucket.Bucket // of the same time
}

// newBed returns a stopped store. The bucket has the offsets below 18, and the disk those from 9 to 21.
func newBed(t *testing.T) *bed {
	b := &bed{T: t, files: vfs.NewMem(), bucket: membucket.New(), now: time.UnixMilli(1_700_000_000_000), values: map[int64]string{}, times: map[int64]int64{}}
	b.open()
	b.ok(b.store.CreateTopic(t.Context(), events.Topic, oncelog.TopicConfig{Tiered: true, SegmentBytes: 1024, LocalRetentionBytes: 2900, Cleanup: oncelog.CleanupDelete}))
	b.fill(7)
	b.sync()
	b.close()
	b.backup, b.stale = b.files.KillClone(), b.bucket.Clone()
	b.open()
	b.fill(12)
	b.sync()
	b.fill(3)
	if p := b.partition().Tier(); p.LocalStart != 9 || p.Segments != 6 {
		t.Fatalf("the partition has %+v", p)
	}
	b.close()
	return b
}

// on returns a copy for a subtest.
func (b *bed) on(t *testing.T) *bed {
	c := *b
	c.T, c.files, c.bucket, c.values, c.times = t, b.files.KillClone(), b.bucket.Clone(), maps.Clone(b.values), maps.Clone(b.times)
	return &c
}

func (b *bed) ok(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bed) open() {
	b.Helper()
	now := func() time.Time { return b.now }
	b.bucket.SetClock(now)
	var err error
	b.store, err = oncelog.Open(dir, oncelog.Options{FS: b.files, Manual: true, Direct: true, Now: now,
		Tier: oncelog.TierOptions{Bucket: b.bucket, DeleteDelay: time.Second}})
	b.ok(err)
}

func (b *bed) close() {
	b.Helper()
	b.ok(b.store.Close(b.Context()))
	b.store = nil
}

func (b *bed) sync() {
	b.Helper()
	b.now = b.now.Add(2 * time.Second)
	b.ok(b.store.SyncTier(b.Context()))
}

func (b *bed) partition() *oncelog.Partition {
	b.Helper()
	p, err := b.store.Find(events)
	b.ok(err)
	return p
}

// fill appends records, and returns the offset of the last one.
func (b *bed) fill(count int) (offset int64) {
	b.Helper()
	for range count {
		b.now = b.now.Add(time.Millisecond)
		value := fmt.Sprintf("%-250v", tier.NewID())
		var w batch.Builder
		w.Reset(nil, batch.Plain)
		w.Add(b.now.UnixMilli(), nil, []byte(value))
		raw, err := w.Finish()
		b.ok(err)
		got, err := b.store.Append(b.Context(), events, raw, oncelog.AppendOptions{})
		b.ok(err)
		offset = got.BaseOffset
		b.values[offset], b.times[offset] = value, b.now.UnixMilli()
	}
	return offset
}

// lost forgets the offsets [first, next).
func (b *bed) lost(first, next int64) {
	maps.DeleteFunc(b.values, func(offset int64, _ string) bool { return first <= offset && offset < next })
}

// check checks that a consumer and a search by time find exactly the known records.
func (b *bed) check() {
	b.Helper()
	reader, err := b.store.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{events}})
	b.ok(err)
	defer reader.Close()
	got := map[int64]string{}
	for r, err := range reader.Records(b.Context()) {
		b.ok(err)
		got[r.Offset] = string(r.Value)
	}
	offsets := slices.Sorted(maps.Keys(b.values))
	if !maps.Equal(got, b.values) {
		b.Fatalf("a consumer gets the offsets %v, want %v with their values", slices.Sorted(maps.Keys(got)), offsets)
	}
	for _, offset := range offsets {
		if found, err := b.partition().OffsetForTime(b.times[offset], oncelog.ReadUncommitted); err != nil || found.Offset != offset {
			b.Fatalf("the time of offset %d leads to %+v: %v", offset, found, err)
		}
	}
	if found, err := b.partition().MaxTimestamp(oncelog.ReadUncommitted); err != nil || found.Offset != offsets[len(offsets)-1] {
		b.Fatalf("the greatest time is at %+v, want offset %d: %v", found, offsets[len(offsets)-1], err)
	}
}

// live checks the records at the next start, after more uploads and deletions, and in a restored store.
func (b *bed) live() {
	b.Helper()
	b.open()
	b.check()
	b.sync()
	b.restored().check()
	if next := b.fill(1); next < 22 {
		b.Fatalf("the log gives out offset %d again", next)
	}
	b.fill(5 * perSegment)
	for range 4 {
		b.sync()
	}
	b.check()
	b.restored().check()
	b.close()
	if report, err := b.repair(b.bucket, false); err != nil || !report.Sound {
		b.Fatalf("in the end a repair finds %+v: %v", report, err)
	}
}

// restored returns a running copy from the newest restore point, with its own copy of the bucket.
func (b *bed) restored() *bed {
	b.Helper()
	c := b.on(b.T)
	c.files = vfs.NewMem()
	_, err := oncelog.Restore(b.Context(), c.bucket, dir, oncelog.RestoreOptions{Store: b.store.Metrics().Tier.Store, FS: c.files})
	b.ok(err)
	c.open()
	b.Cleanup(func() { _ = c.store.Close(b.Context()) }) // the context has ended
	return c
}

func (b *bed) repair(with bucket.Bucket, apply bool) (*oncelog.RepairReport, error) {
	return oncelog.Repair(b.Context(), dir, oncelog.RepairOptions{FS: b.files, Bucket: with, Apply: apply})
}

// mustRepair previews and applies a repair that must succeed, and returns how many offsets of the topic it loses.
func (b *bed) mustRepair(with bucket.Bucket) (lost int64) {
	b.Helper()
	before := b.contents()
	preview, err := b.repair(with, false)
	if b.ok(err); !maps.Equal(before, b.contents()) {
		b.Fatal("the preview has changed the directory")
	}
	report, err := b.repair(with, true)
	if b.ok(err); !isRepaired(report) || preview.Sound == report.Needed() {
		b.Fatalf("the preview is %+v, and the repair %+v", preview, report)
	}
	if again, err := b.repair(with, false); err != nil || !isRepaired(again) || again.Needed() {
		b.Fatalf("the next repair finds %+v: %v", again, err)
	}
	if lost = lostOffsets(report); lost != lostOffsets(preview) {
		b.Fatalf("the repair loses %d offsets, and its preview %d", lost, lostOffsets(preview))
	}
	return lost
}

// isRepaired reports whether a directory is sound, except for holes that a repair with the bucket would fill.
func isRepaired(r *oncelog.RepairReport) bool {
	failed := slices.DeleteFunc(slices.Clone(r.Partitions), func(p oncelog.PartitionRepair) bool { return p.Err == nil })
	return r.Sound || (len(failed) == 1 && errors.Is(failed[0].Err, fsck.ErrHole))
}

func lostOffsets(r *oncelog.RepairReport) int64 {
	return r.Partitions[slices.IndexFunc(r.Partitions, func(p oncelog.PartitionRepair) bool { return p.Partition == events })].LostOffsets()
}

// fillAsOldRelease repairs a partition without regard to the bucket, as release 0.4.0 did.
func (b *bed) fillAsOldRelease(tp oncelog.TopicPartition) {
	points, _ := datadir.ReadCheckpoints(b.files, dir)
	plan, err := log.PlanRepair(b.Context(), owner.Inside(&log.Options{FS: b.files, Dir: filepath.Join(dir, tp.String()), Partition: tp}).
		With(loghost.Options{Clean: true, Points: points.Get(tp)}), log.RepairOptions{})
	b.ok(err)
	_, err = plan.Apply(b.Context())
	b.ok(err)
}

// contents returns all files of the directory.
func (b *bed) contents() map[string]string {
	all := map[string]string{}
	var walk func(string)
	walk = func(path string) {
		entries, err := b.files.ReadDir(path)
		if err != nil {
			all[path] = string(b.read(b.files, path))
		}
		for _, e := range entries {
			walk(filepath.Join(path, e.Name()))
		}
	}
	walk(dir)
	return all
}

func (b *bed) read(files *vfs.Mem, path string) []byte {
	b.Helper()
	content, err := vfs.ReadFile(files, path, 64<<20)
	b.ok(err)
	return content
}

func segmentPath(partition string, base int) string {
	return filepath.Join(dir, partition, fmt.Sprintf("%020d.log", base))
}

func (b *bed) removeSegments(partition string, bases ...int) {
	for _, base := range bases {
		b.ok(b.files.Remove(segmentPath(partition, base)))
	}
}

// change replaces the content of a file.
func (b *bed) change(path string, do func([]byte) []byte) {
	b.ok(vfs.Replace(b.files, path, do(b.read(b.files, path))))
}

func flipAt(pos int) func([]byte) []byte {
	return func(content []byte) []byte {
		copy(content[pos:], "\xa5\x5a\xa5\x5a")
		return content
	}
}

// damageRecord damages the record of the segment with a base in the table.
func (b *bed) damageRecord(base int) {
	b.change(segmentPath(table, 0), func(content []byte) []byte {
		return flipAt(strings.LastIndex(string(content), fmt.Sprintf("/%020d-", base)))(content)
	})
}

func (b *bed) removeDir(partition string) {
	path := filepath.Join(dir, partition)
	entries, err := b.files.ReadDir(path)
	b.ok(err)
	for _, e := range entries {
		b.ok(b.files.Remove(filepath.Join(path, e.Name())))
	}
	b.ok(b.files.Remove(path))
}

// putBack replaces the directory of a partition with that of another disk.
func (b *bed) putBack(partition string, from *vfs.Mem) {
	b.removeDir(partition)
	path := filepath.Join(dir, partition)
	entries, err := from.ReadDir(path)
	b.ok(err)
	b.ok(b.files.Mkdir(path, 0o755))
	for _, e := range entries {
		b.ok(vfs.Replace(b.files, filepath.Join(path, e.Name()), b.read(from, filepath.Join(path, e.Name()))))
	}
}

// object returns the name of the data object with a base.
func (b *bed) object(base int) string {
	names := b.bucket.Names()
	return names[slices.IndexFunc(names, func(name string) bool {
		n, ok := tier.ParseObject(name)
		return ok && n.Base == int64(base) && strings.HasSuffix(name, ".log")
	})]
}
