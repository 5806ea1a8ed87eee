package store

import (
	"context"
	"errors"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// closedWindow is a store whose journal hangs in a write, with a large append in that run and another one before the window.
type closedWindow struct {
	store   *oncelog.Store
	mem     *vfs.Mem
	resume  chan error // The hanging write, and all later ones, get its value.
	first   chan error
	waiting chan error
}

func newClosedWindow(ctx context.Context, t *testing.T) *closedWindow {
	const windowBytes = 1000
	mem := vfs.NewMem()
	mem.SetTuning(vfs.Tuning{WindowBytes: windowBytes})
	fsys := faultfs.New(mem, faultfs.Plan{})
	w := &closedWindow{mem: mem, resume: make(chan error), first: make(chan error, 1), waiting: make(chan error, 1)}
	w.store = newStore(t, 1, oncelog.Options{FS: fsys, JournalBytes: 1 << 20})
	mustAppend(t, w.store, partition(0), "small")
	synctest.Wait()
	result := sync.OnceValue(func() error { return <-w.resume })
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Write && strings.HasSuffix(op.Name, "oncelog.journal") {
			return result()
		}
		return nil
	}})
	appendLarge := func(ctx context.Context, done chan error) {
		_, err := w.store.Append(ctx, partition(0), recordOf(t, strings.Repeat("x", windowBytes)), oncelog.AppendOptions{})
		done <- err
	}
	go appendLarge(t.Context(), w.first)
	synctest.Wait()
	go appendLarge(ctx, w.waiting)
	synctest.Wait()
	// A small append passes the one that waits.
	a, err := w.store.Append(t.Context(), partition(0), recordOf(t, "small"), oncelog.AppendOptions{NoWait: true})
	if err != nil || a.BaseOffset != 2 {
		t.Fatalf("the small append has the offset %d, want 2: %v", a.BaseOffset, err)
	}
	return w
}

func TestWindow_OpensAfterTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newClosedWindow(t.Context(), t)
		w.resume <- nil
		if err := errors.Join(<-w.first, <-w.waiting); err != nil {
			t.Fatal(err)
		}
		if got := valuesOf(t, w.store, oncelog.ReadUncommitted); len(got) != 4 || got[2] != "small" {
			t.Errorf("the log has %.10q", got)
		}
	})
}

func TestWindow_WaitEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := newClosedWindow(ctx, t)
		cancel()
		if err := <-w.waiting; !errors.Is(err, context.Canceled) || errors.Is(err, oncelog.ErrOutcomeUnknown) {
			t.Errorf("the append that has no place returns %v", err)
		}
		w.resume <- nil
	})
}

func TestWindow_WaitEndsIfTheJournalCannotWrite(t *testing.T) {
	for cause, want := range map[error]error{syscall.EIO: oncelog.ErrLatched, syscall.ENOSPC: oncelog.ErrNoSpace} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			w := newClosedWindow(ctx, t)
			w.resume <- cause
			if err := <-w.waiting; !errors.Is(err, want) || ctx.Err() != nil {
				t.Errorf("after %v, the append returns %v, want %v", cause, err, want)
			}
		})
	}
}

func TestWindow_WaitEndsWithClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newClosedWindow(t.Context(), t)
		closed := make(chan error)
		go func() { closed <- w.store.Close(t.Context()) }()
		synctest.Wait()
		w.resume <- nil
		if err := errors.Join(<-closed, <-w.first); err != nil {
			t.Fatal(err)
		}
		want := 4
		if err := <-w.waiting; errors.Is(err, oncelog.ErrClosed) && !errors.Is(err, oncelog.ErrOutcomeUnknown) {
			want = 3
		} else if err != nil {
			t.Fatal(err)
		}
		s, err := oncelog.Open("data", oncelog.Options{FS: w.mem})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close(t.Context())
		if got := valuesOf(t, s, oncelog.ReadUncommitted); len(got) != want {
			t.Errorf("the log has %.10q, want %d records", got, want)
		}
	})
}
