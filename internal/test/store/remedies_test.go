package store

import (
	"errors"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/txn"
)

// wantRemedy checks that an error is of a kind, and that its text has a remedy once.
func wantRemedy(t *testing.T, err, kind error, remedy string) {
	t.Helper()
	if !errors.Is(err, kind) || strings.Count(err.Error(), remedy) != 1 {
		t.Errorf("got %v, want %q with the words %q", err, kind, remedy)
	}
}

func TestRemedy_RecordTooLarge(t *testing.T) {
	p := newProducer(t, newStore(t, 1, oncelog.Options{}), oncelog.ProducerOptions{})
	_, err := p.SendTo(t.Context(), partition(0), oncelog.Message{Value: make([]byte, 2<<20)})
	wantRemedy(t, err, batch.ErrTooLarge, "raise BatchBytesMax")
}

func TestRemedy_BytesThatAreNoBatch(t *testing.T) {
	s := newStore(t, 1, oncelog.Options{})
	for text, kind := range map[string]error{"apples": batch.ErrInvalidRecord, strings.Repeat("apples and pears ", 9): batch.ErrCorrupt} {
		_, err := s.Append(t.Context(), partition(0), []byte(text), oncelog.AppendOptions{})
		wantRemedy(t, err, kind, "not a record batch")
	}
}

func TestRemedy_ProducerWithTheSameID(t *testing.T) {
	ctx, s := t.Context(), newStore(t, 1, oncelog.Options{})
	old := newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "billing"})
	tx := begin(t, old)
	_, err := tx.SendTo(ctx, partition(0), message("key", "value"))
	succeed(t, err)
	newProducer(t, s, oncelog.ProducerOptions{TransactionalID: "billing"})
	wantRemedy(t, tx.Commit(ctx), txn.ErrProducerFenced, "the same TransactionalID")
	_, err = old.Begin(ctx)
	wantRemedy(t, err, txn.ErrProducerFenced, "the same TransactionalID")
}
