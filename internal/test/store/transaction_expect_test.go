package store

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn"
)

// endsOf returns the sum of the log ends of some partitions.
func endsOf(s *oncelog.Store, partitions ...oncelog.TopicPartition) (sum int64) {
	for _, tp := range partitions {
		sum += must(must(s.Find(tp)).Offsets()).LogEnd
	}
	return sum
}

func TestExpect_AlreadyWrongWritesNothing(t *testing.T) {
	all := []oncelog.TopicPartition{partition(0), partition(1), {Topic: "__transaction_state"}}
	for _, c := range []struct {
		appender  string
		before    func(context.Context, *oncelog.Producer, oncelog.Ack)
		unchanged []oncelog.TopicPartition
	}{
		{"Commit", func(context.Context, *oncelog.Producer, oncelog.Ack) {}, all},
		{"timer", func(context.Context, *oncelog.Producer, oncelog.Ack) { time.Sleep(time.Second) }, all},
		{"Wait", func(ctx context.Context, _ *oncelog.Producer, a oncelog.Ack) { _, _ = a.Wait(ctx) }, all},
		{"Flush", func(ctx context.Context, p *oncelog.Producer, _ oncelog.Ack) { _ = p.Flush(ctx) }, all[:1]},
	} {
		t.Run(c.appender, func(t *testing.T) {
			withPipelineBed(t, oncelog.Options{}, 2, nil, func(t *testing.T, b pipelineBed) {
				ctx := t.Context()
				p := must(b.Store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "p"}))
				must(0, p.Transact(ctx, sending("first", 0))) // Its record and its marker take two offsets.
				expecting := func(offset int64) error {
					return p.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
						must(tx.SendTo(ctx, partition(1), message("", "other")))
						must(0, tx.Expect(ctx, partition(0), offset))
						c.before(ctx, p, must(tx.SendTo(ctx, partition(0), message("", "next"))))
						return nil
					})
				}
				ends := endsOf(b.Store, c.unchanged...)
				err := expecting(0)
				wrong, isRefused := errors.AsType[*oncelog.UnexpectedEndError](err)
				if !isRefused || wrong.Expected != 0 || wrong.End != 2 || !errors.Is(err, oncelog.ErrAbortNeeded) {
					t.Fatalf("Transact returns %v", err)
				}
				if written := endsOf(b.Store, c.unchanged...) - ends; written != 0 {
					t.Errorf("the refused transaction has written %d records", written)
				}
				must(0, expecting(2))
				wantValues(t, b.Store, "first", "next", "other")
			})
		})
	}
}

func TestExpect_FencedProducerLearnsThat(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		ctx := t.Context()
		o := oncelog.ProducerOptions{TransactionalID: "p"}
		tx := must(must(b.Store.NewProducer(ctx, o)).Begin(ctx))
		must(b.Store.NewProducer(ctx, o))
		must(0, tx.Expect(ctx, partition(0), 7))
		must(tx.SendTo(ctx, partition(0), message("", "late")))
		if err := tx.Commit(ctx); !errors.Is(err, txn.ErrProducerFenced) {
			t.Errorf("Commit returns %v", err)
		}
	})
}
