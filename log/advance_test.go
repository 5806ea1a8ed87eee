package log

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// unusedBytes returns by how much the segments and the prepared file of a log are larger than its batches.
func unusedBytes(t *testing.T, l *Log) (bytes int64) {
	t.Helper()
	entries, err := l.o.FS.ReadDir(l.o.Dir)
	succeed(t, err)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".log") || e.Name() == segment.PreparedName {
			info, err := l.o.FS.Stat(filepath.Join(l.o.Dir, e.Name()))
			succeed(t, err)
			bytes += info.Size()
		}
	}
	for s := range l.Segments() {
		bytes -= s.Bytes
	}
	return bytes
}

// newWorkedBed returns a log with workers, whose appends go straight into its segments. It must run in a bubble.
func newWorkedBed(t *testing.T, c Config, w *Workers, plan faultfs.Plan) *bed {
	b := newDirectBed(t, c)
	succeed(t, b.l.Abandon())
	b.o.FS, b.o.Workers, b.o.Events = faultfs.New(b.fs, plan), w, nil
	b.open()
	t.Cleanup(func() {
		if w != nil {
			w.Close()
		}
		_ = b.l.Abandon()
	})
	return b
}

// appendMiB appends about so many MiB, and lets the background work end after each batch.
func (b *bed) appendMiB(n int) {
	v := valueOf(256 << 10)
	for range 4 * n {
		b.append(v)
		synctest.Wait()
	}
}

func TestAdvance_SmallSegmentsTakeLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWorkedBed(t, Config{}, NewWorkers(1), faultfs.Plan{})
		for range 3 {
			b.append(valueOf(100))
			succeed(t, b.l.Roll())
			synctest.Wait()
			if unused := unusedBytes(t, b.l); unused > 2*segment.ClaimBytes {
				t.Fatalf("a log with a few bytes has %d unused ones", unused)
			}
		}
	})
}

func TestAdvance_EndsWithTheTraffic(t *testing.T) {
	for name, workers := range map[string]func() *Workers{
		"workers":        func() *Workers { return NewWorkers(1) },
		"manual workers": ManualWorkers,
		"no workers":     func() *Workers { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := workers()
				b := newWorkedBed(t, Config{Durability: DurabilityOS}, w, faultfs.Plan{})
				b.appendMiB(9)
				succeed(t, errors.Join(b.l.Roll(), b.l.maintain()))
				b.appendMiB(1)
				if unused := unusedBytes(t, b.l); unused < 6<<20 {
					t.Fatalf("the busy log has only %d bytes in advance", unused)
				}
				for second := range 200 { // A trickle of appends uses up what is left, several times.
					b.append(valueOf(20 << 10))
					time.Sleep(time.Second)
					b.now = b.now.Add(time.Second)
					if w.isManual() {
						w.Run()
					}
					synctest.Wait()
					if unused := unusedBytes(t, b.l); second >= 15 && unused > quietBytesMax {
						t.Fatalf("after %d quiet seconds, the log has %d unused bytes", second, unused)
					}
				}
				end := b.l.Frontiers().LogEnd
				b.reopen()
				if a := b.append(valueOf(10)); a.BaseOffset != end {
					t.Errorf("after a restart, the log continues at %d, want %d", a.BaseOffset, end)
				}
				if unused := unusedBytes(t, b.l); unused > quietBytesMax {
					t.Errorf("after a restart, the log has %d unused bytes", unused)
				}
			})
		})
	}
}

// A log with steady traffic allocates 12 MiB or more at a time, never in an append, and gives nothing back.
func TestAdvance_BusyLogAllocatesRarely(t *testing.T) {
	sample.Slow(t)
	for _, segmentMiB := range []int{4, 40} {
		t.Run(fmt.Sprint("segmentMiB=", segmentMiB), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var allocations, removals atomic.Int64
				var counts atomic.Bool
				count := func(op faultfs.Op) error {
					isSegment := strings.HasSuffix(op.Name, ".log") || strings.HasSuffix(op.Name, segment.PreparedName)
					switch {
					case !counts.Load() || !isSegment:
					case op.Kind == faultfs.Allocate:
						allocations.Add(1)
						time.Sleep(time.Millisecond) // An append that waits for it then takes time.
					case op.Kind == faultfs.Remove:
						removals.Add(1)
					}
					return nil
				}
				c := Config{Durability: DurabilityOS, SegmentBytes: int64(segmentMiB) << 20}
				b := newWorkedBed(t, c, NewWorkers(1), faultfs.Plan{Hook: count})
				b.appendMiB(16)
				counts.Store(true)
				const totalMiB = 80
				v, waits := valueOf(250<<10), 0
				for range 4 * totalMiB { // at 4 MiB/s
					began := time.Now()
					b.append(v)
					if time.Since(began) > 0 {
						waits++
					}
					time.Sleep(time.Second / 16)
				}
				most := int64(totalMiB/min(segmentMiB, 12) + 2)
				if allocations.Load() > most || waits > 0 || removals.Load() > 0 {
					t.Errorf("%d allocations, %d waits and %d removals; want at most %d, 0 and 0", allocations.Load(), waits, removals.Load(), most)
				}
			})
		})
	}
}

func TestAdvance_LogWithoutWorkersGivesBackItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWorkedBed(t, Config{Durability: DurabilityOS}, nil, faultfs.Plan{})
		b.appendMiB(3)
		succeed(t, errors.Join(b.l.Roll(), b.l.maintain()))
		succeed(t, b.l.maintain())
		mem := b.fs.(*vfs.Mem)
		mem.SetCapacity(mem.Used())
		var err error
		for err == nil {
			_, err = b.l.Append(t.Context(), valueOf(10<<10), AppendOptions{})
		}
		if unused := unusedBytes(t, b.l); !errors.Is(err, ErrNoSpace) || unused > 16<<10 {
			t.Errorf("the append returned %v while the log had %d unused bytes", err, unused)
		}
	})
}

// Space that is given back in the middle of appends and rolls is never space that they write to.
func TestAdvance_GivenBackDuringAppends(t *testing.T) {
	eitherWay(t, Config{SegmentBytes: 1 << 20}, func(t *testing.T, b *bed) {
		var giving sync.WaitGroup
		var ended atomic.Bool
		giving.Go(func() {
			for !ended.Load() {
				b.l.advance.set.giveBack()
				time.Sleep(50 * time.Microsecond)
			}
		})
		const batches = 250
		for i := range batches {
			b.append(valueOf(1 + i*97))
			if allocated := b.l.active.Room(); allocated < segment.MarkerReserve {
				t.Errorf("after batch %d, the segment has room for %d bytes", i, allocated)
			}
		}
		ended.Store(true)
		giving.Wait()
		b.reopen()
		b.o.host.Points, b.o.host.Clean = Points{}, false // Recovery then checks every batch.
		succeed(t, b.l.Abandon())
		b.open()
		if end := b.l.Frontiers().LogEnd; end != batches {
			t.Errorf("the log ends at %d, want %d", end, batches)
		}
	})
}

func TestAdvance_FailureToGiveBack(t *testing.T) {
	for cause, isLatched := range map[error]bool{syscall.EIO: true, syscall.ENOSPC: false, syscall.EMFILE: false} {
		synctest.Test(t, func(t *testing.T) {
			b := newWorkedBed(t, Config{Durability: DurabilityOS}, nil, faultfs.Plan{})
			b.appendMiB(9)
			b.o.FS.(*faultfs.FS).SetPlan(faultfs.FailNth(0, cause, faultfs.Truncate))
			time.Sleep(time.Minute)
			if err := b.l.Failed(); errors.Is(err, ErrLatched) != isLatched {
				t.Errorf("after %v, the failure of the log is %v", cause, err)
			}
			if unused := unusedBytes(t, b.l); unused > quietBytesMax {
				t.Errorf("after %v, %d unused bytes stay", cause, unused)
			}
		})
	}
}

// The directory of an abandoned log may belong to another one.
func TestAdvance_EndsWithItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWorkedBed(t, Config{Durability: DurabilityOS}, nil, faultfs.Plan{})
		b.appendMiB(4)
		succeed(t, errors.Join(b.l.Roll(), b.l.maintain(), b.l.Abandon()))
		before := unusedBytes(t, b.l)
		time.Sleep(time.Minute)
		if freed := b.l.advance.set.giveBack(); freed || unusedBytes(t, b.l) != before {
			t.Error("the files have changed after the log was abandoned")
		}
	})
}

var vfsNone = vfs.CrashOptions{}

// fill appends plain batches until the disk is full. With maintained it runs the work of the
// workers in between.
func (m *machine) fill(maintained bool) (appended int) {
	m.t.Helper()
	for {
		b := m.data(-1, 2, false)
		stored := batch.Batch(append([]byte(nil), b...))
		stored.Stamp(m.end(), m.epoch)
		a, err := m.l.Append(m.t.Context(), b, AppendOptions{})
		if errors.Is(err, ErrNoSpace) {
			return appended
		}
		m.ok(err)
		if a.BaseOffset != m.end() {
			m.t.Errorf("appended at %d, want %d", a.BaseOffset, m.end())
		}
		m.batches = append(m.batches, stored)
		m.must, m.mustKill = len(m.batches), len(m.batches)
		if maintained && appended%5 == 0 {
			if err := m.maintain(); err != nil && !errors.Is(err, ErrNoSpace) {
				m.t.Fatal(err)
			}
		}
		if appended++; appended > 1<<16 {
			m.t.Fatal("the disk does not get full")
		}
	}
}

// TestAppend_FullDisk fills the disk. Appends must be refused with a typed error and one event
// per shortage. Appends are not disabled, reads and markers still work, deleting records frees
// space, and then appends work again.
func TestAppend_FullDisk(t *testing.T) {
	sample.Slow(t)
	for _, segmentBytes := range []int64{3000, 20_000, 1 << 20} {
		for _, maintained := range []bool{true, false} {
			m := newMachine(t, Config{SegmentBytes: segmentBytes, IndexIntervalBytes: 500})
			m.ok(m.appendMany(8)) // leaves a transaction of producer 22 ongoing
			open := batch.Producer{ID: 22}
			if len(m.l.Ongoing()) != 2 {
				t.Fatalf("open: %+v", m.l.Ongoing())
			}
			m.mem.SetCapacity(m.mem.Used() + 300<<10)
			for shortage := 1; shortage <= 3; shortage++ {
				for range 3 {
					m.fill(maintained)
				}
				if m.l.Failed() != nil {
					t.Fatalf("a full disk latched the log: %v", m.l.Failed())
				}
				if n := len(m.eventsOf(EventNoSpace)); n != shortage && !maintained {
					t.Errorf("%d events for %d shortages", n, shortage)
				}
				if m.l.Metrics().NoSpace < 3 {
					t.Errorf("%d refusals counted", m.l.Metrics().NoSpace)
				}
				m.compare()
				// Transactions can end.
				e := batch.Marker{Producer: open, CoordinatorEpoch: 1, Timestamp: epoch2023}
				if len(m.l.Ongoing()) > 0 {
					for _, id := range []int64{22, 21} {
						e.Producer.ID = id
						_, err := m.l.AppendMarker(t.Context(), e, MarkerOptions{})
						m.ok(err)
						b := batch.Batch(batch.AppendMarker(nil, e))
						b.Stamp(m.end(), m.epoch)
						m.batches = append(m.batches, b)
					}
					if f := m.l.Frontiers(); f.LastStable != f.LogEnd {
						t.Errorf("after the markers: %+v", f)
					}
				}
				m.compare()
				if _, err := m.l.Checkpoint(t.Context()); err != nil && !errors.Is(err, ErrNoSpace) {
					t.Errorf("checkpoint: %v", err)
				}
				if segmentBytes < 1<<20 && maintained {
					// The points are recorded on another device.
					m.l.o.host.Checkpoints = &recorder{}
					m.start[1] = m.end()
					start, err := m.l.DeleteRecords(t.Context(), m.end()-20)
					m.ok(err)
					m.start = [2]int64{start, start}
				} else {
					m.mem.SetCapacity(m.mem.Used() + 100<<10)
				}
				if n := m.fill(maintained); n == 0 {
					t.Error("appends do not resume")
				}
				m.compare()
			}
			m.mem.SetCapacity(m.mem.Used() + 1<<20)
			m.l.o.host.Checkpoints = m
			m.ok(m.appendMany(3))
			m.compare()
			m.ok(m.close())
			m.sound(true)
			m.ok(m.open())
			m.compare()
			if t.Failed() {
				t.Fatalf("segments of %d bytes, maintained %v", segmentBytes, maintained)
			}
		}
	}
}

// TestRecover_FullDisk crashes on a full disk. Recovery must need no more space than there is,
// or return an error and work later.
func TestRecover_FullDisk(t *testing.T) {
	for capacity := int64(64 << 10); capacity < 128<<10; capacity += 4 << 10 {
		m := newMachine(t, Config{SegmentBytes: 9000, IndexIntervalBytes: 500})
		m.ok(m.appendMany(5))
		m.mem.SetCapacity(m.mem.Used() + capacity)
		m.fill(false)
		m.kill()
		if err := m.open(); err != nil {
			if !errors.Is(err, ErrNoSpace) && !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("capacity %d: %v", capacity, err)
			}
			m.mem.SetCapacity(m.mem.Used() + 1<<20)
			m.ok(m.open())
		}
		m.compare()
		m.mem.SetCapacity(m.mem.Used() + 1<<20)
		m.goOn()
	}
}

// TestAppendMarker_FullSegment checks that a marker extends a full segment beyond its maximum
// size if there is no space for a new one, and that the log rolls once there is space.
func TestAppendMarker_FullSegment(t *testing.T) {
	one := len(transactional(batch.Producer{ID: 1}, 0, 1))
	m := newMachine(t, Config{SegmentBytes: int64(3*one + 20)})
	for i := range int64(3) {
		p := batch.Producer{ID: i}
		g, _, err := m.l.Guard(p, 0, false)
		m.ok(err)
		_, err = m.l.Append(t.Context(), transactional(p, 0, 1), AppendOptions{Guard: g})
		m.ok(err)
	}
	m.mem.SetCapacity(m.mem.Used())
	if _, err := m.l.Append(t.Context(), plain(1, "late"), AppendOptions{}); !errors.Is(err, ErrNoSpace) {
		t.Errorf("append: %v", err)
	}
	for i := range int64(3) {
		_, err := m.l.AppendMarker(t.Context(), batch.Marker{Producer: batch.Producer{ID: i}}, MarkerOptions{})
		m.ok(err)
	}
	if got := bases(m.l); len(got) != 1 {
		t.Errorf("segments %v", got)
	}
	m.mem.SetCapacity(m.mem.Used() + 1<<20)
	_, err := m.l.Append(t.Context(), plain(1, "late"), AppendOptions{})
	m.ok(err)
	if got := bases(m.l); len(got) != 2 || got[1] != 6 {
		t.Errorf("segments %v", got)
	}
	m.kill()
	m.ok(m.open())
	if f := m.l.Frontiers(); f != (Frontiers{0, 7, 7, 7, 7}) {
		t.Errorf("%+v", f)
	}
}

// TestRecover_ReservesSpaceForMarkers checks that a transaction that was ongoing when the log
// was closed can end on a disk that became full since.
func TestRecover_ReservesSpaceForMarkers(t *testing.T) {
	m := newMachine(t, Config{SegmentBytes: 1 << 20})
	m.ok(m.appendMany(8))
	m.ok(m.close())
	m.ok(m.open())
	m.mem.SetCapacity(m.mem.Used())
	m.fill(false)
	for _, id := range []int64{22, 21} {
		if _, err := m.l.AppendMarker(t.Context(), batch.Marker{Producer: batch.Producer{ID: id}}, MarkerOptions{}); err != nil {
			t.Errorf("marker: %v", err)
		}
	}
}

// TestFlush_NoSpaceIsFailure checks that a sync that fails for lack of space disables appends.
func TestFlush_NoSpaceIsFailure(t *testing.T) {
	m := newMachine(t, small)
	m.ok(m.appendMany(5))
	m.fs.SetPlan(faultfs.FailNth(0, syscall.ENOSPC, faultfs.Sync))
	if err := m.append(); !errors.Is(err, ErrLatched) {
		t.Errorf("append: %v", err)
	}
	if _, err := m.l.Append(t.Context(), plain(1, "late"), AppendOptions{}); !errors.Is(err, ErrLatched) {
		t.Errorf("next append: %v", err)
	}
}

// hangingAllocation blocks the allocations of segment files until it is released.
type hangingAllocation struct {
	entered, released chan struct{}
	release           func()
}

// hangAllocations makes all later allocations of segment files block.
func hangAllocations(t *testing.T, fsys *faultfs.FS) *hangingAllocation {
	h := &hangingAllocation{entered: make(chan struct{}), released: make(chan struct{})}
	h.release = sync.OnceFunc(func() { close(h.released) })
	t.Cleanup(h.release)
	enter := sync.OnceFunc(func() { close(h.entered) })
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Allocate && strings.HasSuffix(op.Name, ".log") {
			enter()
			<-h.released
		}
		return nil
	}})
	return h
}

// newHangingBed returns a log with a journal on a file system that can get a plan.
func newHangingBed(t *testing.T, c Config) (*bed, *faultfs.FS) {
	b := newDirectBed(t, c)
	fsys := faultfs.New(b.fs, faultfs.Plan{})
	b.o.FS = fsys
	b.backBy(newRoom(t, b.fs, 32<<20, 8<<20, false))
	return b, fsys
}

// unbufferedBytes is the size of a value that a journal of 8 MiB does not take, so that its append syncs it in the segment.
const unbufferedBytes = 1023 << 10

func valueOf(size int) batch.Batch { return plain(1, strings.Repeat("x", size)) }

func TestAppend_ContinuesWhileAnotherAllocates(t *testing.T) {
	for _, level := range []Durability{DurabilityFsync, DurabilityOS} {
		t.Run(level.String(), func(t *testing.T) {
			b, fsys := newHangingBed(t, Config{Durability: level})
			b.append(valueOf(10))
			hang := hangAllocations(t, fsys)
			ctx, cancel := context.WithCancel(t.Context())
			result := make(chan error)
			go func() {
				_, err := b.l.Append(ctx, valueOf(100<<10), AppendOptions{})
				result <- err
			}()
			<-hang.entered
			if !b.l.appendMu.TryLock() {
				t.Fatal("the append lock is held during an allocation")
			}
			b.l.appendMu.Unlock()
			if a := b.append(valueOf(10)); a.BaseOffset != 1 {
				t.Errorf("an append that has room got offset %d, want 1", a.BaseOffset)
			}
			cancel()
			if err := <-result; !errors.Is(err, context.Canceled) || errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("the append that allocates returned %v, want a refusal by its context", err)
			}
			hang.release()
			if a := b.append(valueOf(100 << 10)); a.BaseOffset != 2 {
				t.Errorf("the repeated append got offset %d, want 2", a.BaseOffset)
			}
		})
	}
}

// TestExtend_AfterSegmentEnded lets an append that lacks room continue only after its segment has
// ended. Zeros behind the last batch would be damage then.
func TestExtend_AfterSegmentEnded(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *Log) error{
		"sealed":    func(_ *testing.T, l *Log) error { return errors.Join(l.Roll(), l.maintain()) },
		"closed":    func(t *testing.T, l *Log) error { _, err := l.Close(t.Context()); return err },
		"abandoned": func(_ *testing.T, l *Log) error { return l.Abandon() },
	} {
		t.Run(name, func(t *testing.T) {
			b := newDirectBed(t, Config{})
			stored := valueOf(10)
			b.append(stored)
			b.reopen() // an untouched log is closed without trimming
			lacking := b.l.active
			succeed(t, end(t, b.l))
			if err := b.l.extend(lacking, 1<<20); err != nil && !errors.Is(err, segment.ErrGone) {
				t.Fatal(err)
			}
			info, err := b.fs.Stat(lacking.Path(segment.KindLog))
			if err != nil {
				t.Fatal(err)
			}
			if info.Size() != int64(len(stored)) {
				t.Errorf("the segment has %d bytes, want %d", info.Size(), len(stored))
			}
		})
	}
}

func TestAppend_LargeSegmentGrowsInBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 24 << 20
		b, fsys := newHangingBed(t, Config{SegmentBytes: limit})
		large := valueOf(512 << 10)
		appendUntil := func(size int64) {
			for b.l.active.Size() < size {
				b.append(large)
				synctest.Wait()
			}
		}
		appendUntil(10 << 20)
		hang := hangAllocations(t, fsys)
		appendUntil(15 << 20) // the bubble reports a deadlock if an append allocates
		select {
		case <-hang.entered:
		case <-time.After(time.Minute):
			t.Fatal("the segment was not extended before it ran out of room")
		}
		hang.release()
		synctest.Wait()
		hang = hangAllocations(t, fsys)
		appendUntil(limit - 1<<20)
		for range 4 { // the roll finds a prepared file
			b.append(large)
		}
		if b.l.active.Base == 0 {
			t.Error("the segment was not rolled")
		}
		hang.release()
	})
}

// TestRoom_EndsWhileItRunsOut begins and ends shortages concurrently. A waiter that has seen no
// shortage must be woken by the next one.
func TestRoom_EndsWhileItRunsOut(t *testing.T) {
	var r loghost.Room
	r.Keep(struct{ loghost.Keeper }{})
	for range 100 {
		var group sync.WaitGroup
		for _, change := range []func(){r.RunOut, r.End, r.RunOut, r.End} {
			group.Go(func() {
				for range 5000 {
					change()
				}
			})
		}
		group.Wait()
		r.End()
		began := r.Began.Next()
		select {
		case <-began:
			t.Fatal("the waiter is woken without a shortage")
		default:
		}
		r.RunOut()
		select {
		case <-began:
		default:
			t.Fatal("the shortage has not woken the waiter")
		}
	}
}

// Every record is durable, so a disk without space for derived files is no reason for Close to fail.
func TestClose_OnFullDisk(t *testing.T) {
	for _, hasFiles := range []bool{false, true} {
		eachOpener(t, func(t *lone) {
			t.config.IndexIntervalBytes = 1
			disk := faultfs.New(t.mem, faultfs.Plan{})
			l, err := t.opener("d", Options{FS: disk, Config: t.config, Workers: ManualWorkers()})
			t.ok(err)
			if hasFiles {
				_, err = t.fill(l, 15).Checkpoint(t.Context())
				t.ok(err)
			}
			t.fill(l, 35)
			disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
				isDerived := strings.HasSuffix(op.Name, ".tmp") || strings.HasSuffix(op.Name, "index")
				if op.Kind == faultfs.Write && isDerived {
					return syscall.ENOSPC
				}
				return nil
			}})
			t.close(l)
			t.losePower()
			t.close(t.want(t.open(), 0, 35))
			t.ok(t.want(t.open(), 0, 35).Check(t.Context()))
		})
	}
}
