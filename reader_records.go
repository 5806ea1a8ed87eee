package oncelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"

	"github.com/oncelog/oncelog/batch"
)

// Record is a record returned by a Reader. It is valid only until the reader reads again, seeks or is closed, and so
// are its key, value and headers. Clone copies it, and so does Poll unless ReaderOptions.ReuseRecords is set.
type Record struct {
	TopicPartition
	Offset    int64
	Timestamp int64  // ms; -1: none
	Key       []byte // nil: null
	Value     []byte // nil: null
	Headers   batch.Headers
}

// Clone returns a copy that stays valid.
func (r *Record) Clone() *Record {
	c := *r
	c.Key, c.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	c.Headers = r.Headers.Clone()
	return &c
}

// Next waits for the next record. The record, with its key, value and headers, is valid until the
// reader reads again, seeks or is closed. Use Record.Clone or Poll to keep records. Next, Poll and
// Follow read only the partitions that have changed.
//
// Goroutines that share a reader must use Poll without ReuseRecords, because Next cannot know when its caller has finished
// with a record. It only limits the harm of that mistake. A record stays intact until Next has returned
// 8 more, or until a seek if it is not the newest. Once a call has been refused for concurrent use,
// Next returns copies. Beyond these limits, a record that is still in use is overwritten without an
// error, possibly with bytes of another topic.
//
// If the store is open read-only, Next, Poll and Follow open the directory again while they
// wait, at most every 200 ms, to see what another process has appended. Then the other methods
// of the reader also use that newer view; those of the store do not.
func (r *Reader) Next(ctx context.Context) (*Record, error) {
	if err := r.enter(); err != nil {
		return nil, err
	}
	defer r.leave()
	oldest := (r.loans.last + 1) % nextLoans
	l := &r.loans.next[oldest]
	if err := r.advance(ctx, l); err != nil {
		return nil, err
	}
	r.loans.last = oldest
	r.loans.hasNext = true
	if r.guard.overlapped.Load() {
		return l.record.Clone(), nil
	}
	return &l.record, nil
}

// advance waits for the next record, and stores it in l.
func (r *Reader) advance(ctx context.Context, l *loan) error {
	for {
		if found, err := r.deliver(l); found || err != nil {
			return err
		}
		if _, err := r.fetch(ctx, readWaiting); err != nil {
			return err
		}
	}
}

// Records iterates over the records that exist when the loop begins. It may also return some that are
// appended meanwhile, but it ends even if appends never do. An error ends the iteration.
//
// Each record, with its key, value and headers, is valid only until the next one is read, because the
// reader uses its memory again. Use Record.Clone or Poll to keep records. Scan is faster.
func (r *Reader) Records(ctx context.Context) iter.Seq2[*Record, error] {
	return r.iterate(ctx, readCopies)
}

// Follow iterates over the existing and all future records until ctx ends, which is not an
// error. Any other error also ends the iteration. As with Records, each record is valid only until the
// next one is read.
func (r *Reader) Follow(ctx context.Context) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		for record, err := range r.iterate(ctx, readWaiting) {
			if err != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()) {
				return
			}
			if !yield(record, err) {
				return
			}
		}
	}
}

func (r *Reader) iterate(ctx context.Context, mode readMode) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		if err := r.yieldRecords(ctx, mode, yield); err != nil {
			yield(nil, err)
		}
	}
}

// yieldRecords calls yield for each record, until there is none or yield returns false.
func (r *Reader) yieldRecords(ctx context.Context, mode readMode, yield func(*Record, error) bool) error {
	l, err := r.beginLoop()
	if err != nil {
		return err
	}
	defer r.endLoop(l)
	for {
		if err := ctx.Err(); err != nil { // check ctx even if much was fetched already
			return err
		}
		found, err := r.deliver(&l.loan)
		if err != nil {
			return err
		}
		if !found {
			if l.ends.areReached() {
				return nil
			}
			if any, err := r.fetch(ctx, mode); err != nil || !any {
				return err
			}
			if mode != readWaiting {
				l.ends.note(r, r.results)
			}
			continue
		}
		r.pause(l)
		if !yield(&l.record, nil) {
			return nil
		}
		if !r.resume(l) {
			return cmp.Or(ctx.Err(), r.refusal())
		}
	}
}
