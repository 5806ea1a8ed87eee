package journal

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// beginErasure begins an erasure, and returns a function that fails the test if a block of the file
// still has what it has now.
func beginErasure(t *testing.T, mem *vfs.Mem, j *Journal) (checkErased func()) {
	j.BeginErasure()
	before, err := vfs.ReadFile(mem, Name, bytesMax)
	must(t, err)
	return func() {
		t.Helper()
		after, err := vfs.ReadFile(mem, Name, bytesMax)
		must(t, err)
		for pos := halvesPos; pos < len(before); pos += blockBytes {
			if old := before[pos : pos+blockBytes]; !bytes.Equal(old, zeroBlock[:]) && bytes.Equal(old, after[pos:pos+blockBytes]) {
				t.Fatalf("the block at byte %d is not erased", pos)
			}
		}
	}
}

// finishErasure erases until nothing is left, and calls between after each piece.
func finishErasure(w *world, between func()) {
	for {
		done, err := w.journal.EraseSome()
		if errors.Is(err, ErrNotFreed) {
			w.free()
			w.closeHalf()
			w.free()
			continue
		}
		if must(w.t, err); done {
			return
		}
		between()
	}
}

// TestErase_RandomHistories erases between other operations, over several sessions. No old block may
// be left, and a crash before any operation on the file must keep what was acknowledged.
func TestErase_RandomHistories(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r, checks, mem := seeded(seed), rand.New(rand.NewPCG(seed, 9)), vfs.NewMem()
			fsys := faultfs.New(mem, faultfs.Plan{})
			o := Options{FS: fsys, Dir: ".", Bytes: BytesMin + r.Int64N(3)*64<<10, Manual: true}
			for range 2 {
				w := newWorld(t, r, o)
				w.o.Full = func() {
					if w.frees {
						w.free()
					}
				}
				steps := func(most int) {
					for range r.IntN(most) {
						step(t, w)
					}
				}
				w.start(2)
				for range 4 {
					steps(40)
					check := beginErasure(t, mem, w.journal)
					if steps(40); r.IntN(4) == 0 {
						continue // the next erasure takes this one over
					}
					fsys.SetPlan(faultfs.Plan{Hook: func(faultfs.Op) error {
						crash(t, mem, checks, w, nil)
						return nil
					}})
					finishErasure(w, func() { steps(8) })
					fsys.SetPlan(faultfs.Plan{})
					check()
					must(t, w.verify(read(t, mem)))
				}
				steps(40)
				must(t, w.journal.Close())
			}
		})
	}
}

// TestErase_WritesOnlyWhatIsLeft counts the writes of zeros in an idle journal and in a busy one.
func TestErase_WritesOnlyWhatIsLeft(t *testing.T) {
	mem := vfs.NewMem()
	fsys := faultfs.New(mem, faultfs.Plan{})
	w := newWorld(t, seeded(1), Options{FS: fsys, Dir: ".", Bytes: 4 << 20, Manual: true})
	w.start(1)
	runs := func(n int) {
		for range n {
			w.logs[0].publish(20<<10, 1)
			w.journal.Run()
			w.free()
		}
	}
	erase := func(what string, later, piecesMax int) {
		check, pieces := beginErasure(t, mem, w.journal), 0
		runs(later)
		finishErasure(w, func() { pieces++ })
		if check(); pieces > piecesMax {
			t.Errorf("%s: %d pieces were erased, want at most %d", what, pieces, piecesMax)
		}
	}
	runs(1)
	erase("one run", 0, 1)
	erase("nothing new", 0, 0)
	runs(200)
	erase("everything was overwritten but the ends of the halves", 260, 2)
}

// TestErase_Errors checks that a full disk only delays an erasure, and that an I/O error ends the journal.
func TestErase_Errors(t *testing.T) {
	for _, c := range []struct {
		kind  faultfs.Kind
		cause error
		final bool
	}{{faultfs.Write, syscall.ENOSPC, false}, {faultfs.Write, syscall.EIO, true}, {faultfs.Sync, syscall.EIO, true}} {
		mem := vfs.NewMem()
		fsys := faultfs.New(mem, faultfs.Plan{})
		w := newWorld(t, seeded(1), Options{FS: fsys, Dir: ".", Bytes: BytesMin, Manual: true})
		w.start(1)
		w.logs[0].publish(100, 1)
		w.journal.Run()
		check := beginErasure(t, mem, w.journal)
		w.closeHalf()
		w.free()
		fsys.SetPlan(faultfs.FailFrom(0, c.cause, c.kind))
		if _, err := w.journal.EraseSome(); !errors.Is(err, c.cause) || errors.Is(w.journal.Err(), ErrFailed) != c.final {
			t.Fatalf("%v of a %v: EraseSome returned %v, and the journal has the error %v", c.cause, c.kind, err, w.journal.Err())
		}
		if fsys.SetPlan(faultfs.Plan{}); !c.final {
			finishErasure(w, func() {})
			check()
		}
	}
}
