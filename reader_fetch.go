package oncelog

import (
	"context"
	"errors"
	"fmt"
)

// readMode is how a reader fetches.
type readMode uint8

const (
	readCopies  readMode = iota // what is there now
	readInPlace                 // the same, for Scan
	readWaiting                 // copies, as soon as there are any
)

// fetch reads on in the partitions, and reports whether there are any records. Everything that
// was fetched before must have been returned.
func (r *Reader) fetch(ctx context.Context, mode readMode) (bool, error) {
	results, any, err := r.fetchResults(ctx, mode)
	if results != nil {
		r.results = results
		r.begin()
	}
	return any, err
}

// fetchResults returns a result for each of r.reading, and whether it is worth going on. The
// results are nil after an error or a reset.
func (r *Reader) fetchResults(ctx context.Context, mode readMode) (results []FetchResult, any bool, err error) {
	if r.closed.Load() {
		return nil, false, errReaderClosed
	}
	r.drop()
	if err := r.followTopic(ctx); err != nil {
		return nil, false, err
	}
	o := FetchOptions{Isolation: r.options.Isolation, BytesMax: r.options.BytesMax, Results: r.results}
	switch {
	case mode == readInPlace:
		r.askAll()
		for i := range r.asked {
			r.asked[i].BytesMax = scanBytes
		}
		o.InPlace = true
		results, err = r.fetchView(ctx, o)
	case mode == readCopies: // an append can return before it has ended the watches, so all sources are read
		r.askAll()
		results, err = r.fetchView(ctx, o)
	case r.store.options.ReadOnly:
		r.askAll()
		results, err = r.await(ctx, o)
	default:
		results, err = r.fetchChanged(ctx, o)
	}
	if err != nil {
		return nil, false, err
	}
	for i := range results {
		f := &results[i]
		if f.Err != nil { // the results of the others are read again
			closeAll(results)
			err := r.reset(r.reading[i], f.Err)
			return nil, err == nil, err
		}
		if f.Len() > 0 { // start with the partitions after this one next time, because there may have been no room for them
			any, r.next = true, (r.reading[i].index+1)%len(r.sources)
		} else if v := &r.reading[i].view; f.NextOffset() > v.Position { // compaction has left no batch before the end
			v.Position = f.NextOffset()
		}
	}
	return results, any, nil
}

// begin starts with the current result.
func (r *Reader) begin() {
	if r.current < len(r.results) {
		r.reading[r.current].view.Reset(r.results[r.current].Fetched)
	}
}

// deliver moves to the next fetched record and stores it in l, or returns false if there is none.
func (r *Reader) deliver(l *loan) (bool, error) {
	for r.current < len(r.results) {
		s := r.reading[r.current]
		if s.view.Next() {
			d := s.view.Record()
			record := &l.record
			record.TopicPartition = s.TopicPartition
			record.Offset, record.Timestamp, record.Key, record.Value, record.Headers = d.Offset, d.Timestamp, d.Key, d.Value, d.Headers
			l.fetched = r.results[r.current].Fetched
			l.unpacked = s.unpacked
			return true, nil
		}
		if err := s.view.Err(); err != nil {
			r.drop()
			return false, fmt.Errorf("read %s: %w", s.TopicPartition, err)
		}
		r.current++
		r.begin()
	}
	return false, nil
}

// Reset is where a reader continues in a partition that does not have the required offset, as
// auto.offset.reset for Kafka's consumers. Retention may have removed the records while the
// reader or its group was inactive, or the log lost its end. If it is known where such a loss began,
// ResetEarliest and ResetLatest continue there.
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
	var loss *lossError
	switch o := r.options; {
	case o.Reset == ResetNone || o.Reset == ResetDefault && o.Group == "":
		return Start{}, false
	case errors.As(err, &loss):
		return AtOffset(loss.from), true
	case o.Reset == ResetLatest:
		return Latest(), true
	}
	return Earliest(), true
}

// reset moves a source to another position if its own is out of range, and reports that as an
// event, because the reader may have missed records.
func (r *Reader) reset(s *source, err error) error {
	if err == errReopened {
		return nil
	}
	from := s.view.Position
	if from == 0 && r.view().isReplaced(s) { // It skips nothing of the new topic.
		r.adoptTopic(s)
		return nil
	}
	to, resets := r.resetsTo(err)
	if !resets {
		return fmt.Errorf("read %s from offset %d: %w", s.TopicPartition, from, err)
	}
	r.adoptTopic(s)
	offset, e := r.locateFor(s, to)
	if e != nil {
		return fmt.Errorf("read %s: %w", s.TopicPartition, e)
	}
	r.store.catalog.Report(Event{Kind: EventOffsetReset, Partition: s.TopicPartition, From: from, To: offset, Err: err})
	s.view.Position = offset
	r.markDue(s)
	return nil
}
