package log

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// parked starts a wait in a synctest bubble, and returns the channel for its result once it is blocked.
// The context of the wait ends after a minute.
func parked(t *testing.T, wait func(context.Context) error) <-chan error {
	t.Helper()
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		done <- wait(ctx)
	}()
	if synctest.Wait(); len(done) > 0 {
		t.Fatalf("the call did not wait, and returned %v", <-done)
	}
	return done
}

// TestAwait_TruncatedBeforeVisible truncates records that wait only for the high watermark. Other records
// at their offsets must not acknowledge them, and the records that remain must still be acknowledged.
func TestAwait_TruncatedBeforeVisible(t *testing.T) {
	for _, level := range []Durability{DurabilityOS, DurabilityFsync} {
		for _, replaced := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				b := newBed(t, Config{Durability: level})
				b.o.Replicated = true
				b.reopen()
				b.append(plain(1, "kept"))
				b.append(plain(1, "removed"))
				kept := parked(t, func(ctx context.Context) error { return b.l.Await(ctx, 1, level) })
				removed := parked(t, func(ctx context.Context) error { return b.l.Await(ctx, 2, level) })
				succeed(t, b.l.Truncate(t.Context(), 1))
				if replaced {
					b.append(plain(1, "other"))
				}
				b.l.AdvanceHighWatermark(2)
				succeed(t, <-kept)
				if err := <-removed; !errors.Is(err, ErrTruncated) {
					t.Errorf("level %s, replaced %t: got %v, want ErrTruncated", level, replaced, err)
				}
			})
		}
	}
}

// TestWait_FlushLacksDescriptor checks that the background flush of an append with NoWait is repeated.
func TestWait_FlushLacksDescriptor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{Durability: DurabilityFsync})
		faults := faultfs.New(b.fs, faultfs.Plan{})
		b.o.FS, b.o.Workers = faults, NewWorkers(1)
		defer b.o.Workers.Close()
		b.reopen()
		b.append(plain(1, "first"))
		faults.SetPlan(faultfs.FailFrom(0, syscall.EMFILE, faultfs.SyncDir))
		succeed(t, b.l.Roll())
		succeed(t, second(b.l.Append(t.Context(), plain(1, "second"), AppendOptions{NoWait: true})))
		time.Sleep(10 * time.Second)
		durable := parked(t, func(ctx context.Context) error { return b.l.Wait(ctx, FrontierDurable, 2) })
		faults.SetPlan(faultfs.Plan{})
		succeed(t, <-durable)
	})
}

// TestWait_FlusherLeaves lets the first waiter for the flush lock leave without a flush, as it does after a
// truncation. The second one must flush.
func TestWait_FlusherLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{Durability: DurabilityOS})
		b.append(plain(1, "x"))
		b.l.flushMu.Lock()
		left := parked(t, func(ctx context.Context) error {
			next := wait.ErrBlocked
			return b.l.until(ctx, &condition{signals: signals{&b.l.flushMu.released}}, func() (err error) {
				err, next = next, nil
				return err
			})
		})
		synced := parked(t, b.l.Sync)
		b.l.flushMu.Unlock()
		succeed(t, errors.Join(<-left, <-synced))
	})
}

// TestWait_FlushOfWaiterLacksDescriptor checks that a waiter gets the error of its flush, on whichever goroutine
// that runs, and that its records become durable afterwards although no caller flushes them.
func TestWait_FlushOfWaiterLacksDescriptor(t *testing.T) {
	for _, canEnd := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newDirectBed(t, Config{Durability: DurabilityFsync})
			faults := faultfs.New(b.fs, faultfs.Plan{})
			b.o.FS, b.o.Workers = faults, NewWorkers(1)
			defer b.o.Workers.Close()
			b.reopen()
			b.l.unsyncedNames.Add(1) // as after a roll, but without a seal, which would flush too
			faults.SetPlan(faultfs.FailFrom(0, syscall.EMFILE, faultfs.SyncDir))
			ctx := context.Background()
			if canEnd {
				ctx = t.Context()
			}
			if _, err := b.l.Append(ctx, plain(1, "x"), AppendOptions{}); !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, syscall.EMFILE) {
				t.Fatalf("got %v, want an unknown outcome for lack of a descriptor", err)
			}
			durable := parked(t, func(ctx context.Context) error { return b.l.Wait(ctx, FrontierDurable, 1) })
			faults.SetPlan(faultfs.Plan{})
			succeed(t, <-durable)
		})
	}
}

// TestWorkers_SealIsRepeated checks that a segment is sealed after a shortage, without a checkpoint or another roll.
func TestWorkers_SealIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{Durability: DurabilityOS})
		faults := faultfs.New(b.fs, faultfs.Plan{})
		b.o.FS, b.o.Workers = faults, NewWorkers(1)
		defer b.o.Workers.Close()
		b.reopen()
		b.append(plain(1, "x"))
		faults.SetPlan(faultfs.FailFrom(0, syscall.EMFILE, faultfs.SyncDir))
		succeed(t, b.l.Roll())
		for _, want := range []int32{1, 0} {
			if time.Sleep(10 * time.Second); b.l.unsealed.Load() != want {
				t.Errorf("%d segments wait to be sealed, want %d", b.l.unsealed.Load(), want)
			}
			faults.SetPlan(faultfs.Plan{})
		}
	})
}

// TestWait_StartMovesDespiteError checks that waiters learn of a new log start even if the leader epochs
// cannot be written afterwards.
func TestWait_StartMovesDespiteError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{})
		faults := faultfs.New(b.fs, faultfs.Plan{})
		b.o.FS = faults
		b.reopen()
		b.append(plain(2, "x"))
		moved := parked(t, func(ctx context.Context) error { return b.l.Wait(ctx, FrontierLogStart, 1) })
		faults.SetPlan(faultfs.Plan{Hook: func(faultfs.Op) error {
			if b.l.Frontiers().LogStart > 0 {
				return syscall.EIO
			}
			return nil
		}})
		if _, err := b.l.DeleteRecords(t.Context(), 1); !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v, want the error of the disk", err)
		}
		succeed(t, <-moved)
	})
}

// TestAwait_TruncatedBeforeTheCall checks that Await does not wait for records that are already gone.
func TestAwait_TruncatedBeforeTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		b := newBed(t, Config{Durability: DurabilityOS})
		b.o.Replicated = true
		b.reopen()
		b.append(plain(1, "removed"))
		succeed(t, b.l.Truncate(ctx, 0))
		if err := b.l.Await(ctx, 1, DurabilityDefault); !errors.Is(err, ErrTruncated) {
			t.Errorf("got %v, want ErrTruncated", err)
		}
	})
}

// TestRun_FlushLacksDescriptor checks that manual workers repeat a flush in their next run.
func TestRun_FlushLacksDescriptor(t *testing.T) {
	b := newDirectBed(t, Config{Durability: DurabilityFsync})
	faults := faultfs.New(b.fs, faultfs.Plan{})
	b.o.FS, b.o.Workers = faults, ManualWorkers()
	b.reopen()
	b.append(plain(1, "first"))
	succeed(t, b.l.Roll())
	succeed(t, second(b.l.Append(t.Context(), plain(1, "second"), AppendOptions{NoWait: true})))
	for i, plan := range []faultfs.Plan{faultfs.FailFrom(0, syscall.EMFILE, faultfs.SyncDir), {}} {
		faults.SetPlan(plan)
		b.o.Workers.Run()
		if got, want := b.l.Frontiers().Durable, int64(i+1); got != want {
			t.Errorf("after run %d, %d records are durable, want %d", i+1, got, want)
		}
	}
}
