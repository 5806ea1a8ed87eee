package store

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestClose_TransactionsHang: background work of the coordinator may hang in a call of the file
// system. Close must still return when its context ends.
func TestClose_TransactionsHang(t *testing.T) {
	var armed atomic.Bool
	inside, release := make(chan struct{}), make(chan struct{})
	fs := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Write && strings.Contains(op.Name, "__transaction_state") && armed.Swap(false) {
			close(inside)
			<-release
		}
		return nil
	}})
	s := newStore(t, 1, oncelog.Options{FS: fs, Direct: true, Transactions: oncelog.TransactionOptions{AbortInterval: 10 * time.Millisecond}})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", TransactionTimeout: time.Second, Linger: -1})
	tx, err := p.Begin(t.Context())
	if err == nil {
		_, err = tx.Send(t.Context(), "t", message("", "x"))
	}
	if err != nil {
		t.Fatal(err)
	}
	armed.Store(true)
	<-inside // its timeout is over, and it is being aborted
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	closed := make(chan error, 1)
	go func() { closed <- s.Close(ctx) }()
	select {
	case err = <-closed:
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("close: %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Error("it hangs")
	}
	close(release)
	if err := s.Close(context.Background()); err != nil {
		t.Errorf("close again: %v", err)
	}
}

// forEachEnd runs a test in a bubble, and gives it a disk. The function end returns a context that has ended, or
// ends with the next sync.
func forEachEnd(t *testing.T, test func(t *testing.T, disk oncelog.FS, end func() context.Context)) {
	for _, how := range []string{"cancelled", "deadline passed", "cancelled meanwhile"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var atSync atomic.Pointer[context.CancelFunc]
				disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
					if cancel := atSync.Load(); cancel != nil && op.Kind == faultfs.Sync {
						(*cancel)()
					}
					return nil
				}})
				test(t, disk, func() context.Context {
					left := time.Hour
					if how == "deadline passed" {
						left = -time.Hour
					}
					ctx, cancel := context.WithTimeout(t.Context(), left)
					t.Cleanup(cancel)
					atSync.Store(&cancel)
					if how == "cancelled" {
						cancel()
					}
					return ctx
				})
			})
		})
	}
}

func TestStoreClose_ContextEnded(t *testing.T) {
	for _, isManual := range []bool{false, true} {
		forEachEnd(t, func(t *testing.T, disk oncelog.FS, end func() context.Context) {
			o := oncelog.Options{FS: disk, Manual: isManual, MemoryBytes: 4 << 20, JournalBytes: 1 << 20}
			s := newStore(t, 1, o)
			must(newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour}).Send(t.Context(), "t", message("", "a")))
			succeed(t, s.Close(end()))
			if _, err := disk.Stat("data/.kafka_cleanshutdown"); err != nil {
				t.Errorf("the stop was not clean: %v", err)
			}
			s = must(oncelog.Open("data", o))
			wantStored(t, s, "a")
			succeed(t, s.Close(t.Context()))
		})
	}
}

func TestProducerClose_ContextEnded(t *testing.T) {
	forEachEnd(t, func(t *testing.T, disk oncelog.FS, end func() context.Context) {
		s := newStore(t, 1, oncelog.Options{FS: disk, MemoryBytes: 4 << 20, JournalBytes: 1 << 20})
		transactor := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: -1})
		must(must(transactor.Begin(t.Context())).Send(t.Context(), "t", message("", "aborted")))
		p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
		must(p.Send(t.Context(), "t", message("", "a")))
		succeed(t, p.Close(end()))
		succeed(t, transactor.Close(end()))
		if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"a"}) {
			t.Errorf("committed are %q", got)
		}

		q := must(s.NewQueue(t.Context(), oncelog.QueueOptions{Group: "q", Topic: "t"}))
		must(q.Receive(t.Context()))
		succeed(t, q.Close(end()))
	})
}

func TestLogClose_ContextEnded(t *testing.T) {
	forEachEnd(t, func(t *testing.T, disk oncelog.FS, end func() context.Context) {
		l := must(log.Open("log", log.Options{FS: disk}))
		must(l.Append(t.Context(), recordsOf(batch.Plain, "a"), log.AppendOptions{NoWait: true}))
		succeed(t, errorOf(l.Close(end())))
	})
}

func TestStoreClose_ContextEndedAndDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		resume := make(chan struct{})
		disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
			if strings.Contains(op.Name, "cleanshutdown") && hangs.Load() {
				<-resume
			}
			return nil
		}})
		s := newStore(t, 1, oncelog.Options{FS: disk})
		hangs.Store(true)
		began := time.Now()
		if err := s.Close(ended()); !errors.Is(err, context.Canceled) || time.Since(began) >= time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		close(resume)
		succeed(t, s.Close(context.Background()))
	})
}
