package oncelog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/catalog"
	"github.com/oncelog/oncelog/internal/store/recentid"
	"github.com/oncelog/oncelog/internal/tier/logreader"
	"github.com/oncelog/oncelog/log"
)

// Record waits as Wait does, and then reads the stored record, from the bucket if necessary. The caller owns it. For a
// repeat of SendOnce it is the original, so you can refuse a request whose id was used for another one. Its headers
// include the two that SendOnce adds. Each call reads the record's whole batch.
//
// Record reads at ReadUncommitted, so no transaction holds it back. For a record of a transaction, it does not say
// whether that has committed.
//
// It never returns another record. It returns the errors of Wait and of Partition.Read, and these:
//   - ErrOffsetOutOfRange if retention, compaction, DeleteRecords or erasure has removed the record.
//   - ErrUnknownPartition if its topic was deleted, even if a new one has the name.
//   - ErrTruncated if the record was not on the disk yet when its partition failed, and Store.Reopen has lost it.
func (a Ack) Record(ctx context.Context) (*Record, error) {
	at, err := a.location(ctx)
	if err != nil {
		return nil, err
	}
	var record *Record
	loss, err := at.visit(func(l *log.Log) (err error) {
		record, err = at.producer.store.readRecord(ctx, l, at.offset)
		return err
	})
	if err := cmp.Or(loss, err); err != nil {
		return nil, fmt.Errorf("read the record in %s, offset %d: %w", a.Partition(), at.offset, err)
	}
	return record, nil
}

// location is where a record was stored. An offset alone can come to mean another record, after Reopen or in a new topic.
type location struct {
	producer *Producer // that asks for it
	tenure   *catalog.Tenure
	offset   int64
}

// location waits for the record, and returns where it is.
func (a Ack) location(ctx context.Context) (location, error) {
	offset, err := a.Wait(ctx)
	switch {
	case err != nil:
		return location{}, err
	case a.isRepeat():
		return a.sent.repeat.location(ctx)
	}
	return location{a.sent.accumulator.producer, a.sent.last().tenure, offset}, nil
}

// visit calls do with the log that has the record, and again if that log was replaced meanwhile. It returns why no
// log has the record any more, or the error of do.
func (at location) visit(do func(*log.Log) error) (loss, err error) {
	for {
		t, kept := at.tenure.Latest()
		switch {
		case t == nil:
			return fmt.Errorf("%w: the topic was deleted", ErrUnknownPartition), nil
		case at.offset >= kept:
			return errReopenLost, nil
		}
		err := do(t.Log)
		if t.Ending() == nil {
			p := at.producer
			return nil, p.markIfStopped(p.store.closedCause(t.Log.Partition(), t.Log, err))
		}
	}
}

// repeat is what the Ack of a repeated id refers to. It has a sent of its own, of which it uses only the outcome.
type repeat struct {
	sent
	pending Ack      // of an original whose outcome was open; otherwise zero
	at      location // has only the producer if there is such an Ack
}

func (p *Producer) repeatOfStored(o recentid.Outcome) Ack {
	return (&repeat{at: location{p, o.Tenure, o.Offset}}).ack()
}

func (p *Producer) repeatOfPending(original Ack) Ack {
	return (&repeat{pending: original, at: location{producer: p}}).ack()
}

func (r *repeat) ack() Ack {
	r.repeat = r
	return Ack{sent: &r.sent}
}

func (a Ack) isRepeat() bool { return a.sent.repeat != nil }

func (r *repeat) partition() TopicPartition {
	if r.pending.sent != nil {
		return r.pending.Partition()
	}
	return r.at.tenure.Log.Partition()
}

// location waits until the producer of the original has stored it, and returns where it is.
func (r *repeat) location(ctx context.Context) (location, error) {
	if r.pending.sent == nil {
		return r.at, nil
	}
	at, err := r.pending.location(ctx)
	at.producer = r.at.producer
	return at, err
}

// wait is Ack.Wait of a repeat.
func (r *repeat) wait(ctx context.Context) (offset int64, err error) {
	at, err := r.location(ctx)
	var loss error
	switch {
	case err != nil && !errors.Is(err, ErrOutcomeUnknown):
		loss, err = err, nil
	case err == nil && r.outcome.Load() == nil:
		loss, err = at.visit(func(l *log.Log) error { return at.confirm(ctx, l) })
	}
	if loss != nil {
		err = r.resolve(new(loss))
	} else if err == nil {
		err = r.resolve(isStored)
	}
	if err != nil {
		return -1, fmt.Errorf("the original in %s: %w", r.partition(), err)
	}
	return at.offset, nil
}

// confirm waits until the record has the durability level of the producer. That of its own may have been weaker.
func (at location) confirm(ctx context.Context, l *log.Log) error {
	err := l.Await(ctx, at.offset+1, at.producer.o.Durability)
	if failed := l.Failed(); err == nil && failed != nil && l.Frontiers().Durable <= at.offset {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, failed) // Only Reopen shows whether the record is left.
	}
	return err
}

var errRecordRemoved = fmt.Errorf("%w: retention, compaction or a deletion has removed the record", ErrOffsetOutOfRange)

// readRecord returns a copy of the record at an offset below the high watermark.
func (s *Store) readRecord(ctx context.Context, l *log.Log, offset int64) (*Record, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	const firstBatch = -1
	f, err := s.readUncommitted(ctx, l, offset, firstBatch)
	if errors.Is(err, ErrOffsetOutOfRange) {
		return nil, errRecordRemoved
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var records batch.Records
	defer records.Close()
	for b := range f.Batches() {
		records.Reset(b)
		for !b.IsControl() && records.Next() {
			if records.Record().Offset == offset {
				found := Record{TopicPartition: l.Partition()}
				found.set(records.Record())
				return found.Clone(), nil
			}
		}
		if err := records.Err(); err != nil {
			return nil, err
		}
	}
	return nil, errRecordRemoved
}

// readUncommitted reads a log, and waits for the bucket if necessary.
func (s *Store) readUncommitted(ctx context.Context, l *log.Log, offset int64, bytesMax int) (f *Fetched, err error) {
	err = s.awaitBucket(ctx, func() (pending logreader.Download, err error) {
		f, pending, err = s.tier.reader.TryRead(l, offset, log.ReadOptions{Isolation: ReadUncommitted, BytesMax: bytesMax}, nil)
		if pending != nil {
			f.Close()
		}
		return pending, err
	})
	return f, err
}

// awaitBucket repeats a call until it needs no download, or until ctx or the read timeout of the bucket ends.
func (s *Store) awaitBucket(ctx context.Context, try func() (logreader.Download, error)) error {
	var timeout <-chan time.Time
	for {
		pending, err := try()
		if pending == nil {
			return err
		}
		if timeout == nil {
			timeout = time.After(s.tier.fetcher.Timeout())
		}
		select {
		case <-pending:
		case <-timeout:
			return s.tier.reader.TimeoutError()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
