package log

import (
	"context"
	"fmt"
	"math"
	"sync"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/consumerfilter"
)

// scanBytes is what Scan reads at once. The bytes are still in the processor's cache when their records are decoded.
const scanBytes = 256 << 10

var filters = sync.Pool{New: func() any { return new(consumerfilter.Filter) }}

// Scan calls the function each for every committed record from offset on, in offset order. It leaves out markers and
// the records of aborted transactions, and stops at the last stable offset that the log had when the call began. So
// it returns no record of an ongoing transaction, and none that follows one.
//
// next is the offset at which to continue. If each returns an error for a record, a scan from next begins with that
// record again. To stop early, return an error for the first record that you do not want to process. To follow the
// log, call Wait for FrontierLastStable and next+1, and then scan from next again.
//
// The record with its key, value and headers is read-only. It is valid until each returns, and only on the goroutine of
// each, because it may be in a mapped segment. If that file is cut or its disk fails meanwhile, each is interrupted
// as if it had panicked, and Scan returns ErrFault. Scan takes no lock, so each may call any method of the log. It
// verifies every checksum, and allocates nothing in steady state.
//
// Scan returns the first error of each, the error of ctx, the errors of Read, and an error of package batch for records
// that cannot be decoded.
func (l *readSide) Scan(ctx context.Context, offset int64, each func(*batch.Record) error) (next int64, err error) {
	s := scan{filter: filters.Get().(*consumerfilter.Filter), next: offset, end: math.MaxInt64}
	defer filters.Put(s.filter)
	defer s.filter.Close()
	for {
		if err := ctx.Err(); err != nil {
			return s.next, err
		}
		f, err := l.Read(s.next, ReadOptions{Isolation: ReadCommitted, BytesMax: scanBytes, InPlace: true})
		if err != nil {
			return s.next, err
		}
		if err := s.visit(ctx, f, each); err != nil {
			return s.next, err
		}
		if err := s.filter.Err(); err != nil {
			return s.next, fmt.Errorf("scan %s: %w", l.o.name(), err)
		}
		if s.next >= s.end {
			return s.next, nil
		}
	}
}

// scan is the state of one call of Scan.
type scan struct {
	filter    *consumerfilter.Filter
	next, end int64
}

// visit calls each for the records of a result, and closes it.
func (s *scan) visit(ctx context.Context, f *Fetched, each func(*batch.Record) error) error {
	defer f.closeLease(f.currentLease())
	s.end = min(s.end, f.LastStable)
	s.filter.Position = s.next
	err := f.View(func() error {
		s.filter.Begin(consumerfilter.Result{Batches: f.Bytes(), Aborted: f.Aborted, Next: f.NextOffset(), IsCommitted: true})
		for s.filter.Next() {
			if s.filter.Record().Offset >= s.end {
				return nil
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := each(s.filter.Record()); err != nil {
				return err
			}
			if err := f.check(); err != nil {
				return err
			}
			s.next = s.filter.Position
		}
		return nil
	})
	if err == nil && s.filter.Err() == nil {
		s.next = max(s.next, min(s.filter.Position, s.end))
	}
	return err
}
