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

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestWatch_StopTwice: the second Stop does not remove the next user of the
// waiter's place in the list.
func TestWatch_StopTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, Config{})
		var w Watch
		w.Start(b.l, FrontierHighWatermark, 0, make(chan int, 1), 0)
		w.Stop()
		w.Stop()
		done := make(chan error, 1)
		go func() { done <- b.l.Wait(t.Context(), FrontierHighWatermark, 1) }()
		synctest.Wait()
		b.append(plain(1, "x"))
		synctest.Wait()
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
		default:
			t.Errorf("not woken at %+v", b.l.Frontiers())
			_ = b.l.Abandon()
			<-done
		}
	})
}

// TestAbandon_FlushDue: a flush that was due when the log was abandoned does not report an
// I/O error.
func TestAbandon_FlushDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, Config{})
		if _, err := b.l.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		w := NewWorkers(1)
		defer w.Close()
		var latched atomic.Int32
		b.o.Workers, b.o.Events = w, func(e Event) {
			if e.Kind == EventLatched {
				latched.Add(1)
			}
		}
		b.open()
		if _, err := b.l.Append(t.Context(), plain(1, "x"), AppendOptions{NoWait: true}); err != nil {
			t.Fatal(err)
		}
		if err := b.l.Abandon(); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(2 * wal.FlushInterval)
		if latched.Load() > 0 || b.l.Failed() != nil {
			t.Errorf("latched: %v", b.l.Failed())
		}
		if err := b.l.writeBack(true); err != ErrClosed {
			t.Errorf("write back: %v", err)
		}
	})
}

// TestAppend_StrongerLevelWithNoWait: an append with a stronger durability than its topic
// is flushed, even if no caller waits for it yet.
func TestAppend_StrongerLevelWithNoWait(t *testing.T) {
	for _, backed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newDirectBed(t, Config{Durability: DurabilityOS})
			if backed {
				b.back()
			} else {
				w := NewWorkers(1)
				defer w.Close()
				b.o.Workers = w
				b.reopen()
			}
			b.append(plain(1, "x"))
			a, err := b.l.Append(t.Context(), plain(1, "x"), AppendOptions{NoWait: true, Durability: DurabilityFsync})
			if err != nil {
				t.Fatal(err)
			}
			synctest.Sleep(2 * wal.FlushInterval)
			if f := b.l.Frontiers(); f.Durable <= a.LastOffset {
				t.Errorf("backed %v: %+v, appended at %d", backed, f, a.LastOffset)
				_ = b.l.Abandon()
			}
			if err := b.l.Wait(t.Context(), FrontierDurable, a.LastOffset+1); err != nil && !t.Failed() {
				t.Error(err)
			}
		})
	}
}

// TestAwait checks that Await makes an append visible at once, though its caller did not wait
// and nothing else flushes.
func TestAwait(t *testing.T) {
	eitherWay(t, Config{Durability: DurabilityFsync}, func(t *testing.T, b *bed) {
		a, err := b.l.Append(t.Context(), plain(3, "x"), AppendOptions{NoWait: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := b.l.Await(t.Context(), a.LastOffset+1, DurabilityDefault); err != nil {
			t.Fatal(err)
		}
		if f := b.l.Frontiers(); f.HighWatermark != 3 || f.Durable != 3 {
			t.Errorf("frontiers %+v", f)
		}
		if err := b.l.Await(t.Context(), 4, DurabilityDefault); !errors.Is(err, ErrTruncated) {
			t.Errorf("behind the log end: %v", err)
		}
	})
}

// TestAwait_Strengthened checks that records are durable only if Await asks for that level.
func TestAwait_Strengthened(t *testing.T) {
	eitherWay(t, Config{Durability: DurabilityOS}, func(t *testing.T, b *bed) {
		end := b.append(plain(1, "x")).LastOffset + 1
		for _, c := range []struct {
			level Durability
			want  int64
		}{{DurabilityDefault, 0}, {DurabilityFsync, end}} {
			if err := b.l.Await(t.Context(), end, c.level); err != nil {
				t.Fatal(err)
			}
			if f := b.l.Frontiers(); f.HighWatermark != end || f.Durable != c.want {
				t.Errorf("level %s: frontiers %+v, want durable %d", c.level, f, c.want)
			}
		}
	})
}

func TestAwait_ContextEnds(t *testing.T) {
	b := newDirectBed(t, Config{Durability: DurabilityFsync})
	if _, err := b.l.Append(t.Context(), plain(1, "x"), AppendOptions{NoWait: true}); err != nil {
		t.Fatal(err)
	}
	b.l.flushMu.Lock() // a flush that never ends
	defer b.l.flushMu.Unlock()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := b.l.Await(ctx, 1, DurabilityDefault); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("%v, want that it is not known", err)
	}
}

// TestAppendMarker_Try checks that a marker with Try returns ErrBusy while appends are kept
// out, and that one without it waits.
func TestAppendMarker_Try(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, Config{})
		m := batch.Marker{Producer: batch.Producer{ID: 1}, Timestamp: b.now.UnixMilli()}
		owner.Inside(b.l).Freeze(context.Background())
		if _, err := b.l.AppendMarker(t.Context(), m, MarkerOptions{Try: true}); !errors.Is(err, ErrBusy) {
			t.Errorf("%v, want that it is busy", err)
		}
		done := make(chan error, 1)
		go func() {
			_, err := b.l.AppendMarker(t.Context(), m, MarkerOptions{})
			done <- err
		}()
		synctest.Wait()
		if end := b.l.Frontiers().LogEnd; end != 0 {
			t.Errorf("the log ends at %d meanwhile", end)
		}
		owner.Inside(b.l).Thaw()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if a, err := b.l.AppendMarker(t.Context(), m, MarkerOptions{Try: true}); err != nil || a.BaseOffset != 1 {
			t.Errorf("then %+v, %v", a, err)
		}
	})
}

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

// TestStalled checks the reason and start that are reported for each kind of wait.
func TestStalled(t *testing.T) {
	for on, keep := range map[storage.WaitsFor]func(l *Log) (release func()){
		storage.WaitsForFlush: func(l *Log) func() {
			l.flushMu.Lock() // a flush that the device does not finish
			return l.flushMu.Unlock
		},
		storage.WaitsForThaw: func(l *Log) func() {
			owner.Inside(l).Freeze(context.Background())
			return owner.Inside(l).Thaw
		},
	} {
		t.Run(on.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newDirectBed(t, Config{})
				b.append(plain(1, "first"))
				var reader Watch // a reader that waits for new records does not count
				reader.Start(b.l, FrontierHighWatermark, b.l.Frontiers().HighWatermark, make(chan int, 1), 0)
				defer reader.Stop()
				release := keep(b.l)
				result := ended(t, context.Background(), b.l)
				if err := result(); err != nil {
					t.Fatal(err)
				}
				for _, now := range []time.Duration{time.Second, 7 * time.Second} {
					if got, since := b.l.stalledOn(now); got != on || since != time.Second {
						t.Errorf("at %v it waits for %v since %v", now, got, since)
					}
				}
				release()
				if err := result(); err != nil {
					t.Fatal(err)
				}
				if got, _ := b.l.stalledOn(8 * time.Second); got != storage.WaitsForNothing {
					t.Errorf("after the end it waits for %v", got)
				}
			})
		})
	}
}

// TestAbandon_WaitsForLargeWrite holds back the write of a large append, which runs without the
// append lock. After Abandon it would overwrite what a reopened log has acknowledged at that position.
func TestAbandon_WaitsForLargeWrite(t *testing.T) {
	b, fsys := newHangingBed(t, Config{Durability: DurabilityFsync})
	b.append(valueOf(10))
	abandoned, entered := make(chan error, 1), make(chan struct{})
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind != faultfs.Write || !strings.HasSuffix(op.Name, ".log") || op.Pos == 0 { // The small batch is at 0.
			return nil
		}
		close(entered)
		time.Sleep(50 * time.Millisecond) // Only an Abandon that does not wait needs this time.
		if len(abandoned) > 0 {
			t.Error("Abandon returned before the write")
		}
		return nil
	}})
	appended := make(chan error)
	go func() {
		_, err := b.l.Append(t.Context(), valueOf(unbufferedBytes), AppendOptions{})
		appended <- err
	}()
	<-entered
	abandoned <- b.l.Abandon()
	if err := <-appended; err != nil && !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("the append returned %v, want success or an unknown outcome", err)
	}
	if err := <-abandoned; err != nil {
		t.Error(err)
	}
}
