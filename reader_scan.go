package oncelog

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/hook"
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
	return r.guarded(guardIteration, func() error { return r.scan(ctx, each) })
}

func (r *Reader) scan(ctx context.Context, each func(*Record) error) error {
	for first := true; ; first = false {
		results, any, err := r.fetchResults(ctx, readInPlace)
		if first && any {
			r.guard.notePull()
		}
		if err == nil {
			err = r.scanResults(ctx, results, each)
		}
		if err != errMoved && (err != nil || !any) {
			return err
		}
	}
}

// errMoved ends the scan of results that are outdated, because the function of Scan has moved or
// closed the reader.
var errMoved = errors.New("oncelog: the reader was moved")

// scanResults calls each for the records of the results, and closes them.
func (r *Reader) scanResults(ctx context.Context, results []FetchResult, each func(*Record) error) error {
	r.results = nil // the methods that each may call must not reuse them
	defer func() {
		if closeAll(results); r.results == nil {
			r.results = results[:0]
		}
	}()
	for i := range results {
		if err := r.scanResult(ctx, r.reading[i], results[i].Fetched, each); err != nil {
			return err
		}
	}
	return nil
}

// scanned has two positions of a source: after the last record for which the function of Scan has
// succeeded, and after the last one that it got.
type scanned struct{ done, given int64 }

// scanResult calls each for the records of one result. After an error or a panic the source goes
// back to the record for which each has not succeeded, unless each has moved that source.
func (r *Reader) scanResult(ctx context.Context, s *source, f *Fetched, each func(*Record) error) error {
	at, drops, seeks, failed := scanned{s.view.Position, s.view.Position}, r.drops, s.seeks, true
	defer func() {
		if failed && (drops == r.drops || seeks == s.seeks && s.view.Position == at.given) {
			s.view.Position = at.done
		}
	}()
	err := f.View(func() error { return r.scanRecords(ctx, s, f, &at, each) })
	failed = err != nil && err != errMoved
	return err
}

// scanRecords is the part of scanResult that runs in the view.
func (r *Reader) scanRecords(ctx context.Context, s *source, f *Fetched, at *scanned, each func(*Record) error) error {
	logs, drops, ended := hook.Log(nil), r.drops, ctx.Done()
	record := &r.record
	record.TopicPartition = s.TopicPartition
	for s.view.Reset(f); s.view.Next(); at.done = at.given {
		at.given = s.view.Position
		if ended != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		d := s.view.Record()
		record.Offset, record.Timestamp, record.Key, record.Value, record.Headers = d.Offset, d.Timestamp, d.Key, d.Value, d.Headers
		if err := each(record); err != nil {
			return err
		}
		if drops != r.drops || r.closed.Load() {
			return errMoved
		}
		if err := logs.Intact(f); err != nil {
			return err
		}
	}
	if err := s.view.Err(); err != nil {
		return fmt.Errorf("read %s: %w", s.TopicPartition, err)
	}
	return nil
}
