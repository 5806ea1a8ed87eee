package oncelog

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/hook"
	"github.com/oncelog/oncelog/internal/owner"
	"github.com/oncelog/oncelog/log"
)

// AppendOptions of Append. The zero value waits for the durability level of the topic.
type AppendOptions struct {
	// Durability requires a stronger level than the topic's for this append. It does not change
	// when readers see it.
	Durability Durability
	// NoWait returns once the batch is published. Partition.Await waits for its durability.
	// At DurabilityFsync a batch above 256 KiB is synced in its segment before it is published.
	NoWait bool
	// Expect appends the batch only if it gets this offset, and otherwise returns an
	// *UnexpectedEndError. So a writer that has read everything before that offset appends only
	// if no other writer has. After this error, Append returns once the records in the way can
	// be read at ReadUncommitted: read them and decide again, without a pause. With NoWait it
	// returns at once. A batch that is already in the log is still reported as a duplicate. In a
	// cluster a replaced leader returns ErrNotLeader instead of its end, except with NoWait.
	//
	// The expectation is about the partition, not about a key in it. If many aggregates share a
	// partition, a write to any of them makes the others fail: read on, and append again if
	// your aggregate has not changed. The more writers a partition has, the more appends fail.
	// More partitions, or one writer for each, help.
	Expect Expectation
	// TransactionalID is the id whose transaction a transactional batch belongs to. Its first
	// batch in a partition adds that partition to the transaction.
	TransactionalID string
	// Verify accepts the first batch only if Transactions().AddPartitions has added the
	// partition to the transaction, as older clients do. Set it for every producer whose
	// transactions end without EndOptions.TV2. Its sequences continue from one transaction to
	// the next, and a topic that was deleted and created again accepts them only then.
	Verify bool
	// Budget is asked for the memory to decompress the batch; nil: none. It may wait. Append
	// returns its error.
	Budget batch.Budget
	// listed is set if the partition was added to the transaction under the producer epoch of
	// the batch. If a marker has ended the transaction since, it has raised the epoch, and the
	// log refuses the batch.
	listed bool
	// built is set for the batches of a Producer; see AppendTo of hook.Log.
	built owner.Built
}

// Expectation is an offset that a batch must get, or none; see ExpectOffset.
type Expectation = log.Expectation

// ExpectOffset returns the expectation that a partition ends at offset.
func ExpectOffset(offset int64) Expectation { return log.ExpectOffset(offset) }

// Appended describes a batch in its partition.
//
//	BaseOffset, LastOffset int64
//	Timestamp int64 // the log's append time in ms where the topic stamps it, else -1; of a duplicate the greatest of the original
//	LogStart  int64
//	Duplicate bool  // the batch was in the log already; nothing was written
type Appended = log.Appended

// Append appends b, which is exactly one record batch, to a partition, and returns when it has
// the durability level of the topic, or of o if that is stronger. b is not modified and not
// kept. Build it from batch.Plain, or from the identity of a producer. If an idempotent producer
// sent the batch before, it is not stored again: the result is that of the original, with
// Duplicate set. To be recognised, it must have the same sequence and number of records.
//
// It returns when ctx ends, whatever it waits for. There is one exception (docs/concepts/durability.md):
// the first flush that meets a device which was fast until then and now hangs.
//
// Errors: ErrUnknownPartition; ErrInternalTopic for the topics that only Transactions and
// Groups write; for a transactional batch ErrNoTransactionalID and the errors of
// Transactions().Enlist and Verify; the errors of package batch for an invalid b (control
// batches are refused, and in a compacted topic records without a key); ErrOutOfOrder,
// ErrDuplicate, ErrFenced, ErrTxnState; ErrUnexpectedEnd; ErrNoSpace (nothing was stored, try
// again later); ErrOutcomeUnknown (the write of the batch failed, or while it waited to be
// durable ctx ended, or the partition failed or was closed); ErrLatched; ErrReadOnly;
// ErrClosed; ErrFault (b was read in place, and its file has failed; nothing was stored).
func (s *Store) Append(ctx context.Context, tp TopicPartition, b batch.Batch, o AppendOptions) (a Appended, err error) {
	l, err := s.writable(tp)
	if err == nil {
		err = s.appendTo(ctx, &a, l, b, &o)
	}
	return a, err
}

// forLog returns the options for the log, without a guard.
func (o *AppendOptions) forLog() log.AppendOptions {
	return log.AppendOptions{Durability: o.Durability, NoWait: o.NoWait, Expect: o.Expect, Budget: o.Budget}
}

// isTransactional reports whether b has to be enlisted in its transaction. Control batches, and
// bytes that are too short for a header, are refused by the log.
func isTransactional(b batch.Batch) bool {
	return len(b) >= batch.HeaderSize && b.IsTransactional() && !b.IsControl()
}

// appendTo appends to l, which is no log of a state topic, and stores the result in *a.
func (s *Store) appendTo(ctx context.Context, a *Appended, l *log.Log, b batch.Batch, o *AppendOptions) (err error) {
	if err := s.leads(); err != nil {
		return err
	}
	lo := o.forLog()
	if isTransactional(b) {
		if lo.Guard, err = s.enlist(ctx, l, l.Partition(), b.Producer(), b.BaseSequence(), o); err != nil {
			return s.closedCause(l.Partition(), l, err)
		}
	}
	if err = hook.AppendTo(ctx, l, a, b, &lo, o.built); err != nil {
		return s.appendErr(ctx, l, err, o)
	}
	return nil
}

// AppendDraft does the same as Append for the batch that d stands for, and stores the same bytes.
// An uncompressed batch is encoded directly in the write buffer, so keys and values are copied
// once, and nothing is checked twice. d is neither modified nor kept.
//
// Errors: those of Append, and of batch.Builder.Finish; ErrFault if d has bytes that were read in
// place, and their file has failed. Nothing is stored then.
func (p *Partition) AppendDraft(ctx context.Context, d *batch.Draft, o AppendOptions) (a Appended, err error) {
	l, err := p.appendable()
	if err == nil {
		err = p.store.leads()
	}
	if err != nil {
		return a, err
	}
	lo := o.forLog()
	if d.Transactional && !d.Control {
		if lo.Guard, err = p.store.enlist(ctx, l, p.name, d.Producer, d.BaseSequence, &o); err != nil {
			return a, p.store.closedCause(p.name, l, err)
		}
	}
	if err = hook.AppendDraft(ctx, l, &a, d, &lo); err != nil {
		err = p.store.appendErr(ctx, l, err, &o)
	}
	return a, err
}

// appendErr returns the error for an append that l refused with err. If records were in the way of
// an expectation, it waits until they can be read. The end that a replaced leader has may be old, or
// never be committed, so only a majority can confirm it.
func (s *Store) appendErr(ctx context.Context, l *log.Log, err error, o *AppendOptions) error {
	if end, refused := errors.AsType[*UnexpectedEndError](err); refused && !o.NoWait {
		_ = l.Await(ctx, end.End, DurabilityDefault) // if it fails, the next call reports why
		if m := s.catalog.Member(); m != nil {
			if err := m.Confirm(ctx); err != nil {
				return err
			}
		}
	}
	return s.closedCause(l.Partition(), l, err)
}

// writable returns the log of a partition to which programs may write. A foreign record in a
// state topic would make the whole partition unreadable, and its transactional ids and groups
// with it.
func (s *Store) writable(tp TopicPartition) (*log.Log, error) {
	l, err := s.catalog.Partition(tp)
	if err == nil && tp.Internal() {
		return nil, fmt.Errorf("%w: %s is written by Transactions and Groups only", ErrInternalTopic, tp.Topic)
	}
	return l, err
}

// closedCause replaces the ErrClosed of a log that was closed during a call by the reason: its
// topic was deleted, or the partition had failed and was reopened.
func (s *Store) closedCause(tp TopicPartition, l *log.Log, err error) error {
	if !errors.Is(err, log.ErrClosed) {
		return err
	}
	_, e := s.catalog.Partition(tp)
	switch failed := l.Failed(); {
	case errors.Is(e, ErrUnknownPartition):
		return fmt.Errorf("%w: %w", e, err)
	case e == nil && failed != nil && errors.Is(err, ErrOutcomeUnknown):
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, failed)
	case e == nil && failed != nil:
		return failed
	}
	return err
}

// Submission is one of the batches of AppendAll, and what became of it.
//
//	Partition TopicPartition
//	Batch     batch.Batch
//	Appended  Appended // set by AppendAll
//	Err       error    // set by AppendAll
type Submission = log.Submission

// ErrSkipped is the error of a batch that AppendAll did not append, because an earlier one for its
// partition had failed.
var ErrSkipped = errors.New("oncelog: not appended, because an earlier batch for the partition failed")

// AppendAll appends batches to any partitions in the order of the list, and sets Appended and Err of
// each as Append returns them. It returns the first of these errors, or nil. It then waits once for
// all batches, so they share a flush. Neighbours for one partition also share its look-up and its
// lock.
//
// The call is not atomic: batches of other writers may come in between, and a failure does not
// affect other partitions. After a batch was refused, the later ones for its partition fail with
// ErrSkipped, so that none overtakes it. o.Expect applies to the first batch of the list. o.Budget is
// asked for each compressed batch. Unless a batch fails, AppendAll allocates nothing.
func (s *Store) AppendAll(ctx context.Context, list []Submission, o AppendOptions) (first error) {
	lo := o.forLog()
	var failed map[TopicPartition]bool
	var last *log.Log // that took batches
	for rest := list; len(rest) > 0; lo.Expect = 0 {
		tp, n := rest[0].Partition, 1
		l, err := s.writable(tp)
		if err == nil {
			err = s.leads()
		}
		switch b := rest[0].Batch; {
		case failed[tp]:
			if err = ErrSkipped; l != nil {
				hook.Log(l).Skip(b)
			}
		case err != nil:
		case isTransactional(b):
			lo.Guard, err = s.enlist(ctx, l, tp, b.Producer(), b.BaseSequence(), &o)
		default:
			for lo.Guard = 0; n < len(rest) && rest[n].Partition == tp && !isTransactional(rest[n].Batch); {
				n++
			}
		}
		if err == nil {
			last, n = l, hook.Log(l).Submit(ctx, rest[:n], &lo)
			err = rest[n-1].Err
		}
		if err != nil {
			if l != nil {
				err = s.appendErr(ctx, l, err, &o)
			}
			rest[n-1] = Submission{Partition: tp, Batch: rest[n-1].Batch, Err: err}
			if n < len(rest) && failed == nil {
				failed = map[TopicPartition]bool{}
			}
			if failed != nil {
				failed[tp] = true
			}
		}
		rest = rest[n:]
	}
	for i := range list {
		one := &list[i]
		if l := hook.Log(last).Acknowledge(ctx, one, &lo); l != nil {
			one.Err = s.closedCause(one.Partition, l, one.Err)
		}
		if one.Err != nil && first == nil {
			first = fmt.Errorf("batch %d, for %s: %w", i, one.Partition, one.Err)
		}
	}
	return first
}

// Position is a place in a partition: everything below End.
type Position struct {
	TopicPartition
	End int64 // 0: nothing
}

// Await returns once everything below the positions is visible, and durable if level asks
// for more than the topics do. It is for appends with NoWait to several partitions: one flush
// serves all of them. The result has an error for each position that has one, and is nil if
// none has.
//
// Errors: ErrOutcomeUnknown, ErrTruncated, ErrUnknownPartition.
func (s *Store) Await(ctx context.Context, positions []Position, level Durability) []error {
	var errs []error
	for i, p := range positions {
		if err := s.await(ctx, p, level); err != nil {
			if errs == nil {
				errs = make([]error, len(positions))
			}
			errs[i] = err
		}
	}
	return errs
}

func (s *Store) await(ctx context.Context, p Position, level Durability) error {
	if p.End == 0 {
		return nil
	}
	l, err := s.catalog.Partition(p.TopicPartition)
	if err != nil {
		// What was appended before the partition was closed or deleted may be there.
		return errors.Join(ErrOutcomeUnknown, err)
	}
	return l.Await(ctx, p.End, level)
}
