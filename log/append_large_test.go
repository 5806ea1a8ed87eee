package log

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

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
