package oncelog

import (
	"context"
	"time"
)

// Reopen opens a partition again after an I/O error disabled its appends, or after it failed to
// open with the store and was repaired since. It is read again from its recovery point on.
// If it has lost records, its ongoing transactions are aborted, and groups that are beyond its end
// go back. Producers append the records again that they still keep. Reopen does nothing if the partition is available.
//
// If a lack of file descriptors or space has made a partition unavailable, the store reopens it by
// itself. Once the journal has failed, Reopen returns ErrLatched: close the store and open it again.
func (s *Store) Reopen(ctx context.Context, tp TopicPartition) error {
	if err := s.leads(); err != nil {
		return err
	}
	s.participants.reopening.Store(&tp, nil)
	defer s.participants.reopening.Delete(&tp)
	if err := s.catalog.Reopen(ctx, tp); err != nil {
		return err
	}
	s.producers.followPartitions()
	return s.afterReopen(ctx, tp)
}

// reopenInterval is how often the store tries to reopen the partitions that a shortage has made unavailable.
const reopenInterval = time.Second

// reopenStarved tries once to reopen the partitions that a shortage has made unavailable.
func (s *Store) reopenStarved(ctx context.Context) {
	s.catalog.ReopenStarved(func(tp TopicPartition) error { return s.Reopen(ctx, tp) })
}
