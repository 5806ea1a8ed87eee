package log

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// hangRoll starts an append that blocks while it renames the prepared segment. The log has two records before.
// finish lets that append continue, and returns its error.
func hangRoll(t *testing.T, level Durability) (b *bed, finish func() error) {
	b, fsys := newHangingBed(t, Config{Durability: level, SegmentBytes: 64 << 10})
	b.append(valueOf(40 << 10))
	b.append(valueOf(40 << 10))
	succeed(t, b.l.maintain())
	synctest.Wait()
	entered, released, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	hang := sync.OnceFunc(func() { close(entered); <-released })
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Rename {
			hang()
		}
		return nil
	}})
	go func() {
		_, err := b.l.Append(context.Background(), valueOf(40<<10), AppendOptions{})
		result <- err
	}()
	<-entered
	finish = sync.OnceValue(func() error { close(released); return <-result })
	if !b.l.appendMu.TryLock() {
		t.Fatalf("the append lock is held during a roll, which returned %v", finish())
	}
	b.l.appendMu.Unlock()
	return b, finish
}

func TestRoll_OthersCanGiveUpMeanwhile(t *testing.T) {
	for _, level := range []Durability{DurabilityFsync, DurabilityOS} {
		synctest.Test(t, func(t *testing.T) {
			b, finish := hangRoll(t, level)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := b.l.Append(ctx, valueOf(10), AppendOptions{}); !errors.Is(err, ctx.Err()) || err == nil || errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("%v: an append during a roll returned %v, want a refusal by its context", level, err)
			}
			succeed(t, finish())
			if a := b.append(valueOf(10)); a.BaseOffset != 3 {
				t.Errorf("%v: the next append got offset %d, want 3", level, a.BaseOffset)
			}
		})
	}
}

func TestRoll_IsAwaitedByAMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangRoll(t, DurabilityFsync)
		result := make(chan error)
		go func() {
			_, err := b.l.AppendMarker(t.Context(), batch.Marker{Producer: batch.Producer{ID: 1}}, MarkerOptions{Try: true})
			result <- err
		}()
		synctest.Wait()
		succeed(t, finish())
		succeed(t, <-result)
	})
}

func TestRoll_KeepsItsPreparedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangRoll(t, DurabilityFsync)
		b.l.maintainMu.Lock()
		err := b.l.releasePrepared()
		b.l.maintainMu.Unlock()
		succeed(t, errors.Join(err, finish()))
	})
}

func TestRoll_IsAwaitedByALeaderThatResigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangRoll(t, DurabilityFsync)
		var end atomic.Int64
		go func() {
			inside{b.l}.AwaitAppends()
			end.Store(b.l.Frontiers().LogEnd)
		}()
		synctest.Wait()
		succeed(t, finish())
		if synctest.Wait(); end.Load() != 3 {
			t.Errorf("AwaitAppends returned with the log end at %d, want 3", end.Load())
		}
	})
}

func TestRoll_EndsWithItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, finish := hangRoll(t, DurabilityFsync)
		abandoned := make(chan error)
		go func() { abandoned <- b.l.Abandon() }()
		for !b.l.life.is(stageClosed) { // Abandon then waits for a mutex, which synctest.Wait does not notice.
			runtime.Gosched()
		}
		if err := finish(); !errors.Is(err, ErrClosed) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("the append returned %v, want a refusal with ErrClosed", err)
		}
		succeed(t, <-abandoned)
	})
}
