package pipeline

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/txn"
)

// worker consumes, transforms and produces records in transactions.
type worker struct {
	*Run
	id       int
	serial   int // number of the next attempt
	filled   int // attempts that had records
	random   *rand.Rand
	producer *oncelog.Producer
	reader   *oncelog.Reader
	attempt  Attempt
	tx       *oncelog.Txn
}

func newWorker(r *Run, id int) *worker {
	return &worker{Run: r, id: id, random: rand.New(rand.NewPCG(r.Plan.Seed+uint64(r.Round), uint64(id)))}
}

// attemptRecords is the largest number of input records in a transaction.
const attemptRecords = 40

// One in about this many transactions
const (
	abortedOf   = 8  // is aborted
	zombieOf    = 30 // is fenced before its commit
	contendedOf = 30 // is committed while a second producer starts
)

func (w *worker) newProducer(ctx context.Context) (*oncelog.Producer, error) {
	return w.Store.NewProducer(ctx, oncelog.ProducerOptions{
		TransactionalID: fmt.Sprint("pipeline-", w.id), BatchBytes: w.BatchBytes, Linger: w.Linger,
	})
}

func (w *worker) takeOver(ctx context.Context) (err error) {
	if w.producer, err = w.newProducer(ctx); err != nil {
		return err
	}
	w.reader, err = w.Store.NewReader(oncelog.ReaderOptions{Partitions: w.Plan.owned(w.id), Group: Group, Isolation: oncelog.ReadCommitted})
	if err != nil {
		return err
	}
	w.updateDone()
	return nil
}

// updateDone sets Run.done to the positions of the reader.
func (w *worker) updateDone() {
	for tp, next := range w.reader.Positions() {
		w.done[tp.Index].Store(next)
	}
}

// work runs one transaction after the other.
func (w *worker) work(ctx context.Context) error {
	for {
		n, err := w.transact(ctx)
		switch {
		case err != nil:
			return fmt.Errorf("attempt %v: %w", w.attempt, err)
		case n > 0:
			w.updateDone()
		case w.Drain:
			return nil
		default:
			time.Sleep(time.Millisecond)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// transact processes the next records in a transaction and returns their number.
func (w *worker) transact(ctx context.Context) (n int, err error) {
	w.attempt = Attempt{w.Round, w.id, w.serial}
	w.serial++
	if w.tx, err = w.producer.Begin(ctx); err != nil {
		return 0, err
	}
	from := w.reader.Positions()
	if n, err = w.transform(ctx, 1+w.random.IntN(attemptRecords)); err != nil {
		return n, err
	}
	if n == 0 {
		return 0, w.tx.Abort(ctx)
	}
	draw := w.random.IntN
	w.filled++
	switch stalls := w.Stall != nil && w.id == 0; {
	case stalls && w.filled == 3:
		if err := w.producer.Flush(ctx); err != nil {
			return n, err
		}
		w.Stall()
	case stalls && w.filled == 2, !stalls && !w.Steady && draw(abortedOf) == 0:
		return n, w.giveUp(ctx)
	}
	for tp, next := range w.reader.Positions() {
		if err := w.note(Covers, Note{Partition: int(tp.Index), From: from[tp], Next: next}); err != nil {
			return n, err
		}
	}
	if err := w.tx.SendOffsets(ctx, Group, w.reader.Offsets()...); err != nil {
		return n, err
	}
	switch {
	case w.Steady, w.Stall != nil && w.id == 0:
		return n, w.commit(ctx)
	case draw(zombieOf) == 0:
		return n, w.fenced(ctx)
	case draw(contendedOf) == 0:
		return n, w.contended(ctx)
	}
	return n, w.commit(ctx)
}

// transform sends the output of the next records, at most most.
func (w *worker) transform(ctx context.Context, most int) (n int, err error) {
	for r, err := range w.reader.Records(ctx) {
		if err != nil {
			return n, err
		}
		if n == 0 {
			if err := w.note(Begins, Note{}); err != nil {
				return n, err
			}
		}
		s := Source{int(r.Index), r.Offset}
		if _, err := w.tx.Send(ctx, w.Plan.output(s), oncelog.Message{Key: r.Key, Value: w.attempt.made(r.Value)}); err != nil {
			return n, err
		}
		if n++; n == most {
			break
		}
	}
	return n, nil
}

func (w *worker) note(kind NoteKind, n Note) error { return w.Notes.add(kind, w.attempt, n) }

func (w *worker) commit(ctx context.Context) error {
	if err := w.note(Commits, Note{}); err != nil {
		return err
	}
	if err := w.tx.Commit(ctx); err != nil {
		return err
	}
	return w.note(Committed, Note{})
}

// giveUp aborts the transaction, with or without offsets in it, and seeks the reader to
// the committed offsets.
func (w *worker) giveUp(ctx context.Context) error {
	if err := w.note(GivesUp, Note{}); err != nil {
		return err
	}
	if w.random.IntN(2) == 0 {
		if err := w.tx.SendOffsets(ctx, Group, w.reader.Offsets()...); err != nil {
			return err
		}
	}
	if err := w.tx.Abort(ctx); err != nil {
		return err
	}
	return w.reader.ToCommitted(ctx)
}

// fenced starts a second producer with the same id, as if this one were considered dead.
// That aborts the transaction.
func (w *worker) fenced(ctx context.Context) error {
	if err := w.note(GivesUp, Note{}); err != nil {
		return err
	}
	zombie := w.producer
	var err error
	if w.producer, err = w.newProducer(ctx); err != nil {
		return err
	}
	if err := w.tx.Commit(ctx); !errors.Is(err, txn.ErrProducerFenced) {
		return fmt.Errorf("commit of a fenced producer: %v, want %w", err, txn.ErrProducerFenced)
	}
	if err := zombie.Close(ctx); err != nil {
		return err
	}
	return w.reader.ToCommitted(ctx)
}

// contended starts a second producer during the commit. Either can win.
func (w *worker) contended(ctx context.Context) error {
	if err := w.note(Commits, Note{}); err != nil {
		return err
	}
	second := make(chan error, 1)
	first := w.producer
	go func() { // ends before contended returns
		var err error
		w.producer, err = w.newProducer(ctx)
		second <- err
	}()
	err := w.tx.Commit(ctx)
	for oncelog.ClassOf(err) == oncelog.ClassRetriable && ctx.Err() == nil {
		err = w.tx.Commit(ctx) // the second producer was completing the transaction
	}
	kind := Committed
	if errors.Is(err, txn.ErrProducerFenced) {
		kind, err = Refused, nil
	}
	if err := errors.Join(err, <-second); err != nil {
		return err
	}
	if err := w.note(kind, Note{}); err != nil {
		return err
	}
	if err := first.Close(ctx); err != nil {
		return err
	}
	return w.reader.ToCommitted(ctx)
}
