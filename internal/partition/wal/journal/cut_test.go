package journal

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/overlap"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// A run of testCut bytes is full with its second batch, and no batches are merged.
const (
	testCut       = runFixedBytes + frameHeaderBytes + waitingBatch + 1
	batchesPerCut = 2
)

// cutting runs a test on a journal of a server with many cores and a fast disk.
func cutting(t *testing.T, test func(*testing.T, *airfield)) {
	if !vfs.SyncErrorsReachAll {
		t.Skip("runs overlap only on Linux")
	}
	synctest.Test(t, func(t *testing.T) {
		a := &airfield{t: t, mem: vfs.NewMem()}
		a.mem.SetTuning(vfs.Tuning{CutBytes: testCut, PortionBytes: 1 << 30})
		a.j = started(t, Options{FS: faultfs.New(a.mem, faultfs.Plan{Hook: a.hook}), Delay: never})
		a.log, a.holding = join(t, a.j, 1, 100), true
		t.Cleanup(a.letGo)
		test(t, a)
	})
}

// queue publishes n batches, and then lets a waiter ask for their flush.
func (a *airfield) queue(n int) {
	for range n {
		a.log.publish(0, nil)
	}
	go func() {
		a.j.Waiting(1)
		defer a.j.Waiting(-1)
		a.j.StartFlush(a.t.Context())
	}()
	synctest.Wait()
}

func (a *airfield) wantSyncs(when string, want int) {
	a.t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.held) != want {
		a.t.Fatalf("%s, %d syncs have begun, want %d", when, len(a.held), want)
	}
}

// wantPrefix checks that the journal has the first batches in order after power losses, and at least so many.
func (a *airfield) wantPrefix(least int64) {
	a.t.Helper()
	for seed := range uint64(10) {
		got := offsets(a.t, read(a.t, a.mem.CrashClone(vfs.CrashOptions{Rand: seeded(seed), KeepUnsynced: 0.9})))
		for i, offset := range got {
			if offset != int64(i) {
				a.t.Fatalf("the journal has the offsets %v", got)
			}
		}
		if int64(len(got)) < least {
			a.t.Fatalf("the journal has %d batches, and %d were acknowledged", len(got), least)
		}
	}
}

func TestCut_FollowsCores(t *testing.T) {
	for _, c := range []struct {
		many, direct, manual bool
		cuts                 bool
	}{
		{direct: true},
		{many: true},
		{many: true, direct: true, manual: true},
		{many: true, direct: true, cuts: vfs.SyncErrorsReachAll},
	} {
		mem := vfs.NewMem()
		if c.direct {
			mem.SetTuning(vfs.Tuning{PortionBytes: 1 << 30}) // for direct writes
		}
		j := started(t, Options{FS: mem, ManyCores: c.many, Manual: c.manual, Bytes: 8 << 20, Delay: never})
		l := join(t, j, 1, 1+(512<<10)/waitingBatch)
		if j.filler != nil {
			j.filler.wait(1 << 40)
		}
		must(t, l.wait(l.publish(0, nil)))
		for range (512 << 10) / waitingBatch {
			l.publish(0, nil)
		}
		must(t, j.Flush(t.Context()))
		if runs := j.Stats().Runs - 1; (runs > 1) != c.cuts {
			t.Errorf("%+v: a backlog of 512 KiB has %d runs", c, runs)
		}
	}
}

// TestCut_EndsWithDirectWrites: once the device has refused a direct write, a backlog is one run again.
func TestCut_EndsWithDirectWrites(t *testing.T) {
	if !vfs.SyncErrorsReachAll {
		t.Skip("runs overlap only on Linux")
	}
	synctest.Test(t, func(t *testing.T) {
		const backlog = (512 << 10) / waitingBatch
		a := &airfield{t: t, mem: vfs.NewMem()}
		a.mem.SetTuning(vfs.Tuning{PortionBytes: 1 << 30}) // for direct writes
		j := started(t, Options{FS: faultfs.New(a.mem, faultfs.Plan{Hook: a.hook}), ManyCores: true, Bytes: 8 << 20, Delay: never})
		l := join(t, j, 1, 1+2*backlog)
		synctest.Wait() // the filler ends
		must(t, l.wait(l.publish(0, nil)))
		a.nextWrite = syscall.EINVAL
		var runs int64
		for range 2 {
			before := j.Stats().Runs
			for range backlog {
				l.publish(0, nil)
			}
			must(t, j.Flush(t.Context()))
			runs = j.Stats().Runs - before
		}
		if runs != 1 {
			t.Errorf("the second backlog has %d runs", runs)
		}
	})
}

func TestCut_Backlog(t *testing.T) {
	cutting(t, func(t *testing.T, a *airfield) {
		const batches = (overlap.DepthMax + 2) * batchesPerCut
		a.queue(batches)
		a.wantSyncs("at first", overlap.DepthMax)
		a.wantPrefix(0)
		a.letGo() // The rest starts without another request.
		a.wantDurable("at the end", batches)
		a.wantPrefix(batches)
		if runs := a.j.Stats().Runs; runs != overlap.DepthMax+2 {
			t.Errorf("%d runs", runs)
		}
	})
}

// TestCut_SmallRuns: a small run needs no flight, and does not start beside others.
func TestCut_SmallRuns(t *testing.T) {
	cutting(t, func(t *testing.T, a *airfield) {
		a.queue(1)
		if a.j.flushMu.TryLock() {
			a.j.release()
			t.Error("a single small run is not written by the flusher itself")
		}
		a.end(0, nil)
		a.queue(2 * batchesPerCut)
		a.queue(1)
		a.wantSyncs("with less than a full run queued", 3)
		a.queue(1)
		a.wantSyncs("with a full run queued", 4)
		a.queue(1)
		a.letGo()
		a.wantDurable("at the end", 8)
	})
}

// TestCut_FailureInAnyFlight lets the write or the sync of each flight fail. A write that lacks space or is refused
// is repeated. After any other failure, no batch from that run on is acknowledged.
func TestCut_FailureInAnyFlight(t *testing.T) {
	const batches = (overlap.DepthMax + 2) * batchesPerCut
	for _, c := range []struct {
		kind     faultfs.Kind
		err      error
		repeated bool
	}{
		{faultfs.Write, syscall.ENOSPC, true},
		{faultfs.Write, syscall.EINVAL, true},
		{faultfs.Write, syscall.EIO, false},
		{faultfs.Sync, syscall.EIO, false},
	} {
		for failing := range overlap.DepthMax {
			t.Run(fmt.Sprint(c.kind, " ", c.err, " ", failing), func(t *testing.T) {
				cutting(t, func(t *testing.T, a *airfield) {
					for run := range overlap.DepthMax { // one at a time, so that their order is known
						if run == failing && c.kind == faultfs.Write {
							a.nextWrite = c.err
						}
						if run == 0 { // A single run would not become a flight.
							a.j.flights.gate.Always = true
						}
						a.queue(batchesPerCut)
						a.j.flights.gate.Always = false
					}
					a.queue(2 * batchesPerCut)
					if c.kind == faultfs.Sync {
						a.end(failing, c.err)
					}
					a.letGo()
					err, durable := a.log.wait(batches), a.log.isDurable()
					if c.repeated && err != nil || !c.repeated && (!errors.Is(err, c.err) || durable > int64(failing)*batchesPerCut) {
						t.Errorf("%d batches are durable, and the waiter gets %v", durable, err)
					}
					a.wantPrefix(durable)
				})
			})
		}
	}
}

// TestCut_FailureAwaitsCopies: a member may reuse its memory after Fail. A flight that copied it then would write
// wrong bytes with a right checksum.
func TestCut_FailureAwaitsCopies(t *testing.T) {
	cutting(t, func(t *testing.T, a *airfield) {
		a.queue(2 * batchesPerCut)
		sequence, sum := a.j.chain.sequence, a.j.chain.sum
		a.j.chain.pass(0, 0) // The next flight cannot finish its encoding.
		a.queue(batchesPerCut)
		a.end(0, syscall.EIO)
		a.end(1, syscall.EIO)
		if err := a.j.Err(); err != nil {
			t.Errorf("the journal has ended while a flight encodes its run: %v", err)
		}
		a.j.chain.pass(sequence, sum)
		if err := a.log.wait(1); !errors.Is(err, syscall.EIO) {
			t.Errorf("the waiter gets %v", err)
		}
	})
}

func TestCut_CloseDuringBacklog(t *testing.T) {
	cutting(t, func(t *testing.T, a *airfield) {
		a.queue(3 * overlap.DepthMax * batchesPerCut)
		closed := make(chan error)
		go func() { closed <- a.j.Close() }()
		synctest.Wait()
		a.letGo()
		must(t, <-closed)
		if a.j.TryFlush() {
			t.Error("the rest of the backlog is flushed after Close")
		}
		a.wantDurable("after Close", overlap.DepthMax*batchesPerCut)
	})
}

// lockWatcher is a member that records whether flushMu was free when it was woken.
type lockWatcher struct {
	waitingLog
	free []bool
}

func (m *lockWatcher) Wake() {
	free := m.j.flushMu.TryLock()
	if free {
		m.j.flushMu.Unlock()
	}
	m.free = append(m.free, free)
}

func TestWake_AfterUnlockOnManyCores(t *testing.T) {
	for cut, want := range map[int64]bool{0: false, testCut: true} {
		mem := vfs.NewMem()
		mem.SetTuning(vfs.Tuning{CutBytes: cut})
		j := started(t, Options{FS: mem, Manual: true})
		m := &lockWatcher{t: t, j: j, memory: make([]byte, waitingBatch)}
		m.handle = j.Join([16]byte{}, 0, m)
		m.publish(0, nil)
		j.Run()
		if !slices.Equal(m.free, []bool{want}) {
			t.Errorf("with runs of %d bytes, the lock was free at the wake-ups: %v", cut, m.free)
		}
	}
}

// TestWake_BeforeWaitingForLaterRun: a caller that waits for all flights holds flushMu meanwhile, and must not keep
// the waiters of the first one from being woken.
func TestWake_BeforeWaitingForLaterRun(t *testing.T) {
	cutting(t, func(t *testing.T, a *airfield) {
		a.queue(2 * batchesPerCut)
		a.queue(batchesPerCut)
		var woken atomic.Bool
		go func() { woken.Store(a.log.wait(1) == nil) }()
		synctest.Wait()
		go a.j.CloseHalf()
		synctest.Wait()
		a.end(0, nil)
		a.end(1, nil)
		if !woken.Load() {
			t.Error("the waiter of the first run waits for the third")
		}
	})
}

// TestCut_ResumesAfterSlowPeriod: under a load that has only large runs, the journal must notice that its disk is
// fast again.
func TestCut_ResumesAfterSlowPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		mem.SetTuning(vfs.Tuning{CutBytes: cutBytesDefault})
		var flush atomic.Int64
		fsys := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Sync {
				time.Sleep(time.Duration(flush.Load()))
			}
			return nil
		}})
		j := started(t, Options{FS: fsys, Bytes: 4 << 20, Delay: never})
		time.Sleep(time.Second) // the filler ends
		m := &plain{memory: make([]byte, 2<<20)}
		m.handle = j.Join([16]byte{}, 0, m)
		write := func(runs int, size int64) (cuts bool) {
			for range runs {
				m.publish(size)
				must(t, j.Flush(t.Context()))
				if _, mark, due := j.Due(); due {
					must(t, j.Free(mark))
				}
			}
			j.lockIdle()
			defer j.release()
			return j.cuts()
		}
		flush.Store(int64(2 * time.Millisecond))
		if write(32, 100) {
			t.Error("a backlog would be cut on a slow disk")
		}
		flush.Store(int64(100 * time.Microsecond))
		if write(100, 400<<10) != vfs.SyncErrorsReachAll {
			t.Error("no backlog is cut although the disk is fast again")
		}
	})
}

func TestCut_NoAllocation(t *testing.T) {
	if sample.IsRace || !vfs.SyncErrorsReachAll {
		t.Skip("the race detector allocates, and runs overlap only on Linux")
	}
	mem := vfs.NewMem()
	mem.SetTuning(vfs.Tuning{CutBytes: testCut})
	j := started(t, Options{FS: mem, Delay: never})
	m := &plain{memory: make([]byte, 2<<20)}
	m.handle = j.Join([16]byte{}, 0, m)
	round := func() {
		for range 4 * batchesPerCut {
			m.publish(waitingBatch)
		}
		j.lockIdle()
		j.pos = halvesPos // The half never fills.
		j.flushOne()
		j.landAll()
		j.release()
	}
	round()
	for _, f := range j.flights.spare {
		f.file = nullFile{f.file}
	}
	if n := testing.AllocsPerRun(100, round); n != 0 || len(j.flights.spare) < 4 {
		t.Errorf("%v allocations for a backlog, with %d flights", n, len(j.flights.spare))
	}
}

func TestCloseHalf_WithoutFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := started(t, Options{Manual: true, Commit: func(Run) func() error { return nil }})
		l := join(t, j, 1, 1)
		must(t, l.wait(l.publish(0, nil)))
		if j.CloseHalf() {
			t.Error("a journal without a file has closed a half")
		}
	})
}
