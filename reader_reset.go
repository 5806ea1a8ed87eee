package oncelog

import (
	"errors"
	"fmt"
)

// Reset is where a reader continues in a partition that does not have the required offset, as
// auto.offset.reset for Kafka's consumers. Retention may have removed the records while the
// reader or its group was inactive, or the log lost its end.
type Reset uint8

const (
	// ResetDefault is ResetEarliest for a reader with a Group, and ResetNone without.
	ResetDefault  Reset = iota
	ResetEarliest       // at the first record
	ResetLatest         // after the last record that the isolation level shows
	ResetNone           // reading ends with an *OffsetError, until Seek
)

// resetsTo returns where the reader continues after an error, or false if the error ends it.
func (r *Reader) resetsTo(err error) (Start, bool) {
	if !errors.Is(err, ErrOffsetOutOfRange) {
		return Start{}, false
	}
	switch o := r.options; {
	case o.Reset == ResetLatest:
		return Latest(), true
	case o.Reset == ResetEarliest || o.Reset == ResetDefault && o.Group != "":
		return Earliest(), true
	}
	return Start{}, false
}

// reset moves a source to another position if its own is out of range, and reports that as an
// event, because the reader may have missed records.
func (r *Reader) reset(s *source, err error) error {
	to, resets := r.resetsTo(err)
	if !resets {
		return fmt.Errorf("read %s from offset %d: %w", s.TopicPartition, s.view.Position, err)
	}
	offset, e := r.view().locate(s.TopicPartition, to, r.options.Isolation)
	if e != nil {
		return fmt.Errorf("read %s: %w", s.TopicPartition, e)
	}
	r.store.catalog.Report(Event{Kind: EventOffsetReset, Partition: s.TopicPartition, From: s.view.Position, To: offset, Err: err})
	s.view.Position = offset
	r.markDue(s)
	return nil
}
