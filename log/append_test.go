package log

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log/internal/appendlock"
)

// TestAppendMarker_RepeatedAfterNoWait: the answer to a repeated marker waits until the
// first one is durable, even if the first call did not wait. The coordinator may forget the
// transaction after it.
func TestAppendMarker_RepeatedAfterNoWait(t *testing.T) {
	eitherWay(t, Config{}, func(t *testing.T, b *bed) {
		b.append(transactional(batch.Producer{ID: 7, Epoch: 1}, 0, 2))
		if err := b.fs.SyncDir("."); err != nil {
			t.Fatal(err)
		}
		m := batch.Marker{Producer: batch.Producer{ID: 7, Epoch: 2}, Commit: true, Timestamp: b.now.UnixMilli()}
		first, err := b.l.AppendMarker(t.Context(), m, MarkerOptions{TV2: true, NoWait: true})
		if err != nil {
			t.Fatal(err)
		}
		again, err := b.l.AppendMarker(t.Context(), m, MarkerOptions{TV2: true})
		if err != nil || !again.Duplicate || again.BaseOffset != -1 || again.LastOffset != -1 {
			t.Fatalf("repeated: %+v, %v", again, err)
		}
		if f := b.l.Frontiers(); f.Durable <= first.LastOffset {
			t.Errorf("answered at %+v, the marker is at %d", f, first.LastOffset)
		}
		if b.o.host.Backing != nil {
			return // a store restores what the journal holds
		}
		b.fs = b.fs.(*vfs.Mem).CrashClone(vfs.CrashOptions{})
		b.o.FS = b.fs
		b.open()
		if open := b.l.Ongoing(); len(open) > 0 {
			t.Errorf("after a power loss still open: %+v", open)
		}
	})
}

// TestMarkerTimestamp: in a topic with LogAppendTime, the producer's last timestamp is that
// of the marker in the log, not the one that the coordinator sent.
func TestMarkerTimestamp(t *testing.T) {
	for _, stamped := range []bool{false, true} {
		b := newDirectBed(t, Config{})
		if stamped {
			b = newDirectBed(t, Config{Timestamps: batch.LogAppendTime})
		}
		p := batch.Producer{ID: 7, Epoch: 1}
		b.append(transactional(p, 0, 2))
		m := batch.Marker{Producer: p, Commit: true, Timestamp: 12345}
		if _, err := b.l.AppendMarker(t.Context(), m, MarkerOptions{}); err != nil {
			t.Fatal(err)
		}
		want := m.Timestamp
		if stamped {
			want = b.now.UnixMilli()
		}
		live, _ := b.l.Producer(7)
		if live.LastTimestamp != want {
			t.Errorf("stamped %v: %+v, want %d", stamped, live, want)
		}
		_ = b.l.Abandon()
		b.open()
		if again, _ := b.l.Producer(7); again != live {
			t.Errorf("stamped %v: %+v, replayed %+v", stamped, live, again)
		}
	}
}

// TestAppend_LargerThanWriteBuffer: a batch that does not fit into a chunk of the write
// buffer is written straight into the segment file, at both levels of durability.
func TestAppend_LargerThanWriteBuffer(t *testing.T) {
	for _, level := range []Durability{DurabilityFsync, DurabilityOS} {
		b := newDirectBed(t, Config{Durability: level})
		b.backWith(16 << 10)
		for _, size := range []int{10, 60_000, 10, 300_000, 15_000, 20_000} {
			a := b.append(plain(1, strings.Repeat("x", size)))
			f, err := b.l.Read(a.BaseOffset, ReadOptions{})
			if err != nil || f.NextOffset() != a.LastOffset+1 {
				t.Fatalf("%s, %d bytes: next %d, %v", level, size, f.NextOffset(), err)
			}
			f.Close()
		}
		if err := b.l.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// hangLargeWrite starts an append of about 1 MiB that blocks in its write, behind one buffered record. finish lets it
// continue, and returns its error.
func hangLargeWrite(t *testing.T) (b *bed, finish func() error) {
	return hangLargeWriteAt(t, DurabilityOS)
}

func hangLargeWriteAt(t *testing.T, level Durability) (b *bed, finish func() error) {
	b, fsys := newHangingBed(t, Config{Durability: level, SegmentBytes: 4 << 20})
	b.append(valueOf(10))
	synctest.Wait()
	released, result := make(chan struct{}), make(chan error, 1)
	var hangs atomic.Bool
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Write && !hangs.Swap(true) {
			<-released
		}
		return nil
	}})
	go func() {
		_, err := b.l.Append(context.Background(), valueOf(unbufferedBytes), AppendOptions{})
		result <- err
	}()
	synctest.Wait()
	finish = sync.OnceValue(func() error { close(released); return <-result })
	if len(result) > 0 || !b.l.appendMu.TryLock() {
		t.Fatalf("the append does not wait in its write with the lock released, and returned %v", finish())
	}
	b.l.appendMu.Unlock()
	return b, finish
}

func TestLargeWrite_OthersCanGiveUpMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangLargeWrite(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := b.l.Append(ctx, valueOf(10), AppendOptions{}); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("an append during the write returned %v, want a refusal by its context", err)
		}
		succeed(t, finish())
		if a := b.append(valueOf(10)); a.BaseOffset != 2 {
			t.Errorf("the next append got offset %d, want 2", a.BaseOffset)
		}
	})
}

func TestLargeWrite_IsAwaited(t *testing.T) {
	for name, operation := range map[string]func(*Log) error{
		"by a leader that resigns": func(l *Log) error { inside{l}.AwaitAppends(); return nil },
		"by a new configuration":   func(l *Log) error { l.setConfig(*l.config.Load()); return nil },
		"by a health check":        func(l *Log) error { return l.Metrics().Failed },
		"by retention": func(l *Log) error {
			l.maintainMu.Lock()
			defer l.maintainMu.Unlock()
			return l.rollForRetention()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, finish := hangLargeWrite(t)
				result := make(chan error, 1)
				go func() { result <- operation(b.l) }()
				if synctest.Wait(); len(result) > 0 {
					t.Error("the operation returned before the batch was published")
				}
				succeed(t, finish())
				succeed(t, <-result)
			})
		})
	}
}

func TestLargeWrite_DoesNotDelayErasure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangLargeWrite(t)
		succeed(t, inside{b.l}.ReleaseSlots())
		succeed(t, finish())
		if inUse, err := b.o.host.Backing.(*room).Close(); inUse || err != nil {
			t.Errorf("closing the mapped file returned %v, and a slot was still in use: %v", err, inUse)
		}
	})
}

func TestLargeWrite_EndsWithItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangLargeWrite(t)
		abandoned := make(chan error)
		go func() { abandoned <- b.l.Abandon() }()
		for !b.l.life.is(stageClosed) { // Abandon then waits for a mutex, which synctest.Wait does not notice.
			runtime.Gosched()
		}
		if err := finish(); !errors.Is(err, ErrClosed) || !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("the append returned %v, want ErrClosed with an unknown outcome, because the file has the batch", err)
		}
		succeed(t, <-abandoned)
	})
}

// TestLargeWrite_OvertakesNoCaller checks the rule by which a stream of large writes starves no other caller. Callers
// arrive one by one during a write, and the first of them gives up.
func TestLargeWrite_OvertakesNoCaller(t *testing.T) {
	sizes := []int{unbufferedBytes, unbufferedBytes, 10, unbufferedBytes, unbufferedBytes, 10, unbufferedBytes}
	const impatient = 1
	for name, config := range map[string]Config{
		"fsync": {Durability: DurabilityFsync, SegmentBytes: 32 << 20},
		"os":    {Durability: DurabilityOS, SegmentBytes: 32 << 20},
		"rolls": {Durability: DurabilityFsync, SegmentBytes: 1 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, fsys := newHangingBed(t, config)
				b.append(valueOf(10))
				succeed(t, b.l.extendFor(t.Context(), 16<<20))
				synctest.Wait()
				// A write under the mutex would stop the clock, because others would block on that mutex.
				fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
					if op.Kind == faultfs.Write && op.Size > 256<<10 || op.Kind == faultfs.Rename {
						time.Sleep(time.Second)
					}
					return nil
				}})
				offsets := make([]int64, len(sizes))
				var callers sync.WaitGroup
				for i, size := range sizes {
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					if i == impatient {
						time.AfterFunc(time.Second/2, cancel)
					}
					callers.Go(func() {
						a, err := b.l.Append(ctx, valueOf(size), AppendOptions{})
						if offsets[i] = a.BaseOffset; (err != nil) != (i == impatient) {
							t.Errorf("caller %d got the error %v", i, err)
						}
					})
					synctest.Wait()
				}
				callers.Wait()
				for i, size := range sizes {
					if i > impatient && size == unbufferedBytes && offsets[i] < slices.Max(offsets[:i]) {
						t.Errorf("caller %d has overtaken an earlier one: the offsets are %v", i, offsets)
					}
				}
			})
		})
	}
}

func TestLargeSync_IsNotPublishedAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangLargeWriteAt(t, DurabilityFsync)
		_ = b.l.fail("sync", errors.New("the disk has lost a write"))
		if err := finish(); !errors.Is(err, ErrLatched) || !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("the append returned %v, want ErrLatched with an unknown outcome", err)
		}
		if end := b.l.Frontiers().LogEnd; end != 1 {
			t.Errorf("the failed log ends at %d, want 1", end)
		}
	})
}

// unbufferedBed returns a log without a write buffer that calls hook before each operation on a file.
func unbufferedBed(t *testing.T, hook func(*Log, faultfs.Op)) *bed {
	b := newDirectBed(t, Config{Durability: DurabilityOS, SegmentBytes: 1 << 20})
	_, err := b.l.Close(t.Context())
	succeed(t, err)
	fsys := faultfs.New(b.fs, faultfs.Plan{})
	b.o.FS = fsys
	b.open()
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error { hook(b.l, op); return nil }})
	return b
}

func TestAppend_DoesNoIOUnderTheAppendLock(t *testing.T) {
	for name, appendTo := range map[string]func(*bed, int){
		"a producer": func(b *bed, size int) { b.append(valueOf(size)) },
		"a follower": func(b *bed, size int) {
			v := valueOf(size)
			v.Stamp(b.l.front.LogEnd(), 0)
			_, err := inside{b.l}.Apply(t.Context(), v)
			if err != nil {
				b.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			seen := map[faultfs.Kind]bool{}
			b := unbufferedBed(t, func(l *Log, op faultfs.Op) {
				if seen[op.Kind] = true; !l.appendMu.TryLock() {
					t.Errorf("%v of %s runs under the append lock", op.Kind, op.Name)
					return
				}
				l.appendMu.Unlock()
			})
			for _, size := range []int{10, 10, 100 << 10, 300 << 10, 10, 900 << 10, 10} {
				appendTo(b, size)
			}
			if !seen[faultfs.Write] || !seen[faultfs.Allocate] || !seen[faultfs.Open] {
				t.Errorf("the appends have only done %v", seen)
			}
		})
	}
}

func TestSmallWrite_OthersCanGiveUpMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := unbufferedBed(t, func(_ *Log, op faultfs.Op) {
			if op.Kind == faultfs.Write {
				time.Sleep(time.Minute)
			}
		})
		result := make(chan error)
		go func() {
			_, err := b.l.Append(t.Context(), valueOf(10), AppendOptions{})
			result <- err
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := b.l.Append(ctx, valueOf(10), AppendOptions{}); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("an append during the write returned %v, want a refusal by its context", err)
		}
		succeed(t, <-result)
		if a := b.append(valueOf(10)); a.BaseOffset != 1 {
			t.Errorf("the next append got offset %d, want 1", a.BaseOffset)
		}
	})
}

// A caller that is woken but does not run yet is overtaken by a few small writes, and then no more.
func TestSmallWrite_OvertakesACallerOnlyAFewTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writes atomic.Int64
		b := unbufferedBed(t, func(_ *Log, op faultfs.Op) {
			if op.Kind == faultfs.Write {
				writes.Add(1)
			}
		})
		var slow appendlock.Ticket
		b.l.appendMu.Join(&slow, false)
		time.AfterFunc(time.Minute, func() { b.l.appendMu.Leave(&slow) })
		time.AfterFunc(time.Second, func() {
			if n := writes.Load(); n != appendlock.OvertakesMax {
				t.Errorf("%d writes have overtaken the caller, want %d", n, appendlock.OvertakesMax)
			}
		})
		for range 3 * appendlock.OvertakesMax {
			b.append(valueOf(10))
		}
		time.Sleep(time.Minute)
	})
}

// TestAppend_AfterRefusedFirstBatch checks that the next batch of a producer cannot overtake
// its first one if that will be sent again, and is accepted if the first one was refused for
// good.
func TestAppend_AfterRefusedFirstBatch(t *testing.T) {
	p := batch.Producer{ID: 7}
	first := func() batch.Batch {
		o := batch.Plain
		o.Producer, o.BaseSequence = p, 0
		return build(o, 2, string(bytes.Repeat([]byte("v"), 100_000)))
	}
	for _, c := range []struct {
		name   string
		refuse func(b *bed) error
		want   error
		again  bool
	}{
		{"device full", func(b *bed) error {
			mem := b.fs.(*vfs.Mem)
			mem.SetCapacity(mem.Used())
			defer mem.SetCapacity(0)
			_, err := b.l.Append(t.Context(), first(), AppendOptions{})
			return err
		}, ErrNoSpace, true},
		{"damaged on its way", func(b *bed) error {
			damaged := first()
			damaged[len(damaged)-1] ^= 1
			_, err := b.l.Append(t.Context(), damaged, AppendOptions{})
			return err
		}, batch.ErrCorrupt, true},
		{"caller gave up", func(b *bed) error {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			_, err := b.l.Append(ctx, first(), AppendOptions{})
			return err
		}, context.Canceled, true},
		{"caller gave up on a frozen log", func(b *bed) error {
			owner.Inside(b.l).Freeze(context.Background())
			defer owner.Inside(b.l).Thaw()
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			_, err := b.l.Append(ctx, first(), AppendOptions{})
			return err
		}, context.DeadlineExceeded, true},
		{"too large", func(b *bed) error {
			b.l.SetConfig(Config{BatchBytesMax: 1000})
			_, err := b.l.Append(t.Context(), first(), AppendOptions{})
			return err
		}, batch.ErrTooLarge, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newDirectBed(t, Config{})
			if err := c.refuse(b); !errors.Is(err, c.want) {
				t.Fatalf("first batch: %v, want %v", err, c.want)
			}
			_, err := b.l.Append(t.Context(), idempotent(p, 2, 1), AppendOptions{})
			if !c.again {
				if err != nil {
					t.Errorf("second batch: %v", err)
				}
				return
			}
			if sequence, ok := errors.AsType[*producerstate.SequenceError](err); !ok || sequence.Want != 0 {
				t.Fatalf("second batch: %v, want that 0 is due", err)
			}
			b.append(first())
			b.append(idempotent(p, 2, 1))
		})
	}
}

// TestAppend_AfterRefusedFirstBatchWasGivenUp checks that a producer that does not send the
// batch again can continue after some time.
func TestAppend_AfterRefusedFirstBatchWasGivenUp(t *testing.T) {
	b := newDirectBed(t, Config{})
	damaged := idempotent(batch.Producer{ID: 7}, 0, 1)
	damaged[len(damaged)-1] ^= 1
	if _, err := b.l.Append(t.Context(), damaged, AppendOptions{}); !errors.Is(err, batch.ErrCorrupt) {
		t.Fatal(err)
	}
	b.now = b.now.Add(2 * time.Minute)
	b.append(idempotent(batch.Producer{ID: 7}, 1, 1))
}

// TestAppend_AfterLostFirstBatch checks that a batch lost with a failed flush is expected
// before later ones in the log that replaces the failed one.
func TestAppend_AfterLostFirstBatch(t *testing.T) {
	p := batch.Producer{ID: 7}
	m := newMachine(t, Config{})
	m.fs.SetPlan(faultfs.FailFrom(0, syscall.EIO, faultfs.Sync))
	if _, err := m.l.Append(t.Context(), idempotent(p, 0, 1), AppendOptions{}); !errors.Is(err, ErrOutcomeUnknown) {
		t.Fatal(err)
	}
	b := newDirectBed(t, Config{})
	b.o.host.Refusals, b.o.Dir = m.l.refusalsNow(), "e"
	if err := b.fs.Mkdir("e", 0o755); err != nil {
		t.Fatal(err)
	}
	b.open()
	b.now = m.now
	if _, err := b.l.Append(t.Context(), idempotent(p, 1, 1), AppendOptions{}); !errors.Is(err, producerstate.ErrOutOfOrderSequence) {
		t.Errorf("second batch: %v", err)
	}
	b.append(idempotent(p, 0, 1))
	b.append(idempotent(p, 1, 1))
}

// TestAppend_NoDescriptorLeft runs appends, rolls and checkpoints while no file can be opened
// and no directory synced. They may fail, but once there are descriptors again the log
// continues, with everything that was acknowledged.
func TestAppend_NoDescriptorLeft(t *testing.T) {
	for _, value := range []string{"small", strings.Repeat("large", 70_000)} {
		eitherWay(t, Config{SegmentBytes: 1 << 20}, func(t *testing.T, b *bed) {
			faults := faultfs.New(b.fs, faultfs.Plan{})
			_, err := b.l.Close(t.Context())
			succeed(t, err)
			b.o.FS = faults
			if b.o.host.Files == nil {
				b.o.host.Files = segment.NewFiles(100, 100)
			}
			b.open()
			var acknowledged []int64
			failures := 0
			try := func(err error) {
				t.Helper()
				if err != nil && !errors.Is(err, syscall.EMFILE) || errors.Is(err, ErrLatched) {
					t.Fatal(err)
				}
				if err != nil {
					failures++
				}
			}
			for round := range 6 {
				acknowledged = append(acknowledged, b.append(plain(1, value)).BaseOffset)
				faults.SetPlan(faultfs.FailFrom(round%3, syscall.EMFILE, faultfs.Open, faultfs.SyncDir))
				b.o.host.Files.Relieve(syscall.EMFILE)
				for range 2 {
					a, err := b.l.Append(t.Context(), plain(1, value), AppendOptions{})
					if try(err); err == nil {
						acknowledged = append(acknowledged, a.BaseOffset)
					}
					try(b.l.Roll())
					try(second(b.l.Checkpoint(t.Context())))
				}
				faults.SetPlan(faultfs.Plan{})
			}
			if failures == 0 {
				t.Error("nothing lacked a descriptor")
			}
			if err := b.l.Failed(); err != nil {
				t.Fatal(err)
			}
			acknowledged = append(acknowledged, b.append(plain(1, value)).BaseOffset)
			b.reopen()
			stored := b.read(0, ReadOptions{})
			for _, offset := range acknowledged {
				if !slices.Contains(stored, offset) {
					t.Errorf("offset %d was acknowledged, stored are %v", offset, stored)
				}
			}
		})
	}
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestNoAllocations(t *testing.T) {
	if sample.IsRace {
		t.Skip("not under the race detector")
	}
	d := diskBed(t, Config{Durability: DurabilityOS, SegmentBytes: 1 << 30})
	v := idempotent(batch.Producer{ID: 7}, 0, 10)
	ctx := t.Context()
	sequence := int32(0)
	add := func() {
		batch.Retarget(v, batch.Producer{ID: 7}, sequence)
		sequence += 10
		if _, err := d.l.Append(ctx, v, AppendOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	for range 100 {
		add()
	}
	if n := testing.AllocsPerRun(1000, add); n != 0 {
		t.Errorf("append: %v allocations", n)
	}
	read := func() {
		f, err := d.l.Read(100, ReadOptions{Isolation: ReadCommitted, BytesMax: 4096})
		if err != nil || len(f.Bytes()) == 0 {
			t.Fatal(err)
		}
		f.Close()
	}
	read()
	if n := testing.AllocsPerRun(1000, read); n != 0 {
		t.Errorf("read: %v allocations", n)
	}
	measure := func() {
		if m, err := d.l.Measure(100, ReadCommitted); err != nil || m.Bytes == 0 {
			t.Fatal(err)
		}
	}
	if n := testing.AllocsPerRun(1000, measure); n != 0 {
		t.Errorf("measure: %v allocations", n)
	}
}

// TestNoAllocations_Reopened reads committed transactions of a log that was opened again.
func TestNoAllocations_Reopened(t *testing.T) {
	if sample.IsRace {
		t.Skip("not under the race detector")
	}
	d := diskBed(t, Config{Durability: DurabilityOS, SegmentBytes: 1 << 30})
	p := batch.Producer{ID: 7}
	for n := range int32(100) {
		d.append(transactional(p, 20*n, 10))
		d.append(transactional(p, 20*n+10, 10))
		d.mark(p, true)
	}
	d.reopen()
	from := int64(0)
	read := func() {
		f, err := d.l.Read(from%2000, ReadOptions{Isolation: ReadCommitted, BytesMax: 1000})
		if err != nil || len(f.Bytes()) == 0 {
			t.Fatal(err)
		}
		from += 7
		f.Close()
	}
	read()
	if n := testing.AllocsPerRun(1000, read); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestOpen_AppendsDoNotAllocate(t *testing.T) {
	if sample.IsRace {
		t.Skip("not under the race detector")
	}
	for _, durability := range []Durability{DurabilityOS, DurabilityFsync} {
		l, err := Open(t.TempDir(), Options{Config: Config{Durability: durability}})
		if err != nil {
			t.Fatal(err)
		}
		b := numbered(0)
		allocations := testing.AllocsPerRun(100, func() {
			if _, err := l.Append(t.Context(), b, AppendOptions{}); err != nil {
				t.Fatal(err)
			}
		})
		if allocations > 0 {
			t.Errorf("an append with %s durability allocates %v times", durability, allocations)
		}
		if _, err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
