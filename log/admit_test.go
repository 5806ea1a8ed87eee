package log

import (
	"context"
	"errors"
	"io/fs"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// ended runs an append and returns a function for its result, which is nil while the append
// waits.
func ended(t *testing.T, ctx context.Context, l *Log) (result func() error) {
	done := make(chan error, 1)
	go func() {
		_, err := l.Append(ctx, plain(1, "x"), AppendOptions{})
		done <- err
	}()
	return func() error {
		synctest.Wait()
		select {
		case err := <-done:
			return err
		default:
			return nil
		}
	}
}

func TestFreeze_WaitsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		eitherWayHere(t, func(b *bed) {
			b.append(plain(1, "first"))
			owner.Inside(b.l).Freeze(context.Background())
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			limited, unlimited := ended(t, ctx, b.l), ended(t, context.Background(), b.l)
			if err := errors.Join(limited(), unlimited()); err != nil {
				t.Fatalf("appends to a frozen log: %v", err)
			}
			if err := b.l.freeze(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("frozen twice, or %v", err)
			}
			if err := limited(); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("an append whose context ended: %v", err)
			}
			if err := b.l.Truncate(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a truncation whose context ended: %v", err)
			}
			if err := b.l.Check(ctx); b.o.host.Backing != nil && !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a check whose context ended: %v", err)
			}
			if err := b.l.Abandon(); err != nil {
				t.Fatal(err)
			}
			if err := unlimited(); !errors.Is(err, ErrClosed) {
				t.Errorf("an append to a log that was closed: %v", err)
			}
		})
	})
}

// eitherWayHere does the same as eitherWay without subtests, which synctest does not allow.
func eitherWayHere(t *testing.T, test func(b *bed)) {
	test(newDirectBed(t, Config{}))
	b := newDirectBed(t, Config{})
	b.back()
	test(b)
}

// slowDisk takes time for each byte of a segment that a sync or a step writes. It has one segment.
type slowDisk struct {
	vfs.FS
	mu            sync.Mutex
	size, written int64
	largest       int64 // the most that was written at once
	dirtiest      int64 // the most that was waiting
}

const slowDiskRate = 100e6

type slowFile struct {
	vfs.File
	disk *slowDisk
}

func (d *slowDisk) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return slowFile{f, d}, nil
}

// WriteVAt drops the bytes, because the tests write more than should be kept in memory, and read nothing.
func (f slowFile) WriteVAt(bufs [][]byte, pos int64) (n int, _ error) {
	for _, b := range bufs {
		n += len(b)
	}
	d := f.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	d.size = pos + int64(n)
	d.dirtiest = max(d.dirtiest, d.size-d.written)
	return n, nil
}

func (f slowFile) Allocate(int64) error { return nil }
func (f slowFile) Datasync() error      { return f.SyncRange(0, 1<<40) }

func (f slowFile) SyncRange(pos, n int64) error {
	d := f.disk
	d.mu.Lock()
	n = max(min(pos+n, d.size)-d.written, 0)
	d.written, d.largest = d.written+n, max(d.largest, n)
	d.mu.Unlock()
	time.Sleep(time.Duration(float64(n) / slowDiskRate * float64(time.Second)))
	return nil
}

const throttleAllowance, throttleLimit = 16 << 20, 256 << 20

// throttledBed returns a log on a slow disk that is flushed again and again, as by the checkpoints of a store.
func throttledBed(t *testing.T) (*bed, *slowDisk) {
	b := newDirectBed(t, Config{Durability: DurabilityOS})
	_, err := b.l.Close(t.Context())
	succeed(t, err)
	disk, w := &slowDisk{FS: b.fs}, NewWorkers(1)
	workersInside{w}.Throttle(throttleAllowance, throttleLimit)
	b.o.FS, b.o.Workers, b.o.Events = disk, w, nil
	b.open()
	var flusher sync.WaitGroup
	flusher.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
			if err := b.l.flush(); err != nil {
				t.Error(err)
			}
		}
	})
	t.Cleanup(func() {
		flusher.Wait()
		w.Close()
		succeed(t, b.l.Abandon())
	})
	return b, disk
}

// outrun appends a batch at ten times the rate of the disk, and returns how long the append itself took.
func (b *bed) outrun(v batch.Batch) time.Duration {
	time.Sleep(time.Duration(float64(len(v)) / (10 * slowDiskRate) * float64(time.Second)))
	began := time.Now()
	if _, err := b.l.Append(context.Background(), v, AppendOptions{}); err != nil {
		b.t.Fatal(err)
	}
	return time.Since(began)
}

func TestThrottle_SlowsAFastWriterEvenly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, disk := throttledBed(t)
		v := valueOf(200 << 10)
		var longest time.Duration
		for range 4500 {
			longest = max(longest, b.outrun(v))
		}
		disk.mu.Lock()
		defer disk.mu.Unlock()
		if longest == 0 || longest > 20*time.Millisecond {
			t.Errorf("the longest append took %v, want short pauses", longest)
		}
		if disk.dirtiest > throttleAllowance+throttleLimit || disk.largest > 17<<20 {
			t.Errorf("up to %d MiB waited for the disk, which got up to %d MiB at once", disk.dirtiest>>20, disk.largest>>20)
		}
		if flushes := b.l.metrics.flushes.Load(); flushes < 2 {
			t.Errorf("only %d flushes have caught up with the appends", flushes)
		}
	})
}

func TestThrottle_PauseEndsWithItsContextAndSparesMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := throttledBed(t)
		v := valueOf(200 << 10)
		for b.l.throttle().Pause(&b.l.gate) == 0 {
			b.outrun(v)
		}
		began, end := time.Now(), b.l.Frontiers().LogEnd
		marker := batch.Marker{Producer: batch.Producer{ID: 1}, Commit: true}
		if _, err := b.l.AppendMarker(t.Context(), marker, MarkerOptions{}); err != nil || time.Since(began) > 0 {
			t.Errorf("a marker returned %v after %v", err, time.Since(began))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		if _, err := b.l.Append(ctx, v, AppendOptions{}); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("an append during the pause returned %v, want a refusal by its context", err)
		}
		if b.outrun(v); b.l.Frontiers().LogEnd != end+2 {
			t.Errorf("the log ends at %d, want %d", b.l.Frontiers().LogEnd, end+2)
		}
	})
}

// TestAppend_StuckJournalEndsWait checks that appends which already wait for a full journal return
// when it becomes stuck, whether or not their context can end.
func TestAppend_StuckJournalEndsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{})
		r := newRoom(t, b.fs, 8<<20, wal.JournalBytesMin, false)
		b.backBy(r)
		results := make(chan error, 2)
		for _, ctx := range []context.Context{context.Background(), t.Context()} {
			go func() {
				var err error
				for err == nil { // nothing frees the journal, so an append finally waits
					_, err = b.l.Append(ctx, plain(1, "value"), AppendOptions{})
				}
				results <- err
			}()
		}
		synctest.Wait()
		if len(results) > 0 {
			t.Fatalf("an append did not wait for the full journal: %v", <-results)
		}
		r.Journal().Block()
		for range 2 {
			if err := <-results; !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, ErrNoSpace) {
				t.Errorf("got %v, want an unknown outcome for lack of space", err)
			}
		}
	})
}

// crowdedBed returns a log whose journal takes some time for each sync, and then returns the result of synced.
func crowdedBed(t *testing.T, synced func() error) *bed {
	return journalBed(t, func() error {
		time.Sleep(100 * time.Microsecond)
		return synced()
	})
}

// journalBed returns a log whose journal returns the result of synced for each sync.
func journalBed(t *testing.T, synced func() error) *bed {
	b := newDirectBed(t, Config{})
	fsys := faultfs.New(b.fs, faultfs.Plan{})
	b.backBy(newRoom(t, fsys, 8<<20, 8<<20, false))
	b.append(plain(1, "starts the journal"))
	synctest.Wait()
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind != faultfs.Sync || !strings.HasSuffix(op.Name, ".journal") {
			return nil
		}
		return synced()
	}})
	return b
}

const crowdWriters = 1000

// TestAppend_Crowd checks that each of very many writers is acknowledged only for durable records, and that a
// reader which waits among them is woken too. Only on few cores are the writers woken in steps.
func TestAppend_Crowd(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	appendInCrowd(t, true)
	runtime.GOMAXPROCS(64)
	appendInCrowd(t, false)
}

func appendInCrowd(t *testing.T, inSteps bool) {
	synctest.Test(t, func(t *testing.T) {
		const appends = 5
		b := crowdedBed(t, func() error { return nil })
		var yields atomic.Int64
		b.o.Workers.wakes = frontier.NewWakeQueue(func() { yields.Add(1); runtime.Gosched() })
		var all sync.WaitGroup
		all.Go(func() {
			if err := b.l.Wait(t.Context(), FrontierHighWatermark, crowdWriters/2); err != nil {
				t.Error(err)
			}
			if seen := b.l.Frontiers().HighWatermark; seen > 2*crowdWriters {
				t.Errorf("the reader was woken only at offset %d", seen)
			}
		})
		for range crowdWriters {
			all.Go(func() {
				for range appends {
					a, err := b.l.Append(context.Background(), plain(1, "value"), AppendOptions{})
					if durable := b.l.Frontiers().Durable; err != nil || durable <= a.LastOffset {
						t.Errorf("offset %d was acknowledged with %v while the log is durable below %d", a.LastOffset, err, durable)
					}
				}
			})
		}
		all.Wait()
		if got := len(b.read(0, ReadOptions{})); got != 1+crowdWriters*appends || (yields.Load() > 0) != inSteps {
			t.Errorf("the log has %d batches, and the waiters were woken in %d steps", got, yields.Load())
		}
	})
}

// TestAppend_CrowdSharesFlushesOnOneProcessor has a disk whose syncs keep the processor, as short system calls do. No
// writer can then append during a flush, so only the flusher's yielding lets them share one.
func TestAppend_CrowdSharesFlushesOnOneProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const flushes, perFlushMin = 40, 50
	for _, writers := range []int{250, 300, crowdWriters} {
		synctest.Test(t, func(t *testing.T) {
			var syncs, appends atomic.Int64
			b := journalBed(t, func() error {
				if syncs.Add(1) == 1 {
					time.Sleep(100 * time.Microsecond) // All writers begin to wait meanwhile.
				}
				return nil
			})
			var all sync.WaitGroup
			for range writers {
				all.Go(func() {
					for syncs.Load() < flushes {
						if _, err := b.l.Append(context.Background(), plain(1, "value"), AppendOptions{}); err != nil {
							t.Error(err)
							return
						}
						appends.Add(1)
					}
				})
			}
			all.Wait()
			if perFlush := appends.Load() / syncs.Load(); perFlush < perFlushMin {
				t.Errorf("%d writers have %d appends for each flush, want at least %d", writers, perFlush, perFlushMin)
			}
		})
	}
}

// TestAppend_CrowdWhenJournalFails checks that every wait ends, and that no durable append gets the error.
func TestAppend_CrowdWhenJournalFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var syncs, acknowledged atomic.Int64
		b := crowdedBed(t, func() error {
			if syncs.Add(1) > 4 {
				return errors.New("the disk has failed")
			}
			return nil
		})
		var all sync.WaitGroup
		for range crowdWriters {
			all.Go(func() {
				for {
					if _, err := b.l.Append(context.Background(), plain(1, "value"), AppendOptions{}); err != nil {
						return
					}
					acknowledged.Add(1)
				}
			})
		}
		all.Wait()
		if got, want := acknowledged.Load(), b.l.Frontiers().Durable-1; got != want || got < crowdWriters {
			t.Errorf("%d appends were acknowledged, and %d are durable", got, want)
		}
	})
}

// takeMemory takes all free memory for appends, as other logs do, and returns a function that releases it.
func (b *bed) takeMemory() (release func()) {
	b.t.Helper()
	var taken []*wal.Buffer
	others, err := b.o.host.Backing.Writer(true)
	if err != nil {
		b.t.Fatal(err)
	}
	for noMemory := false; !noMemory; {
		buffer := wal.NewBuffer(nil, wal.Identity{})
		taken = append(taken, buffer)
		_, noMemory = others.Reserve(buffer, 0, 0, 1)
	}
	return func() {
		for _, buffer := range taken {
			buffer.Forget()
		}
	}
}

// TestWaitMemory_LogFails checks that an append that waits for memory held by other logs ends
// when its own log fails.
func TestWaitMemory_LogFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{})
		b.back()
		b.takeMemory()
		result := ended(t, t.Context(), b.l)
		succeed(t, result())
		failed := b.l.fail("write", errors.New("broken"))
		if err := result(); !errors.Is(err, failed) {
			t.Errorf("ended with %v", err)
		}
	})
}

// TestWaitMemory_ReleasedBeforeTheWait releases all memory after an attempt was refused, and before the append
// subscribes or sleeps. No later release will wake it.
func TestWaitMemory_ReleasedBeforeTheWait(t *testing.T) {
	for _, refusals := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			b := newDirectBed(t, Config{})
			b.back()
			succeed(t, b.l.makeWriter(ctx))
			release := b.takeMemory()
			began := time.Now()
			err := b.l.admit(ctx, &demand{}, func() error {
				_, err := b.l.reserveLocked(0, 100)
				if refusals--; refusals == 0 {
					release()
				}
				return err
			})
			if err != nil || time.Since(began) > 0 {
				t.Errorf("the wait ended after %v with %v, want another attempt at once", time.Since(began), err)
			}
		})
	}
}

// TestWaitMemory_NoDescriptorLeft checks that an append gets its memory although the first attempts to
// write the buffer back find no file descriptor.
func TestWaitMemory_NoDescriptorLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		b := newDirectBed(t, Config{})
		faults := faultfs.New(b.fs, faultfs.Plan{})
		b.o.FS = faults
		b.backWith(4 << 10)
		record := plain(1, strings.Repeat("x", 3000))
		b.append(record)
		succeed(t, second(b.l.Checkpoint(ctx)))
		succeed(t, b.l.releaseBuffer())
		b.append(record)
		synctest.Wait()
		const shortage = 10 * time.Second
		faults.SetPlan(faultfs.FailFrom(0, syscall.EMFILE, faultfs.Open))
		b.o.host.Files.Relieve(syscall.EMFILE)
		time.AfterFunc(shortage, func() { faults.SetPlan(faultfs.Plan{}) })
		began := time.Now()
		if _, err := b.l.Append(ctx, record, AppendOptions{}); err != nil || time.Since(began) < shortage {
			t.Errorf("the append ended after %v with %v, want success after the shortage", time.Since(began), err)
		}
	})
}

// TestLargeBatch_ReclaimsIdleMemory checks that a large batch, which never waits for memory, still asks for it.
// Otherwise, idle logs would keep all later ones out of the group commit.
func TestLargeBatch_ReclaimsIdleMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2 * wal.LargeBytes
		idle := newPortionBed(t, 16<<20)
		idle.queue(1, size)
		idle.flush()
		idle.takeMemory()
		busy := newDirectBed(t, Config{})
		succeed(t, second(busy.l.Close(t.Context())))
		busy.o.Partition.Index, busy.o.Workers, busy.o.host.Backing, busy.o.Events = 1, idle.o.Workers, idle.o.host.Backing, nil
		busy.open()
		defer func() { succeed(t, busy.l.Abandon()) }()
		for i, want := range []bool{false, true} {
			succeed(t, second(busy.l.Append(t.Context(), valueOf(size), AppendOptions{NoWait: true})))
			if synctest.Wait(); busy.l.buffered != want {
				t.Errorf("batch %d is in the write buffer: %t, want %t", i, !want, want)
			}
		}
	})
}

// TestWorkers_UnbufferedAppendsRarelyReclaim checks that appends which find no slot do not each make all logs
// release their memory.
func TestWorkers_UnbufferedAppendsRarelyReclaim(t *testing.T) {
	w, reclaims := ManualWorkers(), 0
	w.memory.holders.Store(4)
	for range 4 * unbufferedPerHolder {
		if w.noteUnbuffered(); w.memory.shards[0].reclaim.IsDue() {
			reclaims++
		}
		w.Run()
	}
	if reclaims != 1 {
		t.Errorf("memory was reclaimed %d times, want once", reclaims)
	}
}

// Each of many chunks that become free must not wake all of many appends, and no append may be left behind.
func TestWaitMemory_CrowdIsNotWokenForEachChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const crowd, chunks = 200, 150
		b := newDirectBed(t, Config{})
		b.back()
		succeed(t, b.l.makeWriter(t.Context()))
		others, err := b.o.host.Backing.Writer(true)
		succeed(t, err)
		var taken []*wal.Buffer
		for range chunks {
			buffer := wal.NewBuffer(nil, wal.Identity{})
			taken = append(taken, buffer)
			others.Reserve(buffer, 0, 0, 1)
		}
		var attempts, done atomic.Int32
		var isFree atomic.Bool
		for range crowd {
			go func() {
				defer done.Add(1)
				_ = b.l.admit(t.Context(), &demand{}, func() error { // It fails only when the test has.
					attempts.Add(1)
					if isFree.Load() {
						return nil
					}
					return lackMemory
				})
			}()
		}
		synctest.Wait()
		attempts.Store(0)
		for _, buffer := range taken {
			buffer.Forget()
			synctest.Wait()
		}
		if n := attempts.Load(); n > 5*crowd {
			t.Errorf("%d appends made %d attempts for %d chunks", crowd, n, chunks)
		}
		last := wal.NewBuffer(nil, wal.Identity{})
		others.Reserve(last, 0, 0, 1)
		isFree.Store(true)
		last.Forget()
		time.Sleep(time.Second)
		if n := done.Load(); n != crowd {
			t.Errorf("only %d of %d appends have noticed the last chunk", n, crowd)
		}
	})
}
