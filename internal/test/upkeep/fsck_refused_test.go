package upkeep

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/datadir"
	simrig "github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/test/verdict"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

func (d *directory) image() verdict.Directory {
	return simrig.Directory(d.mem, dir, time.UnixMilli(4e12))
}

// refusal is a directory in which only a file that startup removes or rewrites proves the damage.
type refusal struct {
	name  string
	mem   *vfs.Mem
	files map[string][]byte // of the partition before the damage
	end   int64             // of the acknowledged records
}

var refusedTP = oncelog.TopicPartition{Topic: "t"}

// refusals returns logs that have lost their end after a clean stop, and logs with damage in a large batch
// that the journal only refers to.
func refusals(t *testing.T) (all []refusal) {
	add := func(name string, o origin, damage func(d *directory)) {
		d := &directory{T: t, mem: o.mem.KillClone(), tp: o.tp}
		r := refusal{name: name, mem: d.mem, files: d.files(), end: d.recover().end}
		damage(d)
		d.mem.WriteBack(vfs.CrashOptions{KeepUnsynced: vfs.KeepAll})
		if got := d.recover(); !errors.Is(got.refused, log.ErrCorrupt) {
			t.Fatalf("%s: the first startup finds no damage: %+v", name, got)
		}
		all = append(all, r)
	}
	for name, o := range map[string]oncelog.Options{
		"fsync":  {JournalBytes: 256 << 10},
		"os":     {Durability: oncelog.DurabilityOS, TailBytes: 256 << 10},
		"direct": {Direct: true},
	} {
		add("short "+name, ours(t, name, oncelog.CleanupDelete, o)[2], (*directory).loseLastSegment)
	}
	// In a log that may have gaps, the high watermark proves nothing.
	add("short compacted", ours(t, "fsync", oncelog.CleanupCompact, oncelog.Options{JournalBytes: 256 << 10})[2], (*directory).loseLastSegment)
	killed := ours(t, "large", oncelog.CleanupDelete, oncelog.Options{JournalBytes: 256 << 10})[0]
	add("wrong bit in a large batch", killed, func(d *directory) {
		d.changeLargeBatch(func(b []byte, pos int64) []byte { b[pos+1000] ^= 1; return b })
	})
	add("large batch missing", killed, func(d *directory) {
		d.changeLargeBatch(func(b []byte, pos int64) []byte { return b[:pos] })
	})
	slices.SortFunc(all, func(a, b refusal) int { return strings.Compare(a.name, b.name) })
	return all
}

func (r *refusal) directory(t *testing.T) *directory {
	return &directory{T: t, mem: r.mem.KillClone(), tp: refusedTP}
}

func (d *directory) files() map[string][]byte {
	entries, err := d.mem.ReadDir(d.path(""))
	d.ok(err)
	files := map[string][]byte{}
	for _, e := range entries {
		files[e.Name()], err = vfs.ReadFile(d.mem, d.path(e.Name()), 1<<30)
		d.ok(err)
	}
	return files
}

// putBack replaces the partition's directory by a copy.
func (d *directory) putBack(files map[string][]byte) {
	for name := range d.files() {
		d.ok(d.mem.Remove(d.path(name)))
	}
	for name, content := range files {
		d.ok(vfs.Replace(d.mem, d.path(name), content))
	}
}

// loseLastSegment leaves what an older copy of the partition has.
func (d *directory) loseLastSegment() {
	listing := d.listing()
	last := listing.Segments[len(listing.Segments)-1]
	for name := range d.files() {
		if n, ok := segment.ParseName(name); ok && (n.Offset > last.Base || n.Offset == last.Base && n.Kind != segment.KindSnapshot) {
			d.ok(d.mem.Remove(d.path(name)))
		}
	}
}

// changeLargeBatch changes the segment with the first batch above the recovery point that the journal refers to.
func (d *directory) changeLargeBatch(change func(content []byte, pos int64) []byte) {
	root := datadir.Read(d.mem, dir, "")
	d.ok(root.ReadRecovery(true))
	s := root.Source(root.Manifest.StoredPartition(d.tp))
	for _, r := range s.References {
		if name := s.Path(r.Segment, segment.KindLog); r.First >= s.Points.RecoveryPoint {
			content, err := vfs.ReadFile(d.mem, name, 1<<30)
			d.ok(err)
			d.ok(vfs.Replace(d.mem, name, change(content, r.Pos)))
			return
		}
	}
	d.Fatal("the journal refers to no batch")
}

func (d *directory) open(o oncelog.Options) *oncelog.Store {
	if o.FS, o.Manual = d.mem, true; !o.Direct {
		o.JournalBytes, o.TailBytes = 256<<10, 256<<10
	}
	s, err := oncelog.Open(dir, o)
	d.ok(err)
	return s
}

// restart starts and stops the store.
func (d *directory) restart() { d.ok(d.open(oncelog.Options{}).Close(d.Context())) }

// appendOne returns the offset of a new record.
func (d *directory) appendOne(s *oncelog.Store) (int64, error) {
	var build batch.Builder
	build.Reset(nil, batch.Plain)
	build.Add(4e12, []byte("key"), []byte("new"))
	b, err := build.Finish()
	d.ok(err)
	a, err := s.Append(d.Context(), d.tp, b, oncelog.AppendOptions{})
	return a.BaseOffset, err
}

// continuesAt checks that the next record gets an offset and survives a kill, and that the directory is sound.
func (d *directory) continuesAt(s *oncelog.Store, end int64) {
	d.Helper()
	if got, err := d.appendOne(s); err != nil || got != end {
		d.Errorf("the next record gets offset %d, %v; want %d", got, err, end)
	}
	killed := &directory{T: d.T, mem: d.mem.KillClone(), tp: d.tp}
	d.ok(s.Close(d.Context()))
	for _, left := range []*directory{killed, d} {
		if r := left.recover(); r.refused != nil || r.end != end+1 {
			d.Errorf("the next startup finds %+v, want the end %d", r, end+1)
		}
		d.ok(left.image().Sound())
		if _, err := left.mem.Stat(path.Join(dir, datadir.RefusedFile)); err == nil {
			d.Errorf("%s is still there", datadir.RefusedFile)
		}
	}
}

func TestRefused_AfterAnyTwoEvents(t *testing.T) {
	sample.Slow(t)
	for _, r := range refusals(t) {
		t.Run(r.name, func(t *testing.T) {
			for n := range verdict.Events * verdict.Events {
				if d := r.directory(t); !sample.Skips(int(n), 5) {
					d.ok(d.image().StableAfter(uint64(n), n/verdict.Events, n%verdict.Events))
				}
			}
		})
	}
}

// The process dies, or the power fails, at every operation of a startup with its stop, and of a repair. The
// partition is refused afterwards, or the repair has got far enough that no offset is used again.
func TestRefused_AfterInterruption(t *testing.T) {
	errDead := errors.New("the process is dead")
	steps := map[string]func(*testing.T, vfs.FS) error{
		"startup": func(t *testing.T, fsys vfs.FS) error {
			s, err := oncelog.Open(dir, oncelog.Options{FS: fsys, Manual: true, JournalBytes: 256 << 10})
			if err != nil {
				return err
			}
			return s.Close(t.Context())
		},
		"repair": func(t *testing.T, fsys vfs.FS) error {
			_, err := oncelog.Repair(t.Context(), dir, oncelog.RepairOptions{FS: fsys, Apply: true})
			return err
		},
	}
	for _, r := range refusals(t) {
		for name, step := range steps {
			if name == "repair" && r.name != "short compacted" { // the others make a journal of the default size
				continue
			}
			t.Run(r.name+"/"+name, func(t *testing.T) {
				for last, done := int32(1), false; !done; last += sample.Size[int32](1, 3) {
					d, left := r.directory(t), last
					done = step(t, faultfs.New(d.mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
						if op.Kind == faultfs.Rename || op.Kind == faultfs.Remove || op.Kind == faultfs.SyncDir {
							left--
						}
						if left <= 0 {
							return errDead
						}
						return nil
					}})) == nil
					for _, mem := range []*vfs.Mem{d.mem, d.mem.CrashClone(vfs.CrashOptions{})} {
						got := (&directory{T: t, mem: mem, tp: d.tp}).recover()
						if !errors.Is(got.refused, log.ErrCorrupt) && (name != "repair" || got.end != r.end) {
							t.Fatalf("after %d changes of names the next startup finds %+v; the log ended at %d", last, got, r.end)
						}
					}
				}
			})
		}
	}
}

// Each documented way out works after the store has refused the partition and has been stopped.
func TestRefused_WaysOut(t *testing.T) {
	ways := map[string]func(d *directory, r *refusal){
		"repair": func(d *directory, r *refusal) {
			if report, _ := d.repair(d.mem, true); !report.Sound {
				d.Errorf("not repaired: %+v", report)
			}
			d.continuesAt(d.open(oncelog.Options{}), r.end)
		},
		"a good copy": func(d *directory, r *refusal) {
			d.putBack(r.files)
			d.ok(d.image().Sound())
			d.continuesAt(d.open(oncelog.Options{}), r.end)
		},
		"delete the topic": func(d *directory, _ *refusal) {
			s := d.open(oncelog.Options{})
			d.ok(s.DeleteTopic(d.Context(), d.tp.Topic))
			d.ok(s.CreateTopic(d.Context(), d.tp.Topic, oncelog.TopicConfig{}))
			_, err := d.appendOne(s)
			d.ok(errors.Join(err, s.Close(d.Context())))
			d.continuesAt(d.open(oncelog.Options{}), 1)
		},
	}
	for name, o := range map[string]oncelog.Options{"fsync": {}, "os": {Durability: oncelog.DurabilityOS}, "direct": {Direct: true}} {
		ways["a good copy and Reopen, "+name] = func(d *directory, r *refusal) {
			s := d.open(o)
			d.putBack(r.files)
			d.ok(s.Reopen(d.Context(), d.tp))
			d.continuesAt(s, r.end)
		}
	}
	for _, r := range refusals(t) {
		for name, way := range ways {
			t.Run(r.name+"/"+name, func(t *testing.T) {
				d := r.directory(t)
				d.restart()
				way(d, &r)
			})
		}
	}
}

// A partition that was away while the store ran with other options keeps what it had above its recovery point.
func TestRefused_KeepsRecordsUnderOtherOptions(t *testing.T) {
	o := ours(t, "direct", oncelog.CleanupDelete, oncelog.Options{Direct: true})[0]
	d := &directory{T: t, mem: o.mem, tp: o.tp}
	end := d.recover().end
	d.ok(d.mem.Rename(d.path(""), dir+"/away"))
	s := d.open(oncelog.Options{})
	other := &directory{T: t, tp: oncelog.TopicPartition{Topic: "other"}}
	d.ok(s.CreateTopic(t.Context(), other.tp.Topic, oncelog.TopicConfig{}))
	_, err := other.appendOne(s) // from here on the journal is in use, and has nothing of the partition
	d.ok(err)
	d.mem = d.mem.KillClone()
	d.ok(s.Close(t.Context()))
	d.ok(d.mem.Rename(dir+"/away", d.path("")))
	d.continuesAt(d.open(oncelog.Options{}), end)
}

// A backup of a crashed directory has the records of a refused partition that are only in the journal.
func TestRefused_ReadOnlyBackupCanBeRepaired(t *testing.T) {
	for _, r := range refusals(t) {
		d := r.directory(t)
		s := d.open(oncelog.Options{ReadOnly: true})
		err := s.Snapshot(t.Context(), "copy")
		d.ok(errors.Join(err, s.Close(t.Context())))
		_, want := d.repair(d.mem, false)
		d.ok(errors.Join(d.mem.Rename(dir, "original"), d.mem.Rename("copy", dir)))
		if _, got := d.repair(d.mem, false); got.LogEnd != r.end || got.Batches != want.Batches {
			t.Errorf("%s: a repair keeps %d batches up to offset %d of the copy, and %d up to %d of the original", r.name, got.Batches, got.LogEnd, want.Batches, r.end)
		}
	}
}

// repairUnlisted repairs a partition of which it is no longer known that the journal decides where it ends. The
// repair may keep whole batches after the acknowledged end.
func (d *directory) repairUnlisted(end int64) {
	d.repair(d.mem, true)
	end = max(end, d.recover().end)
	d.continuesAt(d.open(oncelog.Options{}), end)
}

// Without a usable list of refused partitions, no offset is used again either.
func TestRefused_ListIsDamaged(t *testing.T) {
	name := path.Join(dir, datadir.RefusedFile)
	for _, r := range refusals(t) {
		t.Run(r.name, func(t *testing.T) {
			d := r.directory(t)
			d.restart()
			content, err := vfs.ReadFile(d.mem, name, 1<<20)
			d.ok(err)
			content[len(content)/2] ^= 1
			d.ok(vfs.Replace(d.mem, name, content))
			if _, err := oncelog.Open(dir, oncelog.Options{FS: d.mem}); !errors.Is(err, log.ErrCorrupt) || !strings.Contains(fmt.Sprint(err), "oncelog repair") {
				t.Fatalf("Open returns %v, want damage and what to do", err)
			}
			if d.verify().Damage == 0 {
				t.Error("verify finds no damage")
			}
			d.repairUnlisted(r.end)
		})
	}
}

// Release 0.4.0 leaves the rescue file without the list of refused partitions.
func TestRefused_RescueFileAlone(t *testing.T) {
	for _, r := range slices.DeleteFunc(refusals(t), func(r refusal) bool { return !strings.Contains(r.name, "large") }) {
		d := r.directory(t)
		d.restart()
		d.ok(d.mem.Remove(path.Join(dir, datadir.RefusedFile)))
		if got := d.recover(); !errors.Is(got.refused, log.ErrCorrupt) {
			t.Errorf("%s: startup finds %+v, want damage", r.name, got)
		}
		d.ok(d.image().Stable(1))
		d.repairUnlisted(r.end)
	}
}

// A stop leaves no clean mark while a partition is refused. An older copy of another partition must be refused
// all the same.
func TestRefused_OlderCopyWithoutCleanMark(t *testing.T) {
	o := ours(t, "fsync", oncelog.CleanupDelete, oncelog.Options{JournalBytes: 256 << 10})[2]
	d := &directory{T: t, mem: o.mem, tp: o.tp}
	d.loseLastSegment()
	d.ok(d.mem.Remove(path.Join(dir, checkpoint.CleanShutdownFile)))
	if got := d.recover(); !errors.Is(got.refused, log.ErrCorrupt) {
		t.Errorf("startup finds %+v, want damage", got)
	}
}

// An empty segment that begins inside the last one must not become the end of the log.
func TestRefused_EmptySegmentHidesTheEnd(t *testing.T) {
	o := ours(t, "raised start direct", oncelog.CleanupDelete, oncelog.Options{Direct: true})[0]
	d := &directory{T: t, mem: o.mem, tp: o.tp}
	d.ok(vfs.Replace(d.mem, d.path(segment.FileName(51, segment.KindLog)), nil))
	if got := d.recover(); !errors.Is(got.refused, log.ErrCorrupt) {
		t.Errorf("startup finds %+v, want damage", got)
	}
	d.ok(d.image().StableAfter(1, verdict.PowerLoss))
}
