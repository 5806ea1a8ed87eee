package oncelog

import (
	"context"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog/internal/owner"
	"github.com/oncelog/oncelog/log"
)

// scanBytes is what Scan reads of a partition at once. The bytes are still in the cache of the
// processor when their checksums are verified and their records are returned.
const scanBytes = 256 << 10

// Scan calls each for the records that Records returns, and is faster: it reads them in place,
// from the mapped segments, with their checksums verified.
//
// The record with its key, value and headers is read-only. It is valid until each returns, and only
// on the goroutine of each; Clone copies it. If its file is cut or the device fails meanwhile, each
// is ended as by a panic, and Scan returns ErrFault.
//
// Errors: the same as Records, ErrFault, and the first error of each. The reader then continues at
// the record for which each has not succeeded.
func (r *Reader) Scan(ctx context.Context, each func(*Record) error) error {
	for {
		results, any, err := r.fetchResults(ctx, readInPlace)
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
		s, f, drops := r.reading[i], results[i].Fetched, r.drops
		done := s.view.Position
		err := f.View(func() error { return r.scanResult(ctx, s, f, &done, each) })
		if err != nil && drops == r.drops {
			s.view.Position = done
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// scanResult calls each for the records of one result. It sets done to the position after each
// record for which that has succeeded.
func (r *Reader) scanResult(ctx context.Context, s *source, f *Fetched, done *int64, each func(*Record) error) error {
	logs, drops, ended := log.Hold(nil, owner.Store()), r.drops, ctx.Done()
	record := &r.record
	record.TopicPartition = s.TopicPartition
	for s.view.Reset(f); s.view.Next(); *done = s.view.Position {
		if ended != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		d := s.view.Record()
		record.Offset, record.Timestamp, record.Key, record.Value, record.Headers = d.Offset, d.Timestamp, d.Key, d.Value, d.Headers
		if err := each(record); err != nil {
			return err
		}
		if drops != r.drops {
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
