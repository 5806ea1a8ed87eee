package journal

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/overlap"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// never is a delay that does not end during a test, so that only waiters and flushers wake
// each other.
const never = 1000 * time.Hour

// started starts a journal that is too small for a filler, whose writes and syncs would disturb.
func started(t testing.TB, o Options) *Journal {
	t.Helper()
	if o.Bytes == 0 {
		o.Bytes = fillFirst
	}
	if o.FS == nil {
		o.FS = vfs.NewMem()
	}
	o.Dir = "."
	j, err := Start(o)
	must(t, err)
	t.Cleanup(func() { must(t, j.Close()) })
	return j
}

func (l *waitingLog) isDurable() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.durable
}

// slow returns a file system whose syncs take d.
func slow(d time.Duration) *faultfs.FS {
	return faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync {
			time.Sleep(d)
		}
		return nil
	}})
}

func TestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := started(t, Options{})
		l := join(t, j, 1, 10)
		for range 3 {
			time.Sleep(time.Second)
			end := l.publish(0, nil)
			time.Sleep(FlushInterval / 2)
			end = max(end, l.publish(0, nil)) // does not restart the delay
			synctest.Sleep(FlushInterval/2 - 1)
			if l.isDurable() == end {
				t.Error("flushed before the delay")
			}
			synctest.Sleep(1 * time.Nanosecond)
			if l.isDurable() != end {
				t.Errorf("durable to %d of %d after the delay", l.isDurable(), end)
			}
		}
		if s := j.Stats(); s.Runs != 3 || s.Frames != 3 || s.Bytes != 6*waitingBatch || s.Queued != 0 {
			t.Errorf("%+v", s)
		}
	})
}

// TestDelay_EndsDuringFlush publishes during a flush, whose run does not have the new append.
func TestDelay_EndsDuringFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := started(t, Options{FS: slow(10 * FlushInterval)})
		l := join(t, j, 1, 10)
		first := l.publish(0, nil)
		go func() { must(t, l.wait(first)) }()
		synctest.Wait() // during its sync
		end := l.publish(0, nil)
		synctest.Sleep(20 * FlushInterval)
		if l.isDurable() != end {
			t.Errorf("durable to %d of %d after the second flush", l.isDurable(), end)
		}
	})
}

// TestRelease_WaiterDuringFlush: a goroutine that waited during another one's flush gets the
// next flush, although the flusher does not come back.
func TestRelease_WaiterDuringFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := started(t, Options{FS: slow(time.Millisecond), Delay: never})
		l := join(t, j, 1, 10)
		first := l.publish(0, nil)
		var wg sync.WaitGroup
		wg.Go(func() { must(t, l.wait(first)) })
		synctest.Wait() // during its sync
		begin := time.Now()
		must(t, l.wait(l.publish(0, nil)))
		if d := time.Since(begin); d != 2*time.Millisecond {
			t.Errorf("waited for %v", d)
		}
		wg.Wait()
	})
}

// TestRelease_NothingToFlush: the holder of flushMu finds nothing to do, a waiter publishes in
// between, and the journal has no goroutine.
func TestRelease_NothingToFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := started(t, Options{Manual: true})
		l := join(t, j, 1, 10)
		end := l.publish(0, nil)
		j.flushMu.Lock()
		var wg sync.WaitGroup
		wg.Go(func() { must(t, j.Flush(t.Context())) })
		synctest.Wait()
		j.release()
		if wg.Wait(); l.isDurable() != end {
			t.Error("not durable")
		}
	})
}

// TestFlush_SeveralRuns: what does not fit into one run is written by the next one, although
// nothing requests it, and Flush waits for all of it.
func TestFlush_SeveralRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const logs = 5
		j := started(t, Options{Bytes: BytesMin, Delay: never})
		members := make([]*plain, logs)
		for i := range members {
			members[i] = &plain{memory: make([]byte, 2<<20)}
			members[i].handle = j.Join([16]byte{byte(i)}, 1, members[i])
			members[i].publish(j.BatchMax())
		}
		if !j.TryFlush() {
			t.Fatal("nothing flushed")
		}
		if synctest.Wait(); j.Stats().Runs != logs {
			t.Errorf("%+v", j.Stats())
		}
		for _, m := range members {
			m.publish(j.BatchMax())
		}
		must(t, j.Flush(t.Context()))
		for i, m := range members {
			if m.durable != m.end {
				t.Errorf("log %d durable to %d of %d", i, m.durable, m.end)
			}
		}
	})
}

func TestFlush_BytesDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := started(t, Options{Bytes: BytesDefault, Delay: never})
		l := join(t, j, 1, FlushBytes/waitingBatch)
		var end int64
		for i := range int64(FlushBytes / waitingBatch) {
			if synctest.Wait(); i == FlushBytes/waitingBatch-1 && l.isDurable() != 0 {
				t.Error("flushed before it is due")
			}
			end = l.publish(0, nil)
		}
		if synctest.Wait(); l.isDurable() != end {
			t.Errorf("durable to %d of %d", l.isDurable(), end)
		}
	})
}

// TestStartFlush_SingleWaiter checks that a single waiter flushes as often as it appends.
func TestStartFlush_SingleWaiter(t *testing.T) {
	j := started(t, Options{Delay: never, Manual: true})
	l := join(t, j, 1, 100)
	for range 100 {
		must(t, l.wait(l.publish(0, nil)))
	}
	if s := j.Stats(); s.Runs != 100 {
		t.Errorf("%d runs", s.Runs)
	}
}

// TestStartFlush_ManyWaiters checks that every wait ends after at most two flushes, and that
// waiters share them.
func TestStartFlush_ManyWaiters(t *testing.T) {
	t.Run("fast", func(t *testing.T) { manyWaiters(t, 500*time.Microsecond, 3) })
	t.Run("overlapping", func(t *testing.T) { manyWaiters(t, time.Millisecond, 2*overlap.DepthMax) })
}

// manyWaiters allows runsMax runs for one append of every writer.
func manyWaiters(t *testing.T, flush time.Duration, runsMax int64) {
	synctest.Test(t, func(t *testing.T) {
		const writers, appends = 64, 50
		j := started(t, Options{FS: slow(flush), Delay: never, Bytes: 8 << 20})
		time.Sleep(time.Second) // the filler ends
		var wg sync.WaitGroup
		for i := range writers {
			l := join(t, j, int32(i), appends)
			wg.Go(func() {
				for range appends {
					begin := time.Now()
					must(t, l.wait(l.publish(0, nil)))
					if d := time.Since(begin); d > 2*flush {
						t.Errorf("waited for %v", d)
					}
				}
			})
		}
		wg.Wait()
		if s := j.Stats(); s.Frames != writers*appends || s.Runs > runsMax*appends {
			t.Errorf("%+v", s)
		}
	})
}

// TestWaiting_NoLostWakeUp uses no delay, which could hide a lost wake-up, and a journal so
// small that flushers often find no room.
func TestWaiting_NoLostWakeUp(t *testing.T) {
	const writers, logs, appends = 8, 3, 1500
	full := make(chan struct{}, 1)
	mem := vfs.NewMem()
	j := started(t, Options{FS: mem, Bytes: BytesMin, Delay: never, Full: func() {
		select {
		case full <- struct{}{}:
		default:
		}
	}})
	members := make([]*waitingLog, logs)
	for i := range members {
		members[i] = join(t, j, int32(i), writers*appends)
	}
	stop := make(chan struct{})
	var checkpoints, wg sync.WaitGroup
	checkpoints.Go(func() {
		for {
			select {
			case <-full:
			case <-stop:
				return
			}
			if _, mark, ok := j.Due(); ok {
				must(t, j.Free(mark))
			}
		}
	})
	for i := range writers {
		wg.Go(func() {
			for n := range appends {
				l := members[(i+n)%logs]
				end := l.publish(0, nil)
				switch {
				case i == 0 && n%20 == 0:
					must(t, j.Flush(t.Context()))
				case i == 1 && n%50 == 0:
					guest := join(t, j, 99, 1)
					guest.publish(0, nil)
					guest.handle.Leave()
				case n%3 > 0:
					must(t, l.wait(end))
				}
			}
		})
	}
	wg.Wait()
	must(t, j.Flush(t.Context()))
	close(stop)
	checkpoints.Wait()
	for _, l := range members {
		if l.durable != l.next {
			t.Errorf("durable to %d of %d", l.durable, l.next)
		}
	}
	batches(t, read(t, mem), func(int32, int64, uint64) {})
}

// TestFlush_PowerLossKeepsPrefix: many goroutines publish to several logs. If something
// survives a power loss at a sync, then so does everything whose publishing had ended before
// its own began.
func TestFlush_PowerLossKeepsPrefix(t *testing.T) {
	type record struct{ begin, published uint64 }
	const writers, appends = 6, 150
	var clock atomic.Uint64
	var mu sync.Mutex
	records := map[[2]int64]record{}
	mem := vfs.NewMem()
	r := seeded(1)
	fsys := faultfs.New(mem, faultfs.Plan{})
	j := started(t, Options{FS: fsys, Bytes: 32 << 20, Delay: time.Millisecond})
	var checking sync.Mutex // the journal is filled by another goroutine
	check := func(op faultfs.Op) error {
		checking.Lock()
		defer checking.Unlock()
		if op.Kind != faultfs.Sync || r.IntN(5) > 0 {
			return nil
		}
		c := read(t, mem.CrashClone(vfs.CrashOptions{Rand: r, KeepUnsynced: 0.7}))
		survivors := map[[2]int64]bool{}
		var latest uint64
		batches(t, c, func(id int32, offset int64, begin uint64) {
			survivors[[2]int64{int64(id), offset}] = true
			latest = max(latest, begin)
		})
		mu.Lock()
		defer mu.Unlock()
		for k, rec := range records {
			if !survivors[k] && rec.published < latest {
				t.Errorf("%v, published at %d, is lost; what began at %d survives", k, rec.published, latest)
			}
		}
		return nil
	}
	fsys.SetPlan(faultfs.Plan{Hook: check})
	var wg sync.WaitGroup
	for i := range writers {
		l := join(t, j, int32(i), appends)
		wg.Go(func() {
			for n := range appends {
				begin := clock.Add(1)
				end := l.publish(begin, nil)
				mu.Lock()
				records[[2]int64{int64(l.id), end - 1}] = record{begin, clock.Add(1)}
				mu.Unlock()
				if n%4 == 0 {
					must(t, l.wait(end))
				}
			}
		})
	}
	wg.Wait()
}

// orderedMember records the order in which members get Durable, and Wake as their negative id.
type orderedMember struct {
	waitingLog
	heard *[]int64
}

func (m *orderedMember) Durable(_, _, next int64) { *m.heard = append(*m.heard, int64(m.id)*100+next) }
func (m *orderedMember) Wake()                    { *m.heard = append(*m.heard, -int64(m.id)) }

// TestDurable_OrderOfPublishing: a waiter that is woken for a commit finds its markers
// visible, since they were published before. A run wakes each member once, at its end.
func TestDurable_OrderOfPublishing(t *testing.T) {
	j := started(t, Options{Manual: true})
	var heard []int64
	var members [2]*orderedMember
	for i := range members {
		m := &orderedMember{heard: &heard, t: t, id: int32(i + 1), memory: make([]byte, 1<<10)}
		m.handle = j.Join([16]byte{}, m.id, m)
		members[i] = m
	}
	for _, i := range []int{0, 1, 1, 0, 1} {
		members[i].publish(0, nil)
	}
	j.Run()
	if want := []int64{101, 202, 102, 203, -1, -2}; !slices.Equal(heard, want) {
		t.Errorf("heard %v, want %v", heard, want)
	}
}

func TestFlush_EndsWithoutRoomOrClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := started(t, Options{Bytes: BytesMin, Delay: never})
		l := join(t, j, 1, 1000)
		must(t, j.Flush(t.Context()))
		for j.TryFlush() || j.Stats().Stalls == 0 {
			l.publish(0, nil)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := j.Flush(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("without room: %v", err)
		}
		var err error
		var wg sync.WaitGroup
		wg.Go(func() { err = j.Flush(t.Context()) })
		synctest.Wait()
		must(t, j.Close())
		if wg.Wait(); !errors.Is(err, ErrClosed) || !errors.Is(j.Err(), ErrClosed) {
			t.Errorf("closed: %v, %v", err, j.Err())
		}
		l.publish(0, nil)
		if j.TryFlush() || j.CloseHalf() || !errors.Is(j.Free(0), ErrClosed) {
			t.Error("goes on after Close")
		}
	})
}
