package store

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// TestAppend_ConflictCanBeRead checks that after an UnexpectedEndError the records in the way
// can be read, so that a writer that reads on and decides again does not spin.
func TestAppend_ConflictCanBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1, oncelog.Options{})
		if _, err := s.Append(t.Context(), partition(0), recordsOf(batch.Plain, "other"), oncelog.AppendOptions{NoWait: true}); err != nil {
			t.Fatal(err)
		}
		p, err := s.Find(partition(0))
		if err != nil {
			t.Fatal(err)
		}
		if f, err := p.Offsets(); err != nil || f.HighWatermark != 0 {
			t.Fatalf("the other record can be read already: %+v, %v", f, err)
		}
		_, err = p.Append(t.Context(), recordsOf(batch.Plain, "own"), oncelog.AppendOptions{Expect: oncelog.ExpectOffset(0)})
		if end, refused := errors.AsType[*oncelog.UnexpectedEndError](err); !refused || end.End != 1 {
			t.Errorf("%v, want an UnexpectedEndError with End 1", err)
		}
		if f, err := p.Offsets(); err != nil || f.HighWatermark != 1 {
			t.Errorf("the other record cannot be read: %+v, %v", f, err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestTxn_Expect checks that of two transactions based on the same records one fails, and that
// the next one of that producer sees the records in the way.
func TestTxn_Expect(t *testing.T) {
	s := newStore(t, 2, oncelog.Options{})
	one := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "one"})
	two := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "two"})
	decide := func(p *oncelog.Producer, at int64) error {
		return p.Transact(t.Context(), func(ctx context.Context, x *oncelog.Txn) error {
			if err := x.Expect(ctx, partition(0), at); err != nil {
				return err
			}
			for i := range 2 {
				if _, err := x.SendTo(ctx, partition(i), message("", "v")); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := decide(one, 0); err != nil {
		t.Fatal(err)
	}
	err := decide(two, 0)
	if !errors.Is(err, oncelog.ErrUnexpectedEnd) || oncelog.ClassOf(err) != oncelog.ClassAbortable {
		t.Fatalf("%v, want an abortable ErrUnexpectedEnd", err)
	}
	if got := len(valuesOf(t, s, oncelog.ReadCommitted)); got != 2 {
		t.Errorf("%d records are committed, want the 2 of the first transaction", got)
	}
	r, err := s.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{partition(0)}, Isolation: oncelog.ReadCommitted})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for _, err := range r.Records(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
	}
	at, _ := r.Position(partition(0))
	if err := decide(two, at); err != nil {
		t.Errorf("decide again, at %d: %v", at, err)
	}
}

func TestClassOf_Nil(t *testing.T) {
	if c := oncelog.ClassOf(nil); c != oncelog.ClassNone || c.String() != "none" {
		t.Errorf("the class of no error is %s", c)
	}
}
