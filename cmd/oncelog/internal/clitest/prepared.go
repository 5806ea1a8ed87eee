package clitest

import (
	"errors"
	"testing"

	"github.com/oncelog/oncelog"
)

// Prepare leaves a prepared transaction of a new transactional id, with a record for each value.
func Prepare(t testing.TB, store *oncelog.Store, id, topic string, values ...string) oncelog.PreparedID {
	t.Helper()
	ctx := t.Context()
	p, err := store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: id, TwoPhase: true})
	if err == nil {
		err = p.Resolve(ctx, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	tx, err := p.Begin(ctx)
	for i := 0; i < len(values) && err == nil; i++ {
		_, err = tx.Send(ctx, topic, oncelog.Message{Value: []byte(values[i])})
	}
	if err != nil {
		t.Fatal(err)
	}
	prepared, err := tx.Prepare(ctx)
	if err := errors.Join(err, p.Close(ctx)); err != nil {
		t.Fatal(err)
	}
	return prepared
}
