package oncelog

import (
	"context"
	"errors"
)

// Position is a place in a partition: everything below End.
type Position struct {
	TopicPartition
	End int64 // 0: nothing
}

// Await returns once everything below the positions is visible, and durable if level asks
// for more than the topics do. It is for appends with NoWait to several partitions: one flush
// serves all of them. The result has an error for each position that has one, and is nil if
// none has.
//
// Errors: ErrOutcomeUnknown, ErrTruncated, ErrUnknownPartition.
func (s *Store) Await(ctx context.Context, positions []Position, level Durability) []error {
	var errs []error
	for i, p := range positions {
		if err := s.await(ctx, p, level); err != nil {
			if errs == nil {
				errs = make([]error, len(positions))
			}
			errs[i] = err
		}
	}
	return errs
}

func (s *Store) await(ctx context.Context, p Position, level Durability) error {
	if p.End == 0 {
		return nil
	}
	l, err := s.catalog.Partition(p.TopicPartition)
	if err != nil {
		// What was appended before the partition was closed or deleted may be there.
		return errors.Join(ErrOutcomeUnknown, err)
	}
	return l.Await(ctx, p.End, level)
}
