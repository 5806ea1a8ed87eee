package oncelog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/oncelog/oncelog/internal/store/consumerview"
	"github.com/oncelog/oncelog/internal/store/grouplag"
	"github.com/oncelog/oncelog/internal/store/scan"
	"github.com/oncelog/oncelog/internal/tier/logreader"
	"github.com/oncelog/oncelog/log"
)

// Start is a position in a partition, which is determined when the reader is created. The zero
// value is the beginning.
type Start struct {
	kind startKind
	at   int64
}

type startKind uint8

const (
	startEarliest startKind = iota
	startLatest
	startOffset
	startTime
)

// Earliest returns the position of the first record.
func Earliest() Start { return Start{} }

// Latest returns the position after the last record that the isolation level shows.
func Latest() Start { return Start{kind: startLatest} }

// AtOffset returns the position of an offset.
func AtOffset(offset int64) Start { return Start{startOffset, offset} }

// AtTime returns the position of the first record with a timestamp that is not before t, or
// Latest if there is none. Only records that the isolation level shows count, and transaction
// markers never do.
func AtTime(t time.Time) Start { return Start{startTime, t.UnixMilli()} }

// Reset is where a reader continues in a partition that does not have the required offset, as
// auto.offset.reset for Kafka's consumers. Retention may have removed the records while the
// reader or its group was inactive, or the log lost its end. If it is known where such a loss began,
// ResetEarliest and ResetLatest continue there.
type Reset uint8

const (
	// ResetDefault is ResetNone, so that a reader skips no record unnoticed. A reader with a Group still resets in two
	// cases, as its group does. It moves to the start of a topic that was deleted and created again. If a partition has
	// lost its newest records, it moves back to where the loss began.
	ResetDefault  Reset = iota
	ResetEarliest       // at the first record
	ResetLatest         // after the last record that the isolation level shows
	ResetNone           // reading ends with an *OffsetError, until Seek
)

// ToCommitted moves the reader to the last committed offsets of its group, or to where the
// reader began in partitions without one. Call it after an aborted transaction that contained
// the offsets, to read its input again.
//
// Errors: ErrInvalidGroup if the reader has no group; ErrUnstable; those of
// Groups.Fetch.
func (r *Reader) ToCommitted(ctx context.Context) error {
	if err := r.enter(); err != nil {
		return err
	}
	defer r.leave()
	if r.options.Group == "" {
		return fmt.Errorf("%w: the reader has none", ErrInvalidGroup)
	}
	if err := r.followTopic(ctx); err != nil {
		return err
	}
	var list []TopicPartition
	for _, s := range r.sources {
		r.adoptTopic(s) // first, so that an offset of an earlier topic is not taken for one of its successor
		list = append(list, s.TopicPartition)
	}
	found, err := r.store.groups.Fetch(ctx, nil, r.options.Group, list, true)
	if err != nil {
		return err
	}
	for i, f := range found {
		to := AtOffset(f.Offset)
		switch {
		case f.Err != nil:
			return r.store.groups.explain(ctx, r.options.Group, f)
		case f.Offset < 0, r.store.isReplaced(r.sources[i]): // A read-only store can be older than the view.
			to = r.sources[i].start
		default:
			r.store.groups.noteOwn(r.options.Group)
		}
		if err := r.seekIn(r.sources[i], to); err != nil {
			return err
		}
	}
	return nil
}

// Offsets returns the positions, to be committed with Txn.SendOffsets or Groups.Commit. The slice
// belongs to the caller. If a partition has lost records before a position, the offset is where that loss began.
//
// If a topic has been deleted and created again, a position in the old one has its TopicID, so that the commit is
// refused. Other offsets have none, because they may be meant for another store. So call Offsets right before
// the commit, or set OffsetCommit.TopicID yourself.
func (r *Reader) Offsets() []OffsetCommit {
	view := r.unguardedView()
	list := make([]OffsetCommit, len(r.sources))
	for i, s := range r.sources {
		list[i] = s.offsetIn(view)
	}
	return list
}

// offsetIn returns the position of a source as an offset to commit.
func (s *source) offsetIn(view *Store) OffsetCommit {
	offset := OffsetOf(s.TopicPartition, s.view.Position)
	if s.view.Position != 0 && view.isReplaced(s) { // The offset 0 is right for any topic.
		offset.TopicID = s.topicID
	} else if l, err := view.readable(s.TopicPartition); err == nil {
		offset.Offset = s.keptIn(l)
	}
	return offset
}

// Position returns the next offset to read in a partition, which is what a consumer commits, or
// false if the reader does not read it.
func (r *Reader) Position(tp TopicPartition) (int64, bool) {
	if s := r.find(tp); s != nil {
		return s.view.Position, true
	}
	return 0, false
}

// Positions returns the positions in all partitions. The map belongs to the caller.
func (r *Reader) Positions() map[TopicPartition]int64 {
	return maps.Collect(func(yield func(TopicPartition, int64) bool) {
		for _, s := range r.sources {
			if !yield(s.TopicPartition, s.view.Position) {
				return
			}
		}
	})
}

// Seek moves to an offset, which only the next read checks. If it is out of range, that read returns an
// *OffsetError, or continues where ReaderOptions.Reset says and reports EventOffsetReset.
func (r *Reader) Seek(tp TopicPartition, offset int64) error {
	return r.SeekTo(tp, AtOffset(offset))
}

// SeekTo moves to a position. The last record becomes invalid.
//
// Errors: ErrUnknownPartition, ErrClosed, the error with which the partition failed to open.
func (r *Reader) SeekTo(tp TopicPartition, to Start) error {
	if err := r.enter(); err != nil {
		return err
	}
	defer r.leave()
	if r.find(tp) == nil {
		if err := r.followTopic(context.Background()); err != nil {
			return err
		}
	}
	return r.seek(tp, to)
}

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

func (r *Reader) seek(tp TopicPartition, to Start) error {
	s := r.find(tp)
	if s == nil {
		return fmt.Errorf("%w: %s is not one that the reader reads", ErrUnknownPartition, tp)
	}
	r.adoptTopic(s)
	return r.seekIn(s, to)
}

// seekIn moves to a position in the topic that a source has adopted.
func (r *Reader) seekIn(s *source, to Start) error {
	offset, err := r.locateFor(s, to)
	if err != nil {
		return err
	}
	r.loans.endOlder()
	r.moveTo(s, offset)
	return nil
}

// locateFor returns the offset to which the caller moves a source, and notes the log to which that belongs.
func (r *Reader) locateFor(s *source, to Start) (int64, error) {
	l, err := r.view().readable(s.TopicPartition)
	if err != nil {
		return 0, err
	}
	offset, err := r.view().locate(s.TopicPartition, to, r.options.Isolation)
	if err == nil {
		s.log = l
	}
	return offset, err
}

func (r *Reader) moveTo(s *source, offset int64) {
	r.drop()
	r.ahead.bytes = 0
	r.checksAll = true
	s.view.Position, s.seeks = offset, s.seeks+1
	r.markDue(s)
}

// locate returns the offset of a position in a partition.
func (s *Store) locate(tp TopicPartition, to Start, i Isolation) (int64, error) {
	l, err := s.readable(tp)
	if err != nil {
		return 0, err
	}
	f := l.Frontiers()
	switch to.kind {
	case startOffset:
		return to.at, nil
	case startTime:
		return s.locateTime(tp, l, to.at, i)
	case startLatest:
		return consumerview.End(f, i), nil
	}
	return f.LogStart, nil
}

// locateTime returns the offset of the first record that a consumer sees and that is not older than ms.
func (s *Store) locateTime(tp TopicPartition, l *log.Log, ms int64, i Isolation) (int64, error) {
	for {
		f := l.Frontiers() // before the search, so that a record that arrives meanwhile is not skipped
		indexed, err := s.tier.reader.Search(l, logreader.Query{Timestamp: ms, Isolation: i})
		if err != nil {
			return 0, err
		}
		offset, err := s.reads(tp).Records(i).AtTime(context.Background(), ms, indexed.Offset, consumerview.End(f, i))
		if !errors.Is(err, log.ErrOffsetOutOfRange) || l.Frontiers().LogStart == f.LogStart {
			return offset, err
		}
		// The records were deleted during the search.
	}
}

// reads returns the function that reads a partition, and waits for the bucket.
func (s *Store) reads(tp TopicPartition) scan.Read {
	return func(offset int64, o log.ReadOptions) (*Fetched, error) {
		l, err := s.readable(tp)
		if err != nil {
			return nil, err
		}
		f, err := s.tier.reader.Read(l, offset, o)
		return f, s.closedCause(tp, l, err)
	}
}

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
		if l, err := view.readable(s.TopicPartition); err == nil && at < l.Frontiers().LogStart {
			at = r.afterGap(view, s)
		}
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

// afterGap returns the position of a source, or a later one if the reader's group has missed nothing up to there.
func (r *Reader) afterGap(view *Store, s *source) int64 {
	if r.options.Group == "" || view.isReplaced(s) {
		return s.view.Position
	}
	return r.store.groups.afterGap(s.TopicPartition, s.view.Position)
}

// locateReset returns the offset at which the reader would continue after an error, or else that error.
func (r *Reader) locateReset(view *Store, s *source, err error) (int64, error) {
	to, resets := r.resetsTo(view, s, err)
	if !resets {
		return 0, err
	}
	return view.locate(s.TopicPartition, to, r.options.Isolation)
}

// resetsTo returns where the reader continues after an error of a source, or false if the error ends it.
func (r *Reader) resetsTo(view *Store, s *source, err error) (Start, bool) {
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
	case o.Reset == ResetDefault && !view.isReplaced(s):
		return Start{}, false
	}
	return Earliest(), true
}

// resetFailed resets the sources of all results with an error, so that the fetch is repeated only once. It returns the
// first error that ends the reader.
func (r *Reader) resetFailed(results []FetchResult) error {
	for i := range results {
		if results[i].Err == nil {
			continue
		}
		if err := r.reset(r.reading[i], results[i].Err); err != nil {
			return err
		}
	}
	return nil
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
	if end := r.afterGap(r.view(), s); end > from && errors.Is(err, ErrOffsetOutOfRange) {
		s.view.Position = end
		r.markDue(s)
		return nil
	}
	to, resets := r.resetsTo(r.view(), s, err)
	if !resets {
		if e, found := errors.AsType[*log.OffsetError](err); found && r.options.Group != "" && r.options.Reset == ResetDefault {
			err = &outsideError{e, s.TopicPartition}
		}
		return fmt.Errorf("read %s from offset %d: %w", s.TopicPartition, from, err)
	}
	r.adoptTopic(s)
	offset, e := r.locateFor(s, to)
	if e != nil {
		return fmt.Errorf("read %s: %w", s.TopicPartition, e)
	}
	event := Event{Kind: EventOffsetReset, Partition: s.TopicPartition, From: from, To: offset, Err: err}
	r.store.catalog.Report(event)
	if r.onReset != nil {
		r.onReset(event)
	}
	s.view.Position = offset
	r.markDue(s)
	return nil
}

// outsideError is the error for the position of a group that is outside of its partition.
type outsideError struct {
	*log.OffsetError
	partition TopicPartition
}

func (e *outsideError) Error() string {
	return e.OffsetError.Error() + "; to go on at another offset, call Seek, or set ReaderOptions.Reset"
}

func (e *outsideError) Unwrap() error { return e.OffsetError }

// A position belongs to one topic. If that topic is deleted and created again, the same offset would skip the
// first records of the new one. So the reader treats the position as out of range, whatever its value.

// isReplaced reports whether the store has another topic under the name that a source reads.
func (s *Store) isReplaced(src *source) bool {
	id, found := s.catalog.TopicID(src.Topic)
	return found && id != src.topicID
}

// checkTopic returns an *OffsetError if the position of a source belongs to an earlier topic.
func (s *Store) checkTopic(src *source) error {
	if !s.isReplaced(src) {
		return nil
	}
	l, err := s.readable(src.TopicPartition)
	if err != nil {
		return err
	}
	f := l.Frontiers()
	outside := &log.OffsetError{Requested: src.view.Position, LogStart: f.LogStart, LogEnd: f.LogEnd}
	return fmt.Errorf("the topic was deleted and created again, so seek to a position in the new one: %w", outside)
}

// adoptTopic moves a source to the beginning of the present topic, if it has been reading an earlier one.
func (r *Reader) adoptTopic(s *source) {
	id, found := r.view().catalog.TopicID(s.Topic)
	if !found || id == s.topicID {
		return
	}
	s.topicID = id
	s.log = nil
	s.start = Earliest()
	r.isStartNoted = false
	r.moveTo(s, 0)
}

// A partition that is opened again may have lost records that a reader has returned. New records then take their
// offsets, and the reader would skip them. The partition begins a leader epoch at such a loss, so the reader
// compares the epochs whenever it finds another log than before.

// errReopened replaces a result that may come from the previous log of a partition. The reader fetches it again.
var errReopened = errors.New("oncelog: the partition was opened again")

// lossError is the error for a position after lost records.
type lossError struct {
	from    int64 // the offset of the first lost record
	outside *log.OffsetError
}

func (e *lossError) Error() string {
	return fmt.Sprintf("%v: the partition has lost its records from offset %d on, so seek to that offset", ErrOffsetOutOfRange, e.from)
}

func (e *lossError) Unwrap() error { return e.outside }

// keptIn returns the position of a source, or the first offset before it whose record l has lost.
func (s *source) keptIn(l *log.Log) int64 {
	position := s.view.Position
	if s.log == nil || s.log == l {
		return position
	}
	end := s.log.Frontiers().LogEnd
	known := s.log.EpochFor(end)
	if position > end || known < 0 { // A seek beyond the end is not about the records of that log.
		return position
	}
	for _, e := range l.Epochs() {
		if e.Epoch > known {
			return min(position, e.Start)
		}
	}
	return position
}

// checkPosition returns an *OffsetError if the position of a source belongs to an earlier topic, or lies after
// lost records. Otherwise it returns the log of the partition, or nil if that is not available.
func (s *Store) checkPosition(src *source) (*log.Log, error) {
	l, unavailable := s.readable(src.TopicPartition)
	if err := s.checkTopic(src); err != nil || unavailable != nil {
		return nil, err // A read reports why the partition is not available.
	}
	if kept := src.keptIn(l); kept < src.view.Position {
		f := l.Frontiers()
		return nil, &lossError{from: kept, outside: &log.OffsetError{Requested: src.view.Position, LogStart: f.LogStart, LogEnd: f.LogEnd}}
	}
	return l, nil
}

// refuseOutdated turns the results for outdated positions into errors. It must follow the fetch: neither a topic id
// nor a log ever returns, so a partition that has the known ones afterwards also had them during the fetch.
func (r *Reader) refuseOutdated(results []FetchResult) {
	for i := range results {
		s := r.reading[i]
		l, err := r.view().checkPosition(s)
		if l != nil && l != s.log {
			s.log = l
			if !r.store.options.ReadOnly { // The logs of a read-only view never change.
				err = errReopened
			}
		}
		if err != nil {
			results[i].Close()
			results[i].Err = err
			results[i].pending = nil
		}
	}
}
