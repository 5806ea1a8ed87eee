package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/txn"
)

// begin begins a transaction with one record in the log and one that is not appended yet.
func begin(t *testing.T, p *oncelog.Producer) *oncelog.Txn {
	t.Helper()
	tx, err := p.Begin(t.Context())
	if err == nil {
		_, err = tx.SendTo(t.Context(), partition(0), message("", "a"))
	}
	if err == nil {
		err = p.Flush(t.Context())
	}
	if err == nil {
		_, err = tx.SendTo(t.Context(), partition(0), message("", "b"))
	}
	if err != nil {
		t.Fatal(err)
	}
	return tx
}

func ended() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// latched returns a store, and a function that makes appends to partition 0 fail until it is
// reopened.
func latched(t *testing.T) (s *oncelog.Store, latch func()) {
	fsys := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
	s = newStore(t, 2, oncelog.Options{FS: fsys, MemoryBytes: 8 << 20})
	return s, func() {
		t.Helper()
		fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{
			Kinds: []faultfs.Kind{faultfs.Write}, Match: func(op faultfs.Op) bool { return strings.Contains(op.Name, "t-0") },
		}}})
		large := recordsOf(batch.Plain, strings.Repeat("x", 400<<10)) // too large for this write buffer
		if _, err := s.Append(t.Context(), partition(0), large, oncelog.AppendOptions{}); !errors.Is(err, oncelog.ErrLatched) {
			t.Fatalf("got %v", err)
		}
	}
}

// TestAbort_IsFinal: an abort that failed has dropped the unsent records, so the transaction
// must not be committed.
func TestAbort_IsFinal(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: time.Hour})
	tx := begin(t, p)
	if err := tx.Abort(ended()); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if err := tx.Commit(t.Context()); !errors.Is(err, oncelog.ErrTxnEnded) {
		t.Errorf("commit after abort: %v", err)
	}
	if _, err := tx.Send(t.Context(), "t", message("", "c")); !errors.Is(err, oncelog.ErrTxnEnded) {
		t.Errorf("send after abort: %v", err)
	}
	if err := begin(t, p).Commit(t.Context()); err != nil { // which ends the previous transaction
		t.Fatal(err)
	}
	if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("shown are %q", got)
	}
}

// TestFlush_InTransaction checks that Flush returns what was lost, and that Commit returns it
// too.
func TestFlush_InTransaction(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	tx := begin(t, p)
	if _, err := tx.Send(t.Context(), "t", message("", strings.Repeat("x", 2<<20))); !errors.Is(err, oncelog.ErrAbortNeeded) {
		t.Errorf("send: %v", err)
	}
	if err := p.Flush(t.Context()); !errors.Is(err, batch.ErrTooLarge) {
		t.Errorf("flush: %v", err)
	}
	if err := tx.Commit(t.Context()); !errors.Is(err, oncelog.ErrAbortNeeded) {
		t.Errorf("commit: %v", err)
	}
}

// TestTransact_PartitionUnavailable checks that an abort whose markers cannot be written is
// left to the next transaction, and delays neither Transact nor Close.
func TestTransact_PartitionUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, latch := latched(t)
		p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: time.Hour})
		failed := errors.New("failed")
		send := func(value string, end func() error) error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			return p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
				a, err := tx.SendTo(ctx, partition(0), message("", value))
				if err == nil {
					_, err = a.Wait(ctx)
				}
				return errors.Join(err, end())
			})
		}
		if err := send("a", func() error { latch(); return failed }); !errors.Is(err, failed) || oncelog.ClassOf(err) != oncelog.ClassFatal {
			t.Errorf("got %v", err)
		}
		if err := send("b", func() error { return nil }); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		if err := s.Reopen(t.Context(), partition(0)); err != nil {
			t.Fatal(err)
		}
		if err := send("c", func() error { return nil }); err != nil {
			t.Error(err)
		}
		if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"c"}) {
			t.Errorf("shown are %q", got)
		}
		if err := send("d", func() error { latch(); return failed }); !errors.Is(err, failed) {
			t.Errorf("got %v", err)
		}
		if err := p.Close(t.Context()); err != nil {
			t.Error(err)
		}
		s.Close(t.Context())
	})
}

// TestProducer_WaitEndsDuringCommit checks that calls that wait for a commit in progress return
// when their context ends.
func TestProducer_WaitEndsDuringCommit(t *testing.T) {
	s, latch := latched(t)
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	tx := begin(t, p)
	if err := p.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	latch()
	committed := make(chan error)
	go func() { committed <- tx.Commit(context.Background()) }()
	within := func(do func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		return do(ctx)
	}
	for within(p.Flush) == nil {
		// the commit has not begun
	}
	for what, do := range map[string]func(context.Context) error{
		"close": p.Close,
		"begin": func(ctx context.Context) error { _, err := p.Begin(ctx); return err },
		"send":  func(ctx context.Context) error { _, err := tx.Send(ctx, "t", message("", "x")); return err },
	} {
		if err := within(do); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := within(tx.Commit); !errors.Is(err, oncelog.ErrOutcomeUnknown) {
		t.Errorf("commit: %v", err)
	}
	if err := s.Reopen(t.Context(), partition(0)); err != nil {
		t.Fatal(err)
	}
	if err := <-committed; err != nil {
		t.Error(err)
	}
}

// TestClose_Again checks that a second Close does what the first could not do.
func TestClose_Again(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
	if _, err := p.Send(t.Context(), "t", message("", "x")); err != nil {
		t.Fatal(err)
	}
	q := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	begin(t, q)
	for _, p := range []*oncelog.Producer{p, q} {
		if err := p.Close(wait.Spent()); !errors.Is(err, context.Canceled) {
			t.Errorf("close: %v", err)
		}
		if err := p.Close(t.Context()); err != nil {
			t.Errorf("close again: %v", err)
		}
	}
	// Close waits only for the decision to abort. ReadTopic waits for its marker, but not until the transaction times out.
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	check(s.ReadTopic(ctx, "t", func(*oncelog.Record) error { return nil }))
	if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"x"}) {
		t.Errorf("shown are %q", got)
	}
}

// TestTransaction checks that the records of a transaction are visible in all partitions after
// its commit, and never if it is aborted.
func TestTransaction(t *testing.T) {
	s := newStore(t, 3, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: -1})
	var want []string
	for n := range 12 {
		tx, err := p.Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for i := range 5 {
			if _, err := tx.SendTo(t.Context(), partition(i%3), message("", fmt.Sprintf("%02d-%d", n, i))); err != nil {
				t.Fatal(err)
			}
		}
		if got := valuesOf(t, s, oncelog.ReadCommitted); len(got) != len(want) {
			t.Errorf("%d records are shown before the end of transaction %d, want %d", len(got), n, len(want))
		}
		if n%3 == 1 {
			err = tx.Abort(t.Context())
		} else {
			err = tx.Commit(t.Context())
			for i := range 5 {
				want = append(want, fmt.Sprintf("%02d-%d", n, i))
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		got := valuesOf(t, s, oncelog.ReadCommitted)
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Fatalf("shown are %q, want %q", got, want)
		}
	}
	if got := len(valuesOf(t, s, oncelog.ReadUncommitted)); got != 60 {
		t.Errorf("%d records are in the logs, want 60", got)
	}
}

// TestTransaction_Empty checks that empty transactions write nothing to any log.
func TestTransaction_Empty(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	if err := p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
		_, err := tx.Send(ctx, "t", message("", "x"))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	before := p.ID()
	for i := range 4 {
		tx, err := p.Begin(t.Context())
		if err == nil && i%2 == 0 {
			err = tx.Commit(t.Context())
		} else if err == nil {
			err = tx.Abort(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if p.ID() != before {
		t.Errorf("the producer is %v, was %v", p.ID(), before)
	}
}

// TestTransact checks that Transact aborts if the function fails or panics, and commits
// otherwise.
func TestTransact(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	send := func(value string, end func() error) error {
		return p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			if _, err := tx.Send(ctx, "t", message("", value)); err != nil {
				return err
			}
			return end()
		})
	}
	failed := errors.New("failed")
	if err := send("a", func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if err := send("b", func() error { return failed }); !errors.Is(err, failed) {
		t.Errorf("got %v", err)
	}
	func() {
		defer func() {
			if recover() == nil {
				t.Error("the panic is gone")
			}
		}()
		_ = send("c", func() error { panic("c") })
	}()
	if err := send("d", func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"a", "d"}) {
		t.Errorf("shown are %q", got)
	}
}

// TestTransaction_Timeout checks that the transaction is aborted, its producer is fenced, and
// readers continue.
func TestTransaction_Timeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memStore(t, 1)
		p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", TransactionTimeout: 5 * time.Second})
		tx, err := p.Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tx.Send(t.Context(), "t", message("", "late")); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(time.Minute)
		appendValues(t, s, 0, "other")
		if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"other"}) {
			t.Errorf("shown are %q", got)
		}
		if err := tx.Commit(t.Context()); !errors.Is(err, txn.ErrProducerFenced) || !strings.Contains(err.Error(), "timeout") {
			t.Errorf("commit: %v", err)
		}
		p.Close(t.Context())
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// Transact must return no error for a committed transaction, because programs repeat it after an error.
func TestTransact_FunctionEndsTransaction(t *testing.T) {
	s := memStore(t, 1)
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id"})
	transact := func(value string, end func(*oncelog.Txn, context.Context) error) error {
		return p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			_, err := tx.Send(ctx, "t", message("", value))
			return errors.Join(err, end(tx, ctx))
		})
	}
	if err := transact("committed", (*oncelog.Txn).Commit); err != nil {
		t.Errorf("Transact after Commit returns %v", err)
	}
	wantIs(t, transact("aborted", (*oncelog.Txn).Abort), oncelog.ErrTxnEnded)
	wantRecords(t, newReader(t, s, oncelog.ReaderOptions{Topic: "t", Isolation: oncelog.ReadCommitted}), "0:0=committed")
}
