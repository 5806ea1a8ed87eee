package log

import (
	"errors"

	"github.com/oncelog/oncelog/index"
)

// The store reads the offsets before the first segment from its bucket. These methods join what it
// finds there with the log.

// Remote returns the result of a read at offset that has found the batches up to next in a bucket.
// It copies them. aborted has the aborted transactions that overlap them, and may be nil if there
// are no batches. at are the frontiers from before the read.
//
// Errors: that of the budget.
func (t *tiering) Remote(at Frontiers, offset, next int64, batches []byte, aborted *index.Txn, o ReadOptions) (*Fetched, error) {
	if len(batches) > 0 && o.Budget != nil {
		if err := o.Budget.Take(len(batches)); err != nil {
			return nil, err
		}
	}
	f := newFetched()
	f.Frontiers, f.from, f.next = at, offset, next
	if len(batches) == 0 {
		return f, nil
	}
	f.bytes = f.grow(len(batches))
	copy(f.bytes, batches)
	if o.Isolation == ReadCommitted && !o.Replica {
		f.Aborted, _ = aborted.Overlapping(f.Aborted[:0], offset, next)
	}
	t.log.metrics.reads.Add(1)
	t.log.metrics.readBytes.Add(int64(len(batches)))
	return f, nil
}

// IsFiller reports whether a result is one batch without records, which a repair has put in the place of
// lost ones. The bucket may still have them.
func (t *tiering) IsFiller(f *Fetched) bool { return f.filler }

// LocalOffsetForTime does the same as Log.OffsetForTime for the local segments, up to bound. The
// caller must search the offsets before them. decompressedMax is the Limit of batch.Records.
func (t *tiering) LocalOffsetForTime(ms, bound int64, decompressedMax int) (found TimeOffset, err error) {
	l := t.log
	search := timeSearch{log: l, decompressedMax: decompressedMax}
	err = l.withView(func(v *view) error {
		found, err = search.offsetForTime(v.segments, ms, l.front.LogStart(), bound)
		return err
	})
	if search.exceeds(err) {
		return noTimeOffset, err
	}
	if _, err := l.checkSearch(found, bound, err); err != nil && !errors.Is(err, ErrRemote) {
		return noTimeOffset, err
	}
	return found, nil
}

// LocalMaxTimestamp does the same as Log.MaxTimestamp for the local segments, but also returns a
// record at or above bound. The caller must search the offsets before the segments.
func (t *tiering) LocalMaxTimestamp(bound int64, decompressedMax int) (found TimeOffset, err error) {
	l := t.log
	search := timeSearch{log: l, decompressedMax: decompressedMax}
	err = l.withView(func(v *view) error {
		found, err = search.maxTimestamp(v.segments, l.front.LogStart())
		return err
	})
	if search.exceeds(err) {
		return noTimeOffset, err
	}
	if _, err := l.checkSearch(noTimeOffset, bound, err); err != nil && !errors.Is(err, ErrRemote) {
		return noTimeOffset, err
	}
	return found, nil
}
