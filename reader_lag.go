package oncelog

import (
	"context"
	"fmt"
	"math"

	"github.com/oncelog/oncelog/internal/store/grouplag"
)

// CaughtUp reports whether the reader has returned every record that the isolation level shows
// now. Control records and records of aborted transactions do not count.
func (r *Reader) CaughtUp() (bool, error) {
	n, err := r.behind(1)
	return n == 0 && err == nil, err
}

// Lag returns how many records that the isolation level shows now have not been returned, over
// all partitions. It reads the headers of all their batches, whereas CaughtUp stops at the
// first. That includes downloading the batches that are only in the bucket.
func (r *Reader) Lag() (int64, error) { return r.behind(math.MaxInt64) }

// behind counts the records that were not returned yet, up to approximately most. It does not
// change the state of the reader.
func (r *Reader) behind(most int64) (n int64, err error) {
	view := r.unguardedView()
	sources, err := r.presentSources(context.Background(), view)
	if err != nil {
		return 0, err
	}
	for _, s := range sources {
		at := s.view.Position
		if _, err := view.checkPosition(s); err != nil && at != 0 {
			if at, err = r.locateReset(view, s, err); err != nil {
				return n, fmt.Errorf("read %s from offset %d: %w", s.TopicPartition, s.view.Position, err)
			}
		}
		for n < most {
			more, next, err := grouplag.Records(view.reads(s.TopicPartition), at, r.options.Isolation, most-n)
			if n += more; err == nil {
				break
			}
			if at, err = r.locateReset(view, s, err); err != nil {
				return n, fmt.Errorf("read %s from offset %d: %w", s.TopicPartition, next, err)
			}
		}
	}
	return n, nil
}

// locateReset returns the offset at which the reader would continue after an error, or else that error.
func (r *Reader) locateReset(view *Store, s *source, err error) (int64, error) {
	to, resets := r.resetsTo(err)
	if !resets {
		return 0, err
	}
	return view.locate(s.TopicPartition, to, r.options.Isolation)
}
