package journal

import (
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestFree_BothHalvesFull: with both halves full, flushes stop and no goroutine spins. Free
// alone, without a waiter, starts them again.
func TestFree_BothHalvesFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Int64
		j := started(t, Options{Bytes: BytesMin, Delay: time.Millisecond, Full: func() { full.Add(1) }})
		l, other := join(t, j, 1, 1000), join(t, j, 2, 1000)
		other.publish(0, nil)
		for j.TryFlush() {
			l.publish(0, nil)
		}
		end := l.publish(0, nil)
		synctest.Sleep(time.Second)
		if s := j.Stats(); s.Stalls != 1 || full.Load() != 2 || s.Runs != 14 {
			t.Errorf("%+v, reported %d times", s, full.Load())
		}
		for i, want := range [][]Key{{other.handle.key, l.handle.key}, {l.handle.key}} {
			keys, mark, ok := j.Due()
			if !ok || !slices.Equal(keys, want) {
				t.Fatalf("half %d holds %d logs, want %d", i, len(keys), len(want))
			}
			must(t, j.Free(mark))
			must(t, j.Free(mark)) // a second time, as for an older checkpoint
			if synctest.Wait(); l.isDurable() != end {
				t.Errorf("durable to %d of %d after Free", l.isDurable(), end)
			}
			if i == 0 {
				for range 7 { // fills the half that was freed
					end = l.publish(0, nil)
					j.TryFlush()
				}
			}
		}
		if s := j.Stats(); s.Freed != 2 {
			t.Errorf("%+v", s)
		}
	})
}

// TestStuck checks that waiters of a full journal are woken when it cannot be emptied, and
// that the state ends when it is.
func TestStuck(t *testing.T) {
	j := started(t, Options{Bytes: BytesMin, Manual: true})
	l := join(t, j, 1, 1000)
	l.publish(0, nil)
	j.Block() // there is room: waiters are not woken
	if j.IsOutOfSpace() {
		t.Error("stuck with room left")
	}
	for j.TryFlush() {
		l.publish(0, nil)
	}
	if j.IsOutOfSpace() {
		t.Error("stuck before Block was called")
	}
	changed := j.Changed().Next()
	j.Block()
	j.Block()
	select {
	case <-changed:
	default:
		t.Error("the waiters were not woken")
	}
	if !j.IsOutOfSpace() {
		t.Error("full, cannot be emptied, and not stuck")
	}
	_, mark, _ := j.Due()
	must(t, j.Free(mark))
	if j.IsOutOfSpace() || !j.TryFlush() {
		t.Error("stuck, or no flush, with a half that is free")
	}
}

// TestTruncate_SmallerRunFits: a truncation makes no room, but the run smaller, so that it
// fits.
func TestTruncate_SmallerRunFits(t *testing.T) {
	mem := vfs.NewMem()
	w := newWorld(t, seeded(1), Options{FS: mem, Dir: ".", Bytes: 2 * BytesMin, Manual: true})
	w.start(2)
	runs, big, small := w.journal.runMax/blockBytes, w.logs[0], w.logs[1]
	for range 2 { // fills each half up to its last block
		for end := int64(0); w.journal.pos+2*blockBytes <= end || end == 0; {
			_, end = w.journal.header.half(w.journal.current)
			small.publish(1, 1)
			w.journal.Run()
		}
		if w.journal.current == 0 {
			w.closeHalf()
		}
	}
	if runs < 2 {
		t.Fatal("runs are too short for this test")
	}
	big.publish(int(w.journal.BatchMax()), 1)
	small.publish(1, 1)
	if w.journal.TryFlush() || w.journal.Stats().Stalls != 1 {
		t.Fatalf("%+v", w.journal.Stats())
	}
	big.forget(func(*Frame) bool { return true })
	w.journal.Waiting(1)
	big.handle.Leave()
	select {
	case <-w.journal.kicked:
	default:
		t.Error("the wait for room does not end")
	}
	if !w.journal.TryFlush() || small.durable != small.next {
		t.Errorf("durable to %d of %d", small.durable, small.next)
	}
	must(t, w.verify(read(t, mem)))
}

// TestCloseHalf_IdleStore checks that everything can be freed in an idle store.
func TestCloseHalf_IdleStore(t *testing.T) {
	w, mem := written(t, 3)
	for range 3 {
		w.closeHalf()
		if w.journal.CloseHalf() {
			t.Error("an empty half is closed")
		}
		w.free()
		if c := read(t, mem); len(c.Frames) != 0 {
			t.Errorf("%d frames are left", len(c.Frames))
		}
		w.closeHalf()
		if _, _, ok := w.journal.Due(); ok {
			t.Error("due without a run")
		}
		w.logs[0].publish(100, 1)
		w.journal.Run()
		must(t, w.verify(read(t, mem)))
	}
}

// TestLeave_DuringFlush: Leave returns when the journal no longer uses the log's memory, and
// what the flush under way wrote from it is whole.
func TestLeave_DuringFlush(t *testing.T) {
	mem := vfs.NewMem()
	fsys := faultfs.New(mem, faultfs.Plan{})
	j := started(t, Options{FS: fsys, Delay: never})
	l, stays := join(t, j, 1, 10), join(t, j, 2, 10)
	var wg sync.WaitGroup
	var synced, leaving atomic.Bool
	begin := make(chan struct{})
	wg.Go(func() {
		<-begin
		leaving.Store(true)
		l.handle.Leave()
		if !synced.Load() || l.isDurable() != 1 {
			t.Error("Leave does not wait for the flush")
		}
		clear(l.memory)
		l.publish(0, nil) // is never flushed
	})
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		switch {
		case op.Kind == faultfs.Write && !synced.Load():
			stays.publish(0, nil)
			close(begin)
		case op.Kind == faultfs.Sync:
			for i := 0; i < 100 || !leaving.Load(); i++ {
				runtime.Gosched() // without a wait, Leave would return now
			}
			synced.Store(true)
		}
		return nil
	}})
	end := l.publish(0, nil)
	must(t, l.wait(end))
	wg.Wait()
	must(t, j.Flush(t.Context()))
	_, ok := j.members[l.handle]
	if handles, _, _ := j.Due(); ok || len(handles) != 0 {
		t.Error("still a member")
	}
	j.CloseHalf()
	if handles, _, _ := j.Due(); !slices.Equal(handles, []Key{l.handle.key, stays.handle.key}) {
		t.Errorf("%d logs in the half, want the one that left too", len(handles))
	}
	found := map[int32]int{}
	batches(t, read(t, mem), func(id int32, _ int64, _ uint64) { found[id]++ })
	if found[1] != 1 || found[2] != 1 {
		t.Errorf("batches found: %v", found)
	}
}

// TestTruncate_WaitsForRoom checks also that the frame of the truncation is written first.
func TestTruncate_WaitsForRoom(t *testing.T) {
	mem := vfs.NewMem()
	j := started(t, Options{FS: mem, Bytes: BytesMin, Delay: never})
	l := join(t, j, 1, 1000)
	for j.TryFlush() || l.next == 0 {
		l.publish(0, nil)
	}
	cut := l.isDurable() - 1
	done := make(chan error)
	go func() { done <- l.handle.Truncate(cut, 0, cut*waitingBatch) }()
	_, mark, _ := j.Due()
	must(t, j.Free(mark))
	must(t, <-done)
	folded, err := read(t, mem).Fold()
	must(t, err)
	if p := folded[l.handle.key]; p.TruncatedTo != cut || p.Next != cut || p.Frames[len(p.Frames)-1].Next != cut {
		t.Errorf("truncated at %d: %+v", cut, p)
	}
}

// TestRead_RunningStore reads the journal while its halves are overwritten, and sees
// consistent states only.
func TestRead_RunningStore(t *testing.T) {
	const appends = 3000
	mem := vfs.NewMem()
	j := started(t, Options{FS: mem, Bytes: BytesMin, Manual: true})
	l := join(t, j, 1, appends)
	var stop atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		defer stop.Store(true)
		for range appends {
			l.publish(0, nil)
			j.Run()
			if _, mark, ok := j.Due(); ok {
				must(t, j.Free(mark))
			}
		}
	})
	reads, current := 0, 0
	for ; !stop.Load(); reads++ {
		before := l.isDurable()
		c, err := Read(mem, ".")
		if errors.Is(err, ErrBusy) {
			continue
		}
		must(t, err)
		next := int64(-1)
		for _, f := range c.Frames {
			if next >= 0 && f.First != next {
				t.Fatalf("frame at %d behind one that ends at %d", f.First, next)
			}
			next = f.Next
		}
		if len(c.Frames) == 0 || next < before {
			if len(c.Frames) > 0 || before > 0 && c.Runs > 0 {
				t.Fatalf("ends at %d, %d was durable before", next, before)
			}
		}
		bytes := make([]byte, waitingBatch)
		var wrong bool
		for _, f := range c.Frames {
			n, _ := c.ReadFrame(f, bytes, 0)
			wrong = wrong || n != waitingBatch || int64(bytes[8])|int64(bytes[9])<<8 != f.First
		}
		ok, err := c.Current()
		must(t, err)
		if ok {
			if current++; wrong {
				t.Fatal("other bytes, although nothing was overwritten")
			}
		}
		must(t, c.Close())
	}
	wg.Wait()
	if current == 0 {
		t.Logf("none of %d reads was undisturbed", reads)
	}
}
