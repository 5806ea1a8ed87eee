package upkeep

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/logscan"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
)

const dir = "d"

// origin is an undamaged data directory with one partition.
type origin struct {
	name string
	mem  *vfs.Mem
	tp   oncelog.TopicPartition
}

// origins returns directories that Kafka and oncelog closed, or left in a crash.
func origins(t *testing.T) (all []origin) {
	for _, name := range []string{"4.1.2/compact", "4.4/compact", "4.1.2/epochs", "4.1.2/logstart", "4.1.2/txn", "4.1.2/unclean/crashed"} {
		all = append(all, kafkas(t, name))
	}
	for _, cleanup := range []oncelog.Cleanup{oncelog.CleanupDelete, oncelog.CleanupCompact} {
		all = slices.Concat(all,
			ours(t, "fsync", cleanup, oncelog.Options{JournalBytes: 256 << 10}),
			ours(t, "os", cleanup, oncelog.Options{Durability: oncelog.DurabilityOS, TailBytes: 256 << 10}),
			ours(t, "direct", cleanup, oncelog.Options{Direct: true}))
	}
	return slices.Concat(append(all, tiered(t), rescued(t)),
		ours(t, "large", oncelog.CleanupDelete, oncelog.Options{JournalBytes: 256 << 10}),
		ours(t, "raised start", oncelog.CleanupDelete, oncelog.Options{JournalBytes: 256 << 10}),
		ours(t, "raised start direct", oncelog.CleanupDelete, oncelog.Options{Direct: true}))
}

// tiered returns a directory of Kafka whose first segment is in a remote store.
func tiered(t *testing.T) origin {
	o := kafkas(t, "4.1.2/epochs")
	d := &directory{T: t, mem: o.mem, tp: o.tp}
	first := d.listing().Segments[0]
	for _, path := range first.Paths {
		if path != "" {
			d.ok(d.mem.Remove(path))
		}
	}
	d.ok(vfs.Replace(d.mem, path.Join(dir, checkpoint.LogStartFile), checkpoint.AppendOffsets(nil, []checkpoint.OffsetEntry{{Partition: d.tp, Offset: first.Base}})))
	return origin{"kafka tiered", d.mem, d.tp}
}

// rescued returns a directory whose newest records are in the rescue file, because the partition
// was away when the store was opened after a kill.
func rescued(t *testing.T) origin {
	o := ours(t, "fsync", oncelog.CleanupDelete, oncelog.Options{JournalBytes: 256 << 10})[0]
	d := &directory{T: t, mem: o.mem, tp: o.tp}
	d.ok(d.mem.Rename(d.path(""), dir+"/away"))
	s, err := oncelog.Open(dir, oncelog.Options{FS: d.mem, JournalBytes: 256 << 10})
	d.ok(err)
	d.ok(s.Close(t.Context()))
	d.ok(d.mem.Rename(dir+"/away", d.path("")))
	_, err = d.mem.Stat(path.Join(dir, wal.RescueFile))
	d.ok(err)
	return origin{"rescued", d.mem, d.tp}
}

// kafkas returns a directory of Kafka with only the partition that has the most segments.
func kafkas(t *testing.T, name string) origin {
	from := "../../../testdata/kafka-" + name + "/data"
	d, count := &directory{T: t, mem: vfs.NewMem()}, map[string]int{}
	logs, err := filepath.Glob(from + "/*/*.log")
	d.ok(err)
	chosen := ""
	for _, file := range logs {
		p := filepath.Base(filepath.Dir(file))
		if count[p]++; count[p] > count[chosen] && !strings.HasPrefix(p, "__") {
			chosen = p
		}
	}
	d.ok(fs.WalkDir(os.DirFS(from), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case name == "." || name == chosen:
			return d.mem.Mkdir(path.Join(dir, name), 0o755)
		case e.IsDir():
			return fs.SkipDir
		}
		b, err := os.ReadFile(filepath.Join(from, name))
		d.ok(err)
		return vfs.WriteTemp(d.mem, path.Join(dir, name), b)
	}))
	dirs, _, err := datadir.Read(d.mem, dir, "").List(datadir.ListOptions{})
	d.ok(err)
	return origin{"kafka " + strings.ReplaceAll(name, "/", " "), d.mem, dirs[0].Partition}
}

// ours returns what a store leaves that is closed, is killed, or loses power. It was closed once
// before, so that its recovery point is inside the log. The name chooses whether it has batches that
// the journal only refers to, or a log start inside a segment.
func ours(t *testing.T, name string, cleanup oncelog.Cleanup, o oncelog.Options) (all []origin) {
	d := &directory{T: t, mem: vfs.NewMem(), tp: oncelog.TopicPartition{Topic: "t"}}
	add := func(how string, mem *vfs.Mem) {
		all = append(all, origin{fmt.Sprint(name, " ", cleanup, " ", how), mem, d.tp})
	}
	o.FS, o.Manual = d.mem, true // background work would make the directories differ from run to run
	segmentBytes, sizes := int64(1500), []int{120}
	if name == "large" {
		segmentBytes, sizes = 150<<10, []int{120, 120, 120, 70 << 10, 120, 120}
	}
	for round := range 2 {
		s, err := oncelog.Open(dir, o)
		d.ok(err)
		if round == 0 {
			d.ok(s.CreateTopic(t.Context(), d.tp.Topic, oncelog.TopicConfig{Cleanup: cleanup, SegmentBytes: segmentBytes}))
		}
		for i := range 14 {
			var build batch.Builder
			build.Reset(nil, batch.Plain)
			for range 1 + i%3 {
				build.Add(4e12, []byte("key"), []byte(strings.Repeat("v", sizes[i%len(sizes)])))
			}
			b, err := build.Finish()
			d.ok(err)
			_, err = s.Append(t.Context(), d.tp, b, oncelog.AppendOptions{NoWait: i > 8})
			d.ok(err)
		}
		if round == 1 && strings.HasPrefix(name, "raised start") {
			p, err := s.Find(d.tp)
			d.ok(err)
			_, err = p.DeleteRecords(t.Context(), 13)
			d.ok(err)
		}
		if round == 1 {
			add("killed", d.mem.KillClone())
			add("power lost", d.mem.CrashClone(vfs.CrashOptions{Rand: rand.New(rand.NewPCG(1, 2)), KeepUnsynced: 0.7, Tear: true}))
		}
		d.ok(s.Close(t.Context()))
	}
	add("closed", d.mem)
	return all
}

// directory is a copy of an origin that a test damages.
type directory struct {
	*testing.T
	mem  *vfs.Mem
	tp   oncelog.TopicPartition
	rand *rand.Rand
}

func (d *directory) ok(err error) {
	if d.Helper(); err != nil {
		d.Fatal(err)
	}
}

func (d *directory) path(name string) string { return path.Join(dir, d.tp.String(), name) }

func (d *directory) listing() *segment.Listing {
	l, err := segment.List(d.mem, d.path(""))
	d.ok(err)
	return l
}

// batches returns the positions and base offsets of the whole batches of a segment.
func (d *directory) batches(f segment.SegmentFiles) (all []logscan.Place) {
	d.eachBatch(d.mem, f, func(b batch.Batch, pos int64) { all = append(all, logscan.Place{Pos: pos, Offset: b.BaseOffset()}) })
	return all
}

func (d *directory) eachBatch(fsys vfs.FS, f segment.SegmentFiles, do func(b batch.Batch, pos int64)) {
	file, err := fsys.Open(f.Paths[segment.KindLog])
	d.ok(err)
	defer file.Close()
	_, err = logscan.Batches(file, 0, f.Size, true, func(b batch.Batch, pos int64) (bool, error) {
		do(b, pos)
		return true, nil
	})
	d.ok(err)
}

// wholeBatchesAfter reports whether a segment that begins after an offset has a whole batch.
func (d *directory) wholeBatchesAfter(offset int64) bool {
	return slices.ContainsFunc(d.listing().Segments, func(f segment.SegmentFiles) bool { return f.Base > offset && len(d.batches(f)) > 0 })
}

// journaled reports whether the journal knows which batches were acknowledged.
func (d *directory) journaled() bool { return datadir.Read(d.mem, dir, "").Manifest.InUse.Journal }

// pick returns a segment, and the start of a batch in it.
func (d *directory) pick() (segment.SegmentFiles, logscan.Place) {
	segments := d.listing().Segments
	f := segments[d.rand.IntN(len(segments))]
	if places := d.batches(f); len(places) > 0 {
		return f, places[d.rand.IntN(len(places))]
	}
	return f, logscan.Place{Offset: f.Base}
}

// damage leaves the directory as it is for seed 0, and otherwise damages its partition once. Most
// of those that were closed become those of a crash first.
func (d *directory) damage(seed int) {
	if seed == 0 {
		return
	}
	if datadir.Read(d.mem, dir, "").Clean && seed%4 > 0 {
		d.crash()
	}
	f, at := d.pick()
	name := f.Paths[segment.KindLog]
	b, err := vfs.ReadFile(d.mem, name, 1<<30)
	d.ok(err)
	flip := func(from, n int) {
		if pos := int(at.Pos) + from + d.rand.IntN(n); pos < len(b) {
			b[pos] ^= 1 << d.rand.IntN(8)
		}
	}
	kinds := []string{"segment lost", "log file lost", "base offset", "leader epoch", "any bit", "cut at a batch", "torn", "zeros in place", "zeros after", "empty segment"}
	kind := kinds[d.rand.IntN(len(kinds))]
	d.Logf("%s: %s at %+v", kind, name, at)
	switch kind {
	case "segment lost", "log file lost":
		for k, path := range f.Paths {
			if path != "" && (k == 0 || kind == "segment lost") {
				d.ok(d.mem.Remove(path))
			}
		}
		return
	case "base offset":
		flip(6, 2)
	case "leader epoch":
		flip(12, 4)
	case "any bit":
		flip(8, batch.HeaderSize+10)
	case "cut at a batch":
		b = b[:at.Pos]
	case "torn":
		b = b[:min(int(at.Pos)+1+d.rand.IntN(batch.HeaderSize+5), len(b))]
	case "zeros in place":
		clear(b[at.Pos:])
	case "zeros after":
		b = append(b, make([]byte, 1+d.rand.IntN(200))...)
	case "empty segment":
		if at.Offset != f.Base {
			name, b = d.path(segment.FileName(at.Offset, segment.KindLog)), nil
		}
	}
	d.ok(vfs.Replace(d.mem, name, b))
}

// crash removes the clean mark, and moves the recovery point down to a batch. Half of the time the
// producer snapshots above it were not on the device.
func (d *directory) crash() {
	_, point := d.pick()
	d.Logf("recovery point %d", point.Offset)
	d.ok(d.mem.Remove(path.Join(dir, checkpoint.CleanShutdownFile)))
	d.ok(vfs.Replace(d.mem, path.Join(dir, checkpoint.RecoveryPointFile), checkpoint.AppendOffsets(nil, []checkpoint.OffsetEntry{{Partition: d.tp, Offset: point.Offset}})))
	listing, lost := d.listing(), d.rand.IntN(2) == 0
	for _, at := range listing.Snapshots {
		if lost && at > point.Offset {
			d.ok(d.mem.Remove(listing.SnapshotPath(at)))
		}
	}
}
