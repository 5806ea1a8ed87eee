package journal

import (
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// survives checks what a crash at this moment would leave.
func (w *world) survives(mem *vfs.Mem, r *rand.Rand) {
	w.t.Helper()
	for _, clone := range []*vfs.Mem{mem.KillClone(), mem.CrashClone(vfs.CrashOptions{Rand: r, KeepUnsynced: 0.5, Tear: true})} {
		must(w.t, w.verify(read(w.t, clone)))
	}
}

// A write that finds no room leaves any part of a run in the file. The next run is written at
// the same place, and has more.
func TestFlush_NoRoom(t *testing.T) {
	for seed := range uint64(60) {
		r := seeded(seed)
		mem := vfs.NewMem()
		fsys := faultfs.New(mem, faultfs.Plan{})
		w := newWorld(t, r, Options{FS: fsys, Dir: ".", Bytes: BytesMin, Manual: true})
		w.start(3)
		publish := func() {
			for range 1 + r.IntN(4) {
				w.logs[r.IntN(3)].publish(1+r.IntN(3000), 1+r.IntN(3))
			}
		}
		publish()
		if !w.journal.TryFlush() {
			t.Fatal("the first flush wrote nothing")
		}
		for range 1 + r.IntN(3) {
			publish()
			effect := []faultfs.Effect{faultfs.Fail, faultfs.Short, faultfs.Torn}[r.IntN(3)]
			fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Effect: effect, Err: syscall.ENOSPC, Rand: r}}})
			if w.journal.TryFlush() || !fsys.Fired() {
				t.Fatal("flushed without room")
			}
			if err := w.journal.Err(); err != nil || !w.journal.IsOutOfSpace() {
				t.Fatalf("after a write without room: error %v, stuck %v", err, w.journal.IsOutOfSpace())
			}
			w.survives(mem, r)
		}
		if r.IntN(3) == 0 {
			must(t, w.logs[0].truncate()) // flushes too
		}
		w.journal.Run()
		if !w.journal.IsFlushed() || w.journal.IsOutOfSpace() {
			t.Errorf("with room: flushed %v, stuck %v", w.journal.IsFlushed(), w.journal.IsOutOfSpace())
		}
		w.survives(mem, r)
		must(t, w.journal.Close())
	}
}

// When the logs that wait for room leave, the journal is no longer stuck.
func TestLeave_NoLongerStuck(t *testing.T) {
	fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{})
	w := newWorld(t, seeded(1), Options{FS: fsys, Dir: ".", Bytes: BytesMin, Manual: true})
	w.start(1)
	w.logs[0].publish(100, 1)
	fsys.SetPlan(faultfs.FailNth(0, syscall.EDQUOT, faultfs.Write))
	if w.journal.TryFlush() || !w.journal.IsOutOfSpace() {
		t.Fatal("flushed without room")
	}
	w.logs[0].handle.Leave()
	if w.journal.TryFlush() || w.journal.IsOutOfSpace() {
		t.Error("stuck with nothing to write")
	}
	must(t, w.journal.Close())
}

// A failed sync may have lost what it covered, even if the reason was a full device.
func TestFlush_FailedSyncIsFinal(t *testing.T) {
	fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{})
	w := newWorld(t, seeded(1), Options{FS: fsys, Dir: ".", Bytes: BytesMin, Manual: true})
	w.start(1)
	w.logs[0].publish(100, 1)
	fsys.SetPlan(faultfs.FailNth(0, syscall.ENOSPC, faultfs.Sync))
	if w.journal.TryFlush() || w.journal.Err() == nil {
		t.Error("the journal goes on after a failed sync")
	}
	must(t, w.journal.Close())
}

// Free overwrites the header, which may find no room either.
func TestFree_NoRoom(t *testing.T) {
	for n := range 2 {
		mem := vfs.NewMem()
		fsys := faultfs.New(mem, faultfs.Plan{})
		r := seeded(uint64(n))
		w := newWorld(t, r, Options{FS: fsys, Dir: ".", Bytes: BytesMin, Manual: true})
		w.start(2)
		w.logs[0].publish(3000, 2)
		w.journal.Run()
		w.closeHalf()
		w.logs[1].publish(3000, 2)
		w.journal.Run()
		_, mark, due := w.journal.Due()
		if !due {
			t.Fatal("no half is closed")
		}
		fsys.SetPlan(faultfs.FailNth(n, syscall.ENOSPC, faultfs.Write))
		if err := w.journal.Free(mark); err == nil || w.journal.Err() != nil {
			t.Errorf("write %d of the header: %v, the journal has failed with %v", n, err, w.journal.Err())
		}
		w.freed = w.half // the new header may be on the device already
		w.survives(mem, r)
		must(t, w.journal.Free(mark))
		w.logs[0].publish(3000, 2)
		w.journal.Run()
		w.survives(mem, r)
		must(t, w.journal.Close())
	}
}
