package log

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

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
