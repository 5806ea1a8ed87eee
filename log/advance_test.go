package log

import (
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
