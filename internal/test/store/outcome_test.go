package store

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

// unknownOutcome returns a producer whose commit was decided while a partition kept appends
// out, so that its context ended before the result. thaw lets the partition continue.
func unknownOutcome(t *testing.T) (s *oncelog.Store, p *oncelog.Producer, tx *oncelog.Txn, thaw func()) {
	t.Helper()
	s = memStore(t, 1)
	p = newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: -1})
	tx, err := p.Begin(t.Context())
	if err == nil {
		_, err = tx.Send(t.Context(), "t", message("", "first"))
	}
	if err != nil {
		t.Fatal(err)
	}
	l, err := owner.Inside(s).Log(partition(0))
	if err != nil {
		t.Fatal(err)
	}
	owner.Inside(l).Freeze(context.Background())
	short, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := tx.Commit(short); !errors.Is(err, oncelog.ErrOutcomeUnknown) || oncelog.ClassOf(err) != oncelog.ClassUnknown {
		t.Fatalf("commit: %v, %v", err, oncelog.ClassOf(err))
	}
	return s, p, tx, owner.Inside(l).Thaw
}

// TestOutcomeUnknown checks that a decided commit is completed even if its caller gave up, and
// that another Commit, or the next Begin, returns the outcome.
func TestOutcomeUnknown(t *testing.T) {
	for name, ask := range map[string]func(*testing.T, *oncelog.Producer, *oncelog.Txn){
		"commit again": func(t *testing.T, _ *oncelog.Producer, tx *oncelog.Txn) {
			if err := tx.Commit(t.Context()); err != nil {
				t.Errorf("commit again: %v", err)
			}
			if err := tx.Commit(t.Context()); !errors.Is(err, oncelog.ErrTxnEnded) {
				t.Errorf("and again: %v", err)
			}
		},
		"begin": func(*testing.T, *oncelog.Producer, *oncelog.Txn) {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, p, tx, thaw := unknownOutcome(t)
				if err := tx.Abort(t.Context()); !errors.Is(err, oncelog.ErrOutcomeUnknown) {
					t.Errorf("abort of what may be committed: %v", err)
				}
				if _, err := tx.Send(t.Context(), "t", message("", "late")); !errors.Is(err, oncelog.ErrTxnEnded) {
					t.Errorf("send to it: %v", err)
				}
				short, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := p.Begin(short)
				for what, err := range map[string]error{"begin": err, "commit": tx.Commit(short)} {
					if !errors.Is(err, oncelog.ErrOutcomeUnknown) || !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%s that cannot wait: %v", what, err)
					}
				}
				time.AfterFunc(time.Minute, thaw)
				ask(t, p, tx) // this call waits
				err = p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
					_, err := tx.Send(ctx, "t", message("", "second"))
					return err
				})
				if err != nil {
					t.Errorf("the next transaction: %v", err)
				}
				if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"first", "second"}) {
					t.Errorf("shown are %q", got)
				}
				p.Close(t.Context())
				if err := s.Close(t.Context()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// TestCommit_NoSpace checks that records for which the device has no space are not lost, and
// that the transaction is not decided without them.
func TestCommit_NoSpace(t *testing.T) {
	mem := oncelog.NewMemFS()
	s := newStore(t, 2, oncelog.Options{FS: mem})
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", BatchBytes: 1 << 20, Linger: time.Hour})
	send := func(large, small string) *oncelog.Txn {
		t.Helper()
		tx, err := p.Begin(t.Context())
		if err == nil {
			_, err = tx.SendTo(t.Context(), partition(0), message("", large))
		}
		if err == nil {
			_, err = tx.SendTo(t.Context(), partition(1), message("", small))
		}
		if err != nil {
			t.Fatal(err)
		}
		return tx
	}
	if err := send("a", "b").Commit(t.Context()); err != nil { // creates the files
		t.Fatal(err)
	}
	large := strings.Repeat("x", 500<<10)
	tx := send(large, "c")
	mem.SetCapacity(mem.Used())
	for range 2 {
		if err := tx.Commit(t.Context()); !errors.Is(err, oncelog.ErrNoSpace) || oncelog.ClassOf(err) != oncelog.ClassRetriable {
			t.Errorf("commit on a full device: %v", err)
		}
		if got := valuesOf(t, s, oncelog.ReadCommitted); len(got) != 2 {
			t.Errorf("%d records are shown, want the first two", len(got))
		}
	}
	mem.SetCapacity(0)
	if err := tx.Commit(t.Context()); err != nil {
		t.Errorf("commit with room again: %v", err)
	}
	got := valuesOf(t, s, oncelog.ReadCommitted)
	slices.Sort(got)
	if !slices.Equal(got, []string{"a", "b", "c", large}) {
		t.Errorf("%d records are shown, want all four", len(got))
	}
}

// TestAbort_Again checks that an abort whose result came too late is requested again.
func TestAbort_Again(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memStore(t, 1)
		p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: -1})
		tx, err := p.Begin(t.Context())
		if err == nil {
			_, err = tx.Send(t.Context(), "t", message("", "x"))
		}
		if err != nil {
			t.Fatal(err)
		}
		l, err := owner.Inside(s).Log(partition(0))
		if err != nil {
			t.Fatal(err)
		}
		owner.Inside(l).Freeze(context.Background())
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := tx.Abort(short); !errors.Is(err, oncelog.ErrOutcomeUnknown) {
			t.Errorf("abort: %v", err)
		}
		owner.Inside(l).Thaw()
		time.Sleep(time.Minute)
		if err := tx.Abort(t.Context()); err != nil {
			t.Errorf("abort again: %v", err)
		}
		if err := p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
			_, err := tx.Send(ctx, "t", message("", "next"))
			return err
		}); err != nil {
			t.Errorf("the next transaction: %v", err)
		}
		if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"next"}) {
			t.Errorf("shown are %q", got)
		}
		p.Close(t.Context())
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestCommit_StrongerDurability checks a producer that requires a stronger level than the
// topics.
func TestCommit_StrongerDurability(t *testing.T) {
	o := oncelog.Options{FS: oncelog.NewMemFS(), Durability: oncelog.DurabilityOS}
	s := newStore(t, 2, o)
	p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Durability: oncelog.DurabilityFsync})
	if err := p.Transact(t.Context(), func(ctx context.Context, tx *oncelog.Txn) error {
		_, err := tx.SendTo(ctx, partition(0), message("", "a"))
		_, err2 := tx.SendTo(ctx, partition(1), message("", "b"))
		return errors.Join(err, err2, tx.SendOffsets(ctx, "g", oncelog.OffsetOf(partition(0), 1)))
	}); err != nil {
		t.Fatal(err)
	}
	o.FS = o.FS.(*oncelog.MemFS).CrashClone(vfs.CrashOptions{})
	left, err := oncelog.Open("data", o)
	if err != nil {
		t.Fatal(err)
	}
	defer left.Close(context.Background())
	got := valuesOf(t, left, oncelog.ReadCommitted)
	slices.Sort(got)
	if !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("a loss of power leaves %q", got)
	}
	wantCommitted(t, left, "g", partition(0), 1)
}

// TestClose_OngoingTransaction checks that a transaction is aborted when its producer is
// closed, also if the producer was fenced since its last record.
func TestClose_OngoingTransaction(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	o := oncelog.ProducerOptions{TransactionalID: "id"}
	begin := func(p *oncelog.Producer) *oncelog.Txn {
		t.Helper()
		tx, err := p.Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		a, err := tx.Send(t.Context(), "t", message("", "x"))
		if err == nil {
			_, err = a.Wait(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		return tx
	}
	p := newProducer(t, s, o)
	begin(p)
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if u, held, err := s.Undecided(partition(0)); held || err != nil {
		t.Errorf("after the close: %+v, %v", u, err)
	}
	p = newProducer(t, s, o)
	tx := begin(p)
	newProducer(t, s, o)
	if err := tx.Commit(t.Context()); !errors.Is(err, txn.ErrProducerFenced) {
		t.Errorf("commit: %v", err)
	}
	if _, err := p.Begin(t.Context()); !errors.Is(err, txn.ErrProducerFenced) {
		t.Errorf("begin: %v", err)
	}
}

// TestCommit_OutcomeStaysUnknown: after the producer was fenced it is impossible to find out
// whether its last commit was decided.
func TestCommit_OutcomeStaysUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, latch := latched(t)
		p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: time.Hour})
		tx := begin(t, p)
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		latch()
		unknown := func(ctx context.Context) {
			t.Helper()
			if err := tx.Commit(ctx); !errors.Is(err, oncelog.ErrOutcomeUnknown) || oncelog.ClassOf(err) != oncelog.ClassUnknown {
				t.Errorf("commit: %v", err)
			}
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		unknown(short)
		if err := s.Reopen(t.Context(), partition(0)); err != nil {
			t.Fatal(err)
		}
		newer := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "id", Linger: time.Hour})
		unknown(t.Context())
		unknown(t.Context())
		if _, err := p.Begin(t.Context()); !errors.Is(err, txn.ErrProducerFenced) || oncelog.ClassOf(err) != oncelog.ClassFatal {
			t.Errorf("begin: %v", err)
		}
		if got := valuesOf(t, s, oncelog.ReadCommitted); !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("shown are %q", got)
		}
		newer.Close(t.Context())
		p.Close(t.Context())
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestCommit_FullDevice checks that a decided transaction is completed with the space that was
// available for the decision, so that a commit never waits for more.
func TestCommit_FullDevice(t *testing.T) {
	for _, direct := range []bool{false, true} {
		for size := range 16 { // of a record, so that different appends are the last that fit
			mem := oncelog.NewMemFS()
			s := newStore(t, 1, oncelog.Options{FS: mem, Direct: direct})
			p := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: strings.Repeat("i", 1+10*size), Linger: -1})
			committed := 0
			transact := func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				return p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
					_, err := tx.Send(ctx, "t", message("", strings.Repeat("x", 1+size)))
					return err
				})
			}
			err := transact()
			for mem.SetCapacity(mem.Used()); err == nil; committed++ {
				err = transact()
			}
			if !errors.Is(err, oncelog.ErrNoSpace) || errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("direct %v, size %d: after %d transactions: %v", direct, size, committed, err)
			}
			if got := len(valuesOf(t, s, oncelog.ReadCommitted)); got != committed {
				t.Errorf("direct %v, size %d: %d records are shown after %d transactions", direct, size, got, committed)
			}
			mem.SetCapacity(0)
			if err := transact(); err != nil {
				t.Errorf("with room again: %v", err)
			}
		}
	}
}
