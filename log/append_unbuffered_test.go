package log

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log/internal/appendlock"
)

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
