package stress

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog"
)

const (
	moved = "moved" // topic for the records of transactions
	width = 6       // partitions of that topic; a transaction has a record in each
	sent  = "sent"  // topic for records without a transaction
)

// transactor is a client that commits and aborts transactions. Each has a record in every
// partition of the topic, and commits its number as an offset of a group.
type transactor struct {
	run      *run
	id       string
	next     int
	store    *oncelog.Store
	producer *oncelog.Producer

	committed, unknown map[int]bool // by the number of the transaction; all others are aborted
}

func newTransactor(r *run, number int) *transactor {
	return &transactor{run: r, id: fmt.Sprintf("transactor-%d", number), committed: map[int]bool{}, unknown: map[int]bool{}}
}

var errAbort = errors.New("abort")

// step runs one transaction.
func (a *transactor) step(store *oncelog.Store) error {
	if a.store != store || a.producer == nil {
		p, err := store.NewProducer(context.Background(), oncelog.ProducerOptions{TransactionalID: a.id})
		if err != nil {
			return err
		}
		a.store, a.producer = store, p
	}
	ctx, cancel := within()
	defer cancel()
	a.next++
	n := a.next
	err := a.producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		for i := range width {
			tp := oncelog.TopicPartition{Topic: moved, Index: int32(i)}
			if _, err := tx.SendTo(ctx, tp, oncelog.Message{Key: []byte(a.id), Value: fmt.Appendf(nil, "%d", n)}); err != nil {
				return err
			}
		}
		if rand.IntN(5) == 0 {
			return errAbort
		}
		offset := oncelog.OffsetOf(oncelog.TopicPartition{Topic: moved}, int64(n))
		return tx.SendOffsets(ctx, a.id, offset)
	})
	switch {
	case err == nil:
		a.committed[n] = true
	case errors.Is(err, errAbort):
		return nil
	case errors.Is(err, oncelog.ErrOutcomeUnknown):
		a.unknown[n] = true
	}
	if err != nil && oncelog.ClassOf(err) == oncelog.ClassFatal && !errors.Is(err, oncelog.ErrClosed) {
		a.producer = nil
		return fmt.Errorf("transaction %d of %s: %w", n, a.id, err)
	}
	if errors.Is(err, oncelog.ErrClosed) {
		return err
	}
	return nil
}

// producer sends records without a transaction.
type producer struct {
	run      *run
	name     string
	next     int
	store    *oncelog.Store
	producer *oncelog.Producer

	flushed, maybeSent []int // numbers of records
}

// step sends some records and flushes.
func (p *producer) step(store *oncelog.Store) error {
	if p.store != store {
		made, err := store.NewProducer(context.Background(), oncelog.ProducerOptions{Linger: time.Millisecond})
		if err != nil {
			return err
		}
		p.store, p.producer = store, made
	}
	ctx, cancel := within()
	defer cancel()
	var numbers []int
	for range 10 {
		p.next++
		_, err := p.producer.Send(ctx, sent, oncelog.Message{Value: fmt.Appendf(nil, "%s: %d", p.name, p.next)})
		if err != nil {
			p.maybeSent = append(p.maybeSent, numbers...)
			return err
		}
		numbers = append(numbers, p.next)
	}
	if err := p.producer.Flush(ctx); err != nil {
		p.maybeSent = append(p.maybeSent, numbers...)
		return err
	}
	p.flushed = append(p.flushed, numbers...)
	return nil
}
