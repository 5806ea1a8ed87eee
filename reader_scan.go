package oncelog

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/store/hook"
)

// scanBytes is what Scan reads of a partition at once. The bytes are still in the cache of the
// processor when their checksums are verified and their records are returned.
const scanBytes = 256 << 10

// Scan calls each for the records that Records returns, and is faster: it reads them in place,
// from the mapped segments, with their checksums verified.
//
// The record with its key, value and headers is read-only. It is valid until each returns or reads
// from the reader, and only on the goroutine of each; Clone copies it. If its file is cut or the disk
// fails meanwhile, each is ended as by a panic, and Scan returns ErrFault.
//
// Errors: the same as Records, ErrFault, and the first error of each. The reader then continues at
// the record for which each has not succeeded, as it does after a panic of each.
func (r *Reader) Scan(ctx context.Context, each func(*Record) error) error {
	l, err := r.beginLoop()
	if err != nil {
		return err
	}
	defer r.endLoop(l)
	l.fetched = nil
	for {
		results, any, err := r.fetchResults(ctx, readInPlace)
		if err == nil {
			l.ends.note(r, results)
			err = r.scanResults(ctx, l, results, each)
		}
		if err != errMoved && (err != nil || !any || l.ends.areReached()) {
			return err
		}
	}
}

// errMoved ends the scan of results that are outdated, because the reader was moved while the function
// of Scan ran.
var errMoved = errors.New("oncelog: the reader was moved")

// scanResults calls each for the records of the results, and closes them.
func (r *Reader) scanResults(ctx context.Context, l *readerLoop, results []FetchResult, each func(*Record) error) error {
	r.results = nil // the methods that are called while each runs must not close or reuse them
	defer func() {
		closeAll(results)
		if l.hasGuard && r.results == nil {
			r.results = results[:0]
		}
	}()
	for i := range results {
		if err := r.scanResult(ctx, l, r.reading[i], results[i].Fetched, each); err != nil {
			return err
		}
	}
	return nil
}

// scanned has two positions of a source: after the last record for which the function of Scan has
// succeeded, and after the last one that it got.
type scanned struct{ done, given int64 }

// scanResult calls each for the records of one result. After an error or a panic the source goes
// back to the record for which each has not succeeded, unless another call has moved that source or
// is running.
func (r *Reader) scanResult(ctx context.Context, l *readerLoop, s *source, f *Fetched, each func(*Record) error) (err error) {
	at, drops, seeks, failed := scanned{s.view.Position, s.view.Position}, r.drops, s.seeks, true
	defer func() {
		if !failed {
			return
		}
		if !l.hasGuard && !r.guard.takeAfterClose() {
			err = errors.Join(err, errConcurrentReader)
			return
		}
		l.hasGuard = true
		unmoved := seeks == s.seeks && s.view.Position == at.given
		if drops == r.drops || unmoved {
			r.drop() // Another call may have fetched from the later position.
			s.view.Position = at.done
			r.markDue(s)
		}
	}()
	err = f.View(func() error { return r.scanRecords(ctx, l, s, f, &at, each) })
	failed = err != nil && err != errMoved
	if err == errMoved && !l.hasGuard {
		return r.refusal()
	}
	return err
}

// scanRecords is the part of scanResult that runs in the view. It also returns errMoved if it cannot
// take the guard again.
func (r *Reader) scanRecords(ctx context.Context, l *readerLoop, s *source, f *Fetched, at *scanned, each func(*Record) error) error {
	drops, ended := r.drops, ctx.Done()
	record := &l.record
	record.TopicPartition = s.TopicPartition
	for s.view.Reset(f); s.view.Next(); at.done = at.given {
		at.given = s.view.Position
		if ended != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		d := s.view.Record()
		record.Offset, record.Timestamp, record.Key, record.Value, record.Headers = d.Offset, d.Timestamp, d.Key, d.Value, d.Headers
		l.unpacked = s.unpacked
		r.pause(l)
		if err := each(record); err != nil {
			return err
		}
		if !r.resume(l) || drops != r.drops {
			return errMoved
		}
		if err := hook.Intact(f); err != nil {
			return err
		}
	}
	if err := s.view.Err(); err != nil {
		return fmt.Errorf("read %s: %w", s.TopicPartition, err)
	}
	return nil
}
