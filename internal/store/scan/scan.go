package scan

import (
	"context"
	"math"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/log"
)

// Partition calls visit for the records with offsets in [from, to) that a consumer sees, in order, until
// visit returns false. A record is valid only during its call.
type Partition func(ctx context.Context, from, to int64, visit func(*batch.Record) bool) error

// Match reports whether a search counts a record.
type Match func(*batch.Record) bool

// Any is the Match that counts all records.
func Any(*batch.Record) bool { return true }

// Found is the result of a search. Without a record, Offset is the limit of the search.
type Found struct {
	Offset, Timestamp int64
	Exists            bool
}

// First returns the first matching record in [from, to). If there is none, the offset is to.
func (p Partition) First(ctx context.Context, from, to int64, match Match) (Found, error) {
	found := Found{Offset: to}
	err := p(ctx, from, to, func(r *batch.Record) bool {
		if match(r) {
			found = Found{r.Offset, r.Timestamp, true}
		}
		return !found.Exists
	})
	return found, err
}

// Last returns the first of the last n matching records in [from, to). If there are fewer, the offset is
// from. Last reads backwards in windows of doubling size, and its memory does not depend on n.
func (p Partition) Last(ctx context.Context, from, to, n int64, match Match) (Found, error) {
	for window := n; to > from; window = 2 * min(window, math.MaxInt64/2) {
		begin := to - min(window, to-from)
		var first Found
		var count int64
		err := p(ctx, begin, to, func(r *batch.Record) bool {
			if match(r) {
				if count++; count == 1 {
					first = Found{r.Offset, r.Timestamp, true}
				}
			}
			return true
		})
		switch {
		case err != nil || count == n:
			return first, err
		case count > n:
			return p.First(ctx, first.Offset, to, func(r *batch.Record) bool {
				if !match(r) {
					return false
				}
				count--
				return count < n
			})
		}
		to, n = begin, n-count
	}
	return Found{Offset: from}, nil
}

// AtTime returns the offset of the first record that is not older than ms, or end if there is none. It is
// the only search by time for consumers.
//
// indexed is the answer of the time index or of ListOffsets, which is negative if they found nothing. That
// answer can be a transaction marker or an aborted record, with older records after it: a marker has the
// time of its commit, whatever the times of the records are.
func (p Partition) AtTime(ctx context.Context, ms, indexed, end int64) (int64, error) {
	if indexed < 0 || indexed >= end {
		return end, nil
	}
	recent := func(r *batch.Record) bool { return r.Timestamp >= ms }
	found, err := p.First(ctx, indexed, indexed+1, recent) // The usual result needs only a small fetch.
	if err == nil && !found.Exists {
		found, err = p.First(ctx, indexed+1, end, recent)
	}
	return found.Offset, err
}

// Read reads the batches of a partition from an offset on, as Log.Read does.
type Read func(offset int64, o log.ReadOptions) (*log.Fetched, error)

// Records returns the records at an isolation level.
func (read Read) Records(isolation log.Isolation) Partition {
	return func(ctx context.Context, from, to int64, visit func(*batch.Record) bool) error {
		v := consumerview.View{Isolation: isolation, Position: from}
		defer v.Close()
		for more := true; more && v.Position < to; {
			if err := ctx.Err(); err != nil {
				return err
			}
			f, err := read(v.Position, log.ReadOptions{Isolation: isolation})
			if err != nil {
				return err
			}
			more = len(f.Bytes()) > 0
			for v.Reset(f); more && v.Position < to && v.Next(); {
				more = v.Record().Offset < to && visit(v.Record())
			}
			f.Close()
			if err := v.Err(); err != nil {
				return err
			}
		}
		return nil
	}
}

// Log returns the records of a log at an isolation level. It does not read from a bucket.
func Log(l *log.Log, isolation log.Isolation) Partition { return Read(l.Read).Records(isolation) }
