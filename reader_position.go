package oncelog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/oncelog/oncelog/internal/store/consumerview"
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
			return fmt.Errorf("group %q, %s: %w", r.options.Group, f.Partition, f.Err)
		case f.Offset < 0, r.store.isReplaced(r.sources[i]): // A read-only store can be older than the view.
			to = r.sources[i].start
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
		list[i] = OffsetOf(s.TopicPartition, s.view.Position)
		if s.view.Position != 0 && view.isReplaced(s) { // The offset 0 is right for any topic.
			list[i].TopicID = s.topicID
		} else if l, err := view.readable(s.TopicPartition); err == nil {
			list[i].Offset = s.keptIn(l)
		}
	}
	return list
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
// *OffsetError, or continues where ReaderOptions.Reset says and reports EventOffsetReset. With a Group, the
// default is to continue at the first record, so set ResetNone to get the error.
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
