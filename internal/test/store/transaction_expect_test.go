package store

import (
	"context"
	"errors"
	"fmt"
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
		{"Flush", func(ctx context.Context, p *oncelog.Producer, _ oncelog.Ack) { _ = p.Flush(ctx) }, all},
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

func TestTransaction_AppendsNothingAfterLoss(t *testing.T) {
	all := []oncelog.TopicPartition{partition(0), partition(1), {Topic: "__transaction_state"}, {Topic: "__consumer_offsets"}}
	for name, lose := range map[string]func(context.Context, *oncelog.Txn){
		"wrong expectation": func(ctx context.Context, tx *oncelog.Txn) {
			check(tx.Expect(ctx, partition(0), 0))
			must(tx.SendTo(ctx, partition(0), message("", "refused")))
		},
		"refused offset": func(ctx context.Context, tx *oncelog.Txn) {
			_ = tx.SendOffsets(ctx, "g", oncelog.OffsetOf(partition(7), 0))
		},
	} {
		for _, size := range []int{1 << 10, 100 << 10} {
			t.Run(fmt.Sprint(name, size), func(t *testing.T) {
				withPipelineBed(t, oncelog.Options{}, 2, []string{"first"}, func(t *testing.T, b pipelineBed) {
					ctx := t.Context()
					p := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "p"})
					commitOffset := func(ctx context.Context, tx *oncelog.Txn) error {
						return tx.SendOffsets(ctx, "g", oncelog.OffsetOf(partition(0), 1))
					}
					check(p.Transact(ctx, commitOffset))
					tx := must(p.Begin(ctx))
					lose(ctx, tx)
					ends := endsOf(b.Store, all...)
					var last oncelog.Ack
					for _, tp := range []oncelog.TopicPartition{partition(1), partition(0)} {
						for range 200 << 10 / size {
							last = must(tx.SendTo(ctx, tp, oncelog.Message{Value: make([]byte, size)}))
						}
					}
					time.Sleep(time.Second)
					check(commitOffset(ctx, tx))
					if _, err := last.Wait(ctx); err == nil || errors.Is(err, oncelog.ErrOutcomeUnknown) {
						t.Errorf("the last record has the error %v", err)
					}
					if err := tx.Commit(ctx); !errors.Is(err, oncelog.ErrAbortNeeded) {
						t.Errorf("Commit returns %v", err)
					}
					if written := endsOf(b.Store, all...) - ends; written != 0 {
						t.Errorf("the transaction has written %d more records", written)
					}
					check(tx.Abort(ctx))
					check(p.Transact(ctx, sending("next", 0)))
					wantValues(t, b.Store, "first", "next")
				})
			})
		}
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
