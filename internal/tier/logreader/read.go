// Package logreader reads and searches a log whose records may be on the disk, in the bucket, or in both. It
// decides which copy serves an offset. Package fetcher downloads and caches what is in the bucket.
//
// A log returns a RemoteError for an offset before its first segment. This package then looks the offset up in the
// table of uploaded segments, and reads from the fetcher's cache.
package logreader

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/internal/tier"
	"github.com/oncelog/oncelog/internal/tier/fetcher"
	"github.com/oncelog/oncelog/internal/tier/object"
	"github.com/oncelog/oncelog/log"
)

// Reader reads the logs of one store. It is safe for concurrent use.
type Reader struct {
	table     *tier.Table
	fetcher   *fetcher.Reader
	hasBucket bool
}

// New returns a reader that looks up uploaded segments in a table, and gets their batches from f.
func New(table *tier.Table, f *fetcher.Reader, hasBucket bool) *Reader {
	return &Reader{table: table, fetcher: f, hasBucket: hasBucket}
}

// Download is closed when it is worth repeating a read or a search that needs the bucket. It is nil
// if the result is complete.
type Download = <-chan struct{}

// Read does the same as TryRead, but waits for the bucket.
func (r *Reader) Read(l *log.Log, offset int64, o log.ReadOptions) (*log.Fetched, error) {
	f, pending, err := r.TryRead(l, offset, o, nil)
	if pending == nil {
		return f, err
	}
	f.Close()
	return awaitDownloads(r, func() (*log.Fetched, Download, error) {
		f, pending, err := r.TryRead(l, offset, o, nil)
		if pending != nil {
			f.Close()
		}
		return f, pending, err
	})
}

// TryRead reads a log from its segments or from the cache of the bucket, and does not wait for the bucket.
// With a Download the result is empty, and the caller must still close it. hold may be nil.
func (r *Reader) TryRead(l *log.Log, offset int64, o log.ReadOptions, hold *fetcher.Hold) (*log.Fetched, Download, error) {
	f, err := l.Read(offset, o)
	if err == nil {
		if owner.Inside(l).Tier().IsFiller(f) {
			return r.readFilled(l, f, offset, o, hold)
		}
		return f, nil, nil
	}
	if absent, ok := errors.AsType[*log.RemoteError](err); ok {
		return r.readRemote(l, absent, o, hold)
	}
	if errors.Is(err, log.ErrCorrupt) && r.hasBucket {
		return r.readDamaged(l, offset, o, hold, err)
	}
	return nil, nil, err
}

// readFilled reads the offsets of an empty local batch from the bucket, if they were uploaded. Otherwise
// it returns that batch.
func (r *Reader) readFilled(l *log.Log, filler *log.Fetched, offset int64, o log.ReadOptions, hold *fetcher.Hold) (*log.Fetched, Download, error) {
	next := filler.NextOffset()
	if info, found, err := r.segmentsOf(l)(offset); err == nil && (!found || info.Base >= next) {
		return filler, nil, nil
	}
	absent := &log.RemoteError{Requested: offset, LogStart: filler.LogStart, LocalStart: next}
	filler.Close()
	return r.readRemote(l, absent, o, hold)
}

// readDamaged reads an offset from the bucket that the disk has lost. It returns damage if the bucket lacks it too.
func (r *Reader) readDamaged(l *log.Log, offset int64, o log.ReadOptions, hold *fetcher.Hold, damage error) (*log.Fetched, Download, error) {
	at := l.Frontiers()
	if offset >= consumerview.End(at, o.Isolation) {
		return nil, nil, damage
	}
	f, pending, err := r.readRemote(l, &log.RemoteError{Requested: offset, LogStart: at.LogStart, LocalStart: owner.Inside(l).LocalStart()}, o, hold)
	if errors.Is(err, log.ErrRemote) || errors.Is(err, storage.ErrStateUnavailable) {
		err = damage
	}
	return f, pending, err
}

// awaitDownloads repeats a call until it needs no download, or the read timeout is over.
func awaitDownloads[T any](r *Reader, try func() (T, Download, error)) (result T, err error) {
	var timer *time.Timer
	for {
		found, pending, err := try()
		if pending == nil {
			return found, err
		}
		if timer == nil {
			timer = time.NewTimer(r.fetcher.Timeout())
			defer timer.Stop()
		}
		select {
		case <-pending:
		case <-timer.C:
			return result, r.TimeoutError()
		}
	}
}

// TimeoutError returns the error of a read that has waited for the whole read timeout.
func (r *Reader) TimeoutError() error {
	return fmt.Errorf("%w: it has not delivered the records within %v", fetcher.ErrUnavailable, r.fetcher.Timeout())
}

// readRemote reads an offset that is before the first local segment. A segment is recorded before
// its local copy is removed, and stays recorded until the log start has passed it. So the table
// lacks the offset only if it was deleted meanwhile, or if this store has never uploaded it.
func (r *Reader) readRemote(l *log.Log, absent *log.RemoteError, o log.ReadOptions, hold *fetcher.Hold) (f *log.Fetched, pending Download, err error) {
	offset, segments := absent.Requested, r.segmentsOf(l)
	info, ok, err := segments(offset)
	at := l.Frontiers()
	switch {
	case offset < at.LogStart:
		return nil, nil, &log.OffsetError{Requested: offset, LogStart: at.LogStart, LogEnd: at.LogEnd}
	case err != nil:
		return nil, nil, err
	case !ok || info.Base > offset:
		return nil, nil, absent
	}
	q := fetcher.Request{Segment: info, Offset: offset, Bound: consumerview.End(at, o.Isolation), Following: segments, Hold: hold,
		BytesMax: cmp.Or(o.BytesMax, log.DefaultReadBytes), NoOversize: o.NoOversize}
	if o.Replica {
		q.Bound = at.LogEnd
	}
	if !q.NoOversize || q.BytesMax > 1 { // otherwise the response is full, and a download would be wasted
		err = r.fetcher.Read(q, func(b fetcher.Batches) (err error) {
			f, err = owner.Inside(l).Tier().Remote(at, offset, b.Next, b.Bytes, b.Next < info.Next, b.Aborted, o)
			return err
		})
		if pending, err = outcomeOf(err, absent); pending == nil {
			return f, nil, err
		}
	}
	f, err = owner.Inside(l).Tier().Remote(at, offset, offset, nil, false, nil, o)
	return f, pending, err
}

// segmentsOf returns the segments of a log in the bucket.
func (r *Reader) segmentsOf(l *log.Log) fetcher.Segments {
	return func(offset int64) (object.Info, bool, error) {
		segment, found, err := r.table.Find(tier.KeyOf(l), offset)
		return segment.Info, found, err
	}
}

// outcomeOf converts an error of package fetcher to a download or to an error of the store. absent
// describes the offsets that are not local.
func outcomeOf(err error, absent *log.RemoteError) (Download, error) {
	if cold, ok := errors.AsType[*fetcher.Cold](err); ok {
		return cold.Changed, nil
	}
	switch {
	case errors.Is(err, fetcher.ErrClosed):
		return nil, log.ErrClosed
	case errors.Is(err, fetcher.ErrNoBucket):
		return nil, &noBucketError{absent}
	}
	return nil, err
}

// noBucketError is the error for records in the bucket of a store that was opened without it.
type noBucketError struct{ absent *log.RemoteError }

func (e *noBucketError) Error() string {
	return fmt.Sprintf("%v: the offsets from %d to %d are only in the bucket, and the store was opened without it; "+
		"read them from a broker with --tier, or set Options.Tier.Bucket", log.ErrRemote, e.absent.LogStart, e.absent.LocalStart-1)
}

func (e *noBucketError) Unwrap() error { return e.absent }
