package journal

import (
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/overlap"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// airfield is a journal whose runs overlap, and whose syncs and commits end when the test says so.
type airfield struct {
	t   *testing.T
	mem *vfs.Mem
	j   *Journal
	log *waitingLog

	mu        sync.Mutex
	holding   bool
	held      []chan error // of the syncs or commits, in the order of their start
	nextWrite error
}

// overlapping runs a test on a journal with a file, and with commits as well if those are set.
func overlapping(t *testing.T, commits bool, test func(*testing.T, *airfield)) {
	for name, commit := range map[string]bool{"file": false, "commits": true} {
		if commit && !commits || !commit && !vfs.SyncErrorsReachAll {
			continue
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := &airfield{t: t, mem: vfs.NewMem()}
				a.mem.SetTuning(vfs.Tuning{Overlap: true})
				o := Options{FS: faultfs.New(a.mem, faultfs.Plan{Hook: a.hook})}
				if commit {
					o.Commit = func(Run) func() error { return a.hold }
				}
				a.j = started(t, o)
				a.log, a.holding = join(t, a.j, 1, 100), true
				t.Cleanup(a.letGo)
				test(t, a)
			})
		})
	}
}

func (a *airfield) hook(op faultfs.Op) (err error) {
	if op.Kind == faultfs.Sync {
		return a.hold()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if op.Kind == faultfs.Write {
		err, a.nextWrite = a.nextWrite, nil
	}
	return err
}

func (a *airfield) hold() error {
	result := make(chan error, 1)
	a.mu.Lock()
	if a.holding {
		a.held = append(a.held, result)
	} else {
		result <- nil
	}
	a.mu.Unlock()
	return <-result
}

// launch publishes n batches, each in a run of its own, and asks for their flush.
func (a *airfield) launch(n int) {
	for range n {
		a.log.publish(0, nil)
		a.j.Waiting(1)
		a.j.TryFlush()
		a.j.Waiting(-1)
		synctest.Wait()
	}
}

// end ends the i-th sync or commit that was held.
func (a *airfield) end(i int, err error) {
	a.mu.Lock()
	result := a.held[i]
	a.mu.Unlock()
	result <- err
	synctest.Wait()
}

func (a *airfield) letGo() {
	a.mu.Lock()
	a.holding = false
	for _, result := range a.held {
		select {
		case result <- nil:
		default:
		}
	}
	a.mu.Unlock()
	synctest.Wait()
}

func (a *airfield) wantDurable(when string, want int64) {
	a.t.Helper()
	if got := a.log.isDurable(); got != want {
		a.t.Errorf("%s, %d batches are durable, want %d", when, got, want)
	}
}

// offsets returns the offsets of the batches in a journal.
func offsets(t *testing.T, c *Contents) (list []int64) {
	batches(t, c, func(_ int32, offset int64, _ uint64) { list = append(list, offset) })
	return list
}

func TestFlights_LandInOrder(t *testing.T) {
	overlapping(t, true, func(t *testing.T, a *airfield) {
		a.launch(3)
		var flushed atomic.Bool
		go func() { flushed.Store(a.j.Flush(t.Context()) == nil) }()
		a.end(2, nil)
		a.wantDurable("after the third run", 0)
		a.end(0, nil)
		a.wantDurable("after the first run", 1)
		if flushed.Load() || a.j.IsFlushed() {
			t.Error("the journal counts as flushed while the second run is in flight")
		}
		a.end(1, nil)
		if a.wantDurable("after all runs", 3); !flushed.Load() {
			t.Error("Flush has not returned")
		}
	})
}

func TestFlights_WaitForTicket(t *testing.T) {
	overlapping(t, true, func(t *testing.T, a *airfield) {
		a.launch(1)
		ticket := a.j.Request()
		a.launch(1)
		var landed atomic.Bool
		go func() {
			landed.Store(wait.Until(t.Context(), func() error { return a.j.TryFlushTo(t.Context(), ticket) }, a.j.Changed()) == nil)
		}()
		if synctest.Wait(); landed.Load() || a.j.CheckFlushed(ticket) != wait.ErrBlocked {
			t.Error("the first run counts as durable while it is in flight")
		}
		if a.end(0, nil); !landed.Load() || a.j.CheckFlushed(ticket) != nil || a.j.IsFlushed() {
			t.Error("not exactly the first run counts as durable")
		}
	})
}

func TestFlights_Depth(t *testing.T) {
	overlapping(t, true, func(t *testing.T, a *airfield) {
		a.launch(overlap.DepthMax + 3)
		if s := a.j.Stats(); s.QueuedBytes != 3*waitingBatch {
			t.Errorf("%d bytes are queued, want three batches", s.QueuedBytes)
		}
		a.end(0, nil)
		a.end(overlap.DepthMax, nil) // it has started without another request
		a.letGo()
		if a.wantDurable("at the end", overlap.DepthMax+3); a.j.Stats().Runs != overlap.DepthMax+1 {
			t.Errorf("%d runs, want one for the three batches that waited", a.j.Stats().Runs)
		}
	})
}

func TestFlights_Failure(t *testing.T) {
	overlapping(t, true, func(t *testing.T, a *airfield) {
		a.launch(4)
		a.end(2, nil)
		a.end(0, nil)
		a.end(1, syscall.EIO)
		a.end(3, nil)
		a.wantDurable("after the second run has failed", 1)
		if err := a.log.wait(2); !errors.Is(err, ErrFailed) || !errors.Is(err, syscall.EIO) {
			t.Errorf("the waiter gets %v", err)
		}
	})
}

// TestFlights_FailureOfLaterRun: a sync that ends after another one has failed does not count, even
// for an earlier run.
func TestFlights_FailureOfLaterRun(t *testing.T) {
	overlapping(t, false, func(t *testing.T, a *airfield) {
		a.launch(2)
		a.end(1, syscall.EIO)
		a.end(0, nil)
		a.wantDurable("after a failed sync", 0)
	})
}

func TestFlights_LeaveWaits(t *testing.T) {
	overlapping(t, true, func(t *testing.T, a *airfield) {
		a.launch(2)
		var left atomic.Bool
		go func() {
			a.log.handle.Leave()
			left.Store(true)
		}()
		if a.end(0, nil); left.Load() {
			t.Error("Leave has returned while a run of the log is in flight")
		}
		a.end(1, nil)
		if a.wantDurable("after Leave", 2); !left.Load() {
			t.Error("Leave has not returned")
		}
	})
}

func TestFlights_WriteRepeated(t *testing.T) {
	for _, refusal := range []error{syscall.ENOSPC, syscall.EINVAL} {
		overlapping(t, false, func(t *testing.T, a *airfield) {
			a.launch(1)
			a.nextWrite = refusal
			a.launch(3)
			a.letGo()
			a.wantDurable("after the repetition", 4)
			a.launch(1) // the last flight of before is still in the file, behind this run
			crashed := a.mem.CrashClone(vfs.CrashOptions{Rand: seeded(1)})
			salvaged, _, err := Salvage(crashed, ".", Name)
			must(t, err)
			defer salvaged.Close()
			for _, c := range []*Contents{read(t, crashed), salvaged} {
				if got := offsets(t, c); !slices.Equal(got, []int64{0, 1, 2, 3, 4}) {
					t.Errorf("after %v, the journal has the offsets %v", refusal, got)
				}
			}
		})
	}
}

// without returns the journal as it is now, but with a run overwritten by zeros. Each run has one block.
func (a *airfield) without(run int) *vfs.Mem {
	clone := a.mem.KillClone()
	f, err := clone.OpenFile(Name, os.O_RDWR, 0)
	must(a.t, err)
	_, err = f.WriteAt(zeroBlock[:], halvesPos+int64(run)*blockBytes)
	must(a.t, errors.Join(err, f.Close()))
	return clone
}

func TestFlights_TornOrDamaged(t *testing.T) {
	overlapping(t, false, func(t *testing.T, a *airfield) {
		check := func(when string, runs, proven int) {
			t.Helper()
			for run := range runs {
				c, err := Read(a.without(run), ".")
				if errors.Is(err, ErrDamaged) != (run < proven) {
					t.Errorf("%s, reading without run %d returns %v, and %d runs are proven", when, run, err, proven)
				}
				if err != nil {
					continue
				}
				if c.Runs != run || run < runs-1 && c.DroppedRun == nil {
					t.Errorf("%s, reading without run %d finds %d runs, and drops %v", when, run, c.Runs, c.DroppedRun)
				}
				must(t, c.Close())
			}
		}
		a.launch(3)
		check("with all runs in flight", 3, 0)
		a.end(0, nil)
		a.end(1, nil)
		a.launch(1)
		check("with two runs in flight", 4, 2)
		a.letGo()
		time.Sleep(time.Second)
		check("after a pause", 4, 4)
		if s := a.j.Stats(); s.Runs != 5 {
			t.Errorf("%d runs, want four and one proof", s.Runs)
		}
	})
}

// TestFlights_Hardened: a failed sync leaves all runs in flight readable, but not on the disk.
func TestFlights_Hardened(t *testing.T) {
	overlapping(t, false, func(t *testing.T, a *airfield) {
		a.launch(3)
		a.mem = a.mem.KillClone()
		f, err := a.mem.OpenFile(Name, os.O_RDWR, 0)
		must(t, err)
		nothing := vfs.CrashOptions{Rand: seeded(1)}
		f.(vfs.Loser).LoseSync(nothing)
		must(t, f.Close())
		if before := read(t, a.mem.CrashClone(nothing)); before.Runs != 0 {
			t.Errorf("%d runs are durable before Harden", before.Runs)
		}
		must(t, read(t, a.mem).Harden())
		if after := read(t, a.mem.CrashClone(nothing)); after.Runs != 3 {
			t.Errorf("%d runs are durable after Harden, want 3", after.Runs)
		}
	})
}

// TestFlights_SwitchedOnByTime counts the flushes for which an append waits, in simulated time.
func TestFlights_SwitchedOnByTime(t *testing.T) {
	for flush, overlaps := range map[time.Duration]bool{200 * time.Microsecond: false, 2 * time.Millisecond: vfs.SyncErrorsReachAll} {
		synctest.Test(t, func(t *testing.T) {
			const appends = 110 // their runs fit into one half
			j := started(t, Options{FS: slow(flush)})
			l := join(t, j, 1, appends)
			waits := make([]time.Duration, appends)
			var writers sync.WaitGroup
			for i := range waits {
				time.Sleep(flush * 3 / 10)
				writers.Go(func() {
					began := time.Now()
					if err := l.wait(l.publish(0, nil)); err != nil {
						t.Error(err)
					}
					waits[i] = time.Since(began)
				})
			}
			writers.Wait()
			if longest := slices.Max(waits[appends-20:]); (longest == flush) != overlaps {
				t.Errorf("with flushes of %v, the last appends wait for up to %v", flush, longest)
			}
		})
	}
}
