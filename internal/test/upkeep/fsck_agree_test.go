package upkeep

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/log"
)

var seeds = flag.Int("seeds", 30, "damaged copies of each directory")

// TestTools_PredictRecovery crashes and damages directories at random. What verify and repair say
// before a recovery must be what that recovery does.
func TestTools_PredictRecovery(t *testing.T) {
	sample.Slow(t)
	all, seen, runs := origins(t), map[string]int{}, 0
	for _, o := range all {
		written := (&directory{T: t, mem: o.mem, tp: o.tp}).unacknowledgedEnd()
		for seed := range *seeds {
			if sample.Skips(seed, 7) {
				continue
			}
			t.Run(fmt.Sprint(o.name, "/", seed), func(t *testing.T) {
				d := &directory{T: t, mem: o.mem.KillClone(), tp: o.tp, rand: rand.New(rand.NewPCG(uint64(seed), uint64(len(o.name))))}
				d.damage(seed)
				d.ok(d.image().Stable(d.rand.Uint64()))
				verified, recovered := d.verify(), d.recover()
				d.compareVerify(&verified, recovered)
				seen[d.compareRepair(&verified, recovered, written)]++
				seen[recovered.kind()]++
				runs++
			})
		}
	}
	t.Log(seen)
	for _, kind := range []string{"whole", "cut", "batches cut", "refused", "sound", "repaired"} {
		if seen[kind] == 0 && runs == len(all)**seeds { // otherwise some cases were chosen
			t.Errorf("no directory was %s", kind)
		}
	}
}

// A wrong base offset just below the recovery point looks as if another program had continued the
// segment. It is damage of one partition, and its repair keeps what the journal has.
func TestRepair_BaseOffsetBelowJournal(t *testing.T) {
	origins := ours(t, "fsync", oncelog.CleanupDelete, oncelog.Options{JournalBytes: 256 << 10})
	d := &directory{T: t, mem: origins[0].mem, tp: origins[0].tp}
	want := d.recover()
	point := datadir.Read(d.mem, dir, "").Checkpoints.Get(d.tp).RecoveryPoint
	segments := d.listing().Segments
	f := segments[slices.IndexFunc(segments, func(f segment.SegmentFiles) bool { return f.Base == point })-1]
	b, err := vfs.ReadFile(d.mem, f.Paths[segment.KindLog], f.Size)
	d.ok(err)
	places := d.batches(f)
	b[places[len(places)-1].Pos+7] ^= 0x80
	d.ok(vfs.Replace(d.mem, f.Paths[segment.KindLog], b))
	if r := d.recover(); !errors.Is(r.refused, log.ErrCorrupt) {
		t.Errorf("opened with %v, want damage", r.refused)
	}
	d.repair(d.mem, true)
	if r := d.recover(); r.refused != nil || r.end != want.end {
		t.Errorf("after the repair: %+v, want the end %d", r, want.end)
	}
}

// Zeros after the batches of a sealed segment are damage also while the journal has later batches.
// Without snapshots recovery reads that segment, and refuses the partition.
func TestRepair_ZerosBelowJournal(t *testing.T) {
	o := ours(t, "fsync", oncelog.CleanupDelete, oncelog.Options{JournalBytes: 256 << 10})[0]
	d := &directory{T: t, mem: o.mem, tp: o.tp}
	listing := d.listing()
	for _, at := range listing.Snapshots {
		d.ok(d.mem.Remove(listing.SnapshotPath(at)))
	}
	f := listing.Segments[0]
	b, err := vfs.ReadFile(d.mem, f.Paths[segment.KindLog], f.Size)
	d.ok(err)
	d.ok(vfs.Replace(d.mem, f.Paths[segment.KindLog], append(b, make([]byte, 100)...)))
	verified := d.verify()
	if kind := d.compareRepair(&verified, d.recover(), d.unacknowledgedEnd()); kind != "repaired" {
		t.Errorf("the directory is %s, want repaired", kind)
	}
}

// recovery is what opening a directory did to a partition.
type recovery struct {
	refused    error
	start, end int64
	cuts       []oncelog.Event
}

func (r recovery) kind() string {
	switch {
	case r.refused != nil:
		return "refused"
	case slices.ContainsFunc(r.cuts, func(e oncelog.Event) bool { return e.ValidAfter }):
		return "batches cut"
	case len(r.cuts) > 0:
		return "cut"
	}
	return "whole"
}

// recover opens a copy of the directory.
func (d *directory) recover() (r recovery) {
	events := make(chan oncelog.Event, 1000)
	s, err := oncelog.Open(dir, oncelog.Options{FS: d.mem.KillClone(), Direct: true, Events: func(e oncelog.Event) {
		if e.Kind == oncelog.EventTailCut && e.Partition == d.tp {
			events <- e
		}
	}})
	if _, foreign := errors.AsType[*oncelog.ForeignWriterError](err); foreign {
		return recovery{refused: err}
	}
	d.ok(err)
	l, err := owner.Inside(s).Log(d.tp)
	if r.refused = err; err == nil {
		r.start, r.end = owner.Inside(l).LocalStart(), l.Frontiers().LogEnd
	}
	d.ok(s.Close(d.Context()))
	for len(events) > 0 {
		r.cuts = append(r.cuts, <-events)
	}
	return r
}

// verify returns the report on the partition, with the damage at the root.
func (d *directory) verify() log.VerifyReport {
	damage := 0
	v := fsck.Verifier{FS: d.mem, Dir: dir, Unreadable: func(_ string, err error) { d.ok(err) }, Found: func(_ string, f log.Finding) {
		if f.Severity == log.SeverityDamage {
			damage++
		}
	}}
	v.ReadRoot()
	r, err := v.Partition(d.Context(), d.path(""), d.tp, nil)
	d.ok(err)
	r.Damage += damage
	return r
}

// repair returns the plan for the partition.
func (d *directory) repair(mem *vfs.Mem, apply bool) (*oncelog.RepairReport, *oncelog.PartitionRepair) {
	r, err := oncelog.Repair(d.Context(), dir, oncelog.RepairOptions{FS: mem, Apply: apply})
	d.ok(err)
	return r, &r.Partitions[slices.IndexFunc(r.Partitions, func(p oncelog.PartitionRepair) bool { return p.Partition == d.tp })]
}

func (d *directory) compareVerify(v *log.VerifyReport, r recovery) {
	announced := func(least log.Severity, kinds ...string) bool {
		return slices.ContainsFunc(v.Findings, func(f log.Finding) bool { return f.Severity >= least && slices.Contains(kinds, f.Kind) })
	}
	switch {
	case r.refused != nil:
		if v.Damage == 0 {
			d.Errorf("verify finds no damage, and recovery refuses: %v\n%+v", r.refused, v)
		}
		short := slices.ContainsFunc(v.Findings, func(f log.Finding) bool { return strings.Contains(f.Text, "the journal has offsets up to") })
		if short && announced(log.SeverityWarning, log.FindingTail) {
			d.Errorf("verify announces a cut, and recovery refuses: %v\n%+v", r.refused, v)
		}
	case v.LogStart != r.start || v.LogEnd != r.end:
		d.Errorf("verify shows the offsets %d to %d, recovery leaves %d to %d\n%+v", v.LogStart, v.LogEnd, r.start, r.end, v)
	case r.kind() == "batches cut" && !announced(log.SeverityWarning, log.FindingTail, log.FindingOffsets) && !announced(log.SeverityNote, log.FindingMemory),
		r.kind() == "cut" && !announced(log.SeverityNote, log.FindingTail, log.FindingOffsets, log.FindingMemory):
		d.Errorf("verify does not announce the cuts %+v\n%+v", r.cuts, v)
	}
}

// unacknowledgedEnd returns the end of the whole batches that recovery cuts because the journal
// does not have them, or -1 if there are none.
func (d *directory) unacknowledgedEnd() (end int64) {
	root := datadir.Read(d.mem, dir, "")
	d.ok(root.ReadRecovery(true))
	defer root.Recovery.Close()
	s := root.Source(root.Manifest.StoredPartition(d.tp))
	for _, f := range d.listing().Segments {
		d.eachBatch(s.View(s.Pieces), f, func(b batch.Batch, _ int64) { end = b.NextOffset() })
	}
	if !d.journaled() || end <= d.recover().end {
		return -1
	}
	return end
}

// compareRepair compares the plan with the recovery without it, or with one after it. A repair
// keeps whole batches that were never acknowledged: they end at written.
func (d *directory) compareRepair(v *log.VerifyReport, r recovery, written int64) (kind string) {
	shown, plan := d.repair(d.mem, false)
	switch {
	case plan.Err != nil: // it cannot decide between two leader epochs, or bring producers back
		text := plan.Err.Error()
		beyond := strings.Contains(text, "nothing shows which is wrong") || r.refused == nil && strings.Contains(text, "no usable snapshot")
		if v.Damage == 0 || shown.Sound || !beyond {
			d.Errorf("repair gives up: %v\n%+v", plan.Err, v)
		}
		return "given up"
	case !shown.Needed():
		if r.refused != nil || v.Damage > 0 || plan.LogEnd != r.end {
			d.Errorf("repair calls the log sound up to %d; recovery: %+v\n%+v", plan.LogEnd, r, v)
		}
		if r.kind() == "batches cut" && d.wholeBatchesAfter(r.end) && !d.journaled() {
			d.Errorf("repair calls the log sound, and recovery cuts %+v", r.cuts)
		}
		return "sound"
	}
	done, _ := d.repair(d.mem, true)
	after, verified := d.recover(), d.verify()
	if !done.Sound || after.kind() != "whole" || verified.Damage > 0 || after.end != plan.LogEnd && after.end != written {
		d.Errorf("planned %+v\nsound afterwards: %v; recovery: %+v\n%+v", plan.RepairPlan, done.Sound, after, verified)
	}
	return "repaired"
}
