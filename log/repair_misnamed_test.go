package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// exchange gives two segments each other's names.
func (d *damagedLog) exchange(i, j int) {
	d.t.Helper()
	a, b := d.read(d.logs[i]), d.read(d.logs[j])
	d.write(d.logs[i], b)
	d.write(d.logs[j], a)
}

// TestRepair_Exchanged renames two segments that have each other's names, wherever the recovery
// point is, and repairs other damage in one of them.
func TestRepair_Exchanged(t *testing.T) {
	for _, point := range []int64{0, 50, 100} {
		for i := range 5 {
			for j := range i {
				for _, damaged := range []int{0, 1} {
					t.Run(fmt.Sprint(point, "/", j, " and ", i, "/", damaged), func(t *testing.T) {
						d := closedLog(t, fiftyBatches) // ten batches with 20 offsets in each segment
						values, batches := d.records()
						if damaged > 0 {
							d.flipBody(int64(20*i + 6))
						}
						d.o.host.Clean, d.o.host.Points.RecoveryPoint = point == 100, point
						d.exchange(i, j)
						p := d.repair()
						if !p.Renames() || len(p.Steps) != 2 || p.Steps[0].File != d.logs[j] || p.Steps[0].First != int64(20*i) || p.LostOffsets() != 0 {
							t.Errorf("steps %+v", p.Steps)
						}
						d.same(values, batches, damaged)
						if d.reopen(); d.o.host.Points.RecoveryPoint != 100 {
							t.Errorf("the log ends at %d", d.o.host.Points.RecoveryPoint)
						}
					})
				}
			}
		}
	}
}

// TestRepair_ExchangedInterrupted ends the repair at each file operation, by the end of the
// process and by power losses, with and without hard links. Another repair must restore all
// records.
func TestRepair_ExchangedInterrupted(t *testing.T) {
	sample.Slow(t)
	origin := closedLog(t, fiftyBatches)
	want, _ := origin.records()
	origin.exchange(1, 3)
	origin.ok(errors.Join(origin.mem.SyncDir(origin.o.Dir), origin.mem.SyncDir(".")))
	origin.mem.WriteBack(vfs.CrashOptions{KeepUnsynced: vfs.KeepAll})
	for n := 0; ; n++ {
		r := rand.New(rand.NewPCG(uint64(n), 9))
		d := *origin
		d.t, d.mem = t, origin.mem.KillClone()
		d.o.FS = d.mem
		p, fsys := d.planFailing(dies(n, r))
		_, err := p.Apply(t.Context())
		if !fsys.Fired() {
			d.ok(err)
			if n < 10 {
				t.Errorf("only %d operations", n)
			}
			return
		}
		for _, l := range leaves(d.mem, r, 4) {
			left := d
			left.mem, left.o.FS = l.mem, l.mem
			left.repair()
			left.compare(want)
		}
		if t.Failed() {
			t.Fatalf("ended at operation %d", n)
		}
	}
}

// TestRepair_MisnamedAndDamaged checks that the reason has the offsets on both sides of a
// damaged batch.
func TestRepair_MisnamedAndDamaged(t *testing.T) {
	d := closedLog(t, fiftyBatches)
	b := d.read(d.logs[3])
	b[starts(b)[4]+batch.HeaderSize+9] ^= 5
	d.write(d.logs[1], b)
	p, err := PlanRepair(t.Context(), d.o, RepairOptions{})
	d.ok(err)
	if len(p.Steps) == 0 || p.Steps[0].Batches != 9 || !strings.Contains(p.Steps[0].Reason, "offsets 60 to 67, 70 to 79:") {
		t.Errorf("steps %+v", p.Steps)
	}
}
