package log

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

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
