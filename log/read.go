package log

import (
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/log/internal/frontier"
)

// Isolation is the isolation level of a read, which determines how far it reaches.
type Isolation uint8

const (
	// ReadUncommitted reads up to the high watermark.
	ReadUncommitted Isolation = iota
	// ReadCommitted reads up to the last stable offset. The caller must skip the batches of the transactions in
	// Fetched.Aborted.
	ReadCommitted
)

// String returns the name that Kafka's clients use.
func (i Isolation) String() string {
	switch i {
	case ReadUncommitted:
		return "read_uncommitted"
	case ReadCommitted:
		return "read_committed"
	}
	return fmt.Sprintf("Isolation(%d)", uint8(i))
}

// DefaultReadBytes is the default of ReadOptions.BytesMax.
const DefaultReadBytes = 1 << 20

// ReadOptions configures Log.Read. The zero value reads up to 1 MiB with ReadUncommitted.
type ReadOptions struct {
	Isolation Isolation
	// BytesMax limits the size of the result, but the first batch is returned whole even if it is larger. The
	// default is 1 MiB. A negative value returns only the first batch.
	BytesMax int
	// NoOversize makes the result empty if the first batch exceeds BytesMax.
	NoOversize bool
	// Unchecked skips the checksums of the batches, for a caller that verifies them itself. Do not pass such
	// batches to Kafka's clients, because many of them verify no checksums.
	Unchecked bool
	// InPlace avoids a copy of a large result that is in the page cache, by leaving it in the memory-mapped
	// segment. Use the batches inside Fetched.View. Such a result is not charged to Budget, and keeps the disk
	// space of a deleted segment in use until Close. InPlace has no effect on a log that the program has opened
	// with Load, or together with Replica, because a truncation can replace those batches.
	InPlace bool
	// Replica reads up to the log end instead of the high watermark, as a follower needs. The leader can still
	// lose the batches from Frontiers.Durable on, so call Sync before you send them, or BeginEpoch after each restart.
	Replica bool
	// Budget is charged for the memory of the result, unless it is nil. It must not block, because the read
	// keeps its segment open. If it returns an error, Read returns that error.
	Budget batch.Budget
}

// Read returns whole batches from one segment, as they are stored. The first batch contains offset, so it may
// begin with earlier records. The result is empty if there are no more visible records; call Wait to wait for
// some. The caller must close the result. Read takes no lock, and allocates nothing in steady state.
//
// Read returns these errors:
//   - An *OffsetError if offset is before the log start or beyond the log end.
//   - A *CorruptionError if the first batch is damaged, or if its file is too short or missing. If a later
//     batch is damaged, Read returns the batches before it, and the next read returns the error.
//   - A *RemoteError if the offset is not on this disk.
//   - ErrInvalidOptions for an unknown isolation level, and ErrClosed.
func (l *Log) Read(offset int64, o ReadOptions) (*Fetched, error) {
	if err := o.Isolation.check(); err != nil {
		return nil, err
	}
	o.BytesMax = min(max(orDefault(o.BytesMax, DefaultReadBytes), 1), SegmentBytesLimit)
	o.InPlace = o.InPlace && !o.Replica && !l.Postponed() // the rewrite may have to drop pages, so none is mapped
	for {
		e := l.front.Generation()
		f, err := l.read(offset, o)
		if e.Ended() { // The log was truncated meanwhile, so the bytes may be anything.
			f.Close()
			continue
		}
		if err == nil && f.window != nil {
			f.last = frontier.Target{Offset: f.next, Generation: e}
		}
		return f, l.readFailed(offset, err)
	}
}

func (l *Log) read(offset int64, o ReadOptions) (*Fetched, error) {
	if l.life.is(stageClosed) {
		return nil, ErrClosed
	}
	f := newFetched()
	f.Frontiers = l.Frontiers()
	bound := f.HighWatermark
	switch {
	case o.Replica:
		bound = f.LogEnd
	case o.Isolation == ReadCommitted:
		bound = f.LastStable
	}
	f.from, f.next = offset, offset
	if offset < f.LogStart || offset > f.LogEnd {
		err := &OffsetError{Requested: offset, LogStart: f.LogStart, LogEnd: f.LogEnd}
		f.Close()
		return nil, err
	}
	if offset >= bound {
		if err := l.gaps.lostMarkerErr(offset, f.Frontiers); err != nil {
			f.Close()
			return nil, err
		}
		return f, nil
	}
	if err := l.fill(f, bound, o); err != nil {
		f.Close()
		return nil, err
	}
	if f.window != nil {
		f.life, f.member, f.settled = &l.life, l.o.role != nil, l.isSettled(f.next)
	}
	l.metrics.reads.Add(1)
	l.metrics.readBytes.Add(int64(len(f.bytes)))
	return f, nil
}

// fill reads from the segment that holds the offset, or from a later one if compaction left
// nothing there.
func (l *Log) fill(f *Fetched, bound int64, o ReadOptions) error {
	for range readRetries {
		f.clear()
		v := l.view.Load()
		err := l.fillFrom(f, v, bound, o)
		if err == nil || !errors.Is(err, segment.ErrGone) && f.from >= l.front.LogStart() {
			return err
		}
		// The segment was deleted, replaced or truncated between the load of the list and its use:
		// load the new list, and check that the offset still exists.
		f.hold(nil)
		f.bytes, f.next = nil, f.from
		if l.life.is(stageClosed) {
			return ErrClosed
		}
		if start := l.front.LogStart(); f.from < start {
			return &OffsetError{Requested: f.from, LogStart: start, LogEnd: l.front.LogEnd()}
		}
	}
	return fmt.Errorf("read offset %d: %w", f.from, segment.ErrGone)
}

// readRetries limits how often a reader loads a new list of segments.
const readRetries = 16

func (l *Log) fillFrom(f *Fetched, v *view, bound int64, o ReadOptions) error {
	i := max(v.find(f.from), 0)
	for ; i < len(v.segments) && v.segments[i].Base < bound; i++ {
		if v.segments[i].Base > f.from {
			if err := l.checkGap(v, i, f.from); err != nil {
				return err
			}
		}
		ended, err := l.readSegment(f, v, i, bound, o)
		if err != nil {
			return err
		}
		if !ended {
			break
		}
	}
	if i == len(v.segments) || v.segments[i].Base >= bound { // there is nothing below the bound
		if err := l.checkGap(v, i, f.from); err != nil {
			return err
		}
		f.next = bound
	}
	if o.Isolation != ReadCommitted || o.Replica || len(f.bytes) == 0 {
		return nil
	}
	return l.addAborted(f, v, i)
}

// aborted appends the aborted transactions that overlap [from, upper) to dst. Their markers can
// only be in these segments.
func aborted(dst []index.AbortedTxn, segments []*segment.Segment, from, upper int64) ([]index.AbortedTxn, error) {
	for _, s := range segments {
		least, err := s.AbortedMin()
		if err != nil {
			return dst, err
		}
		if least >= upper {
			continue
		}
		h, err := s.Acquire()
		if err != nil {
			return dst, err
		}
		var complete bool
		dst, complete = h.Txns.Overlapping(dst, from, upper)
		if err := h.Release(); err != nil {
			return dst, err
		}
		if complete {
			break
		}
	}
	return dst, nil
}

// Aborted returns the aborted transactions that overlap the offsets [from, upper), in the order of their
// markers. The slice belongs to the caller. If the range has records from before the log was opened, Aborted
// reads its segments to verify their transaction indexes. A read with ReadCommitted returns the same list at a
// lower cost.
func (l *Log) Aborted(from, upper int64) (found []index.AbortedTxn, err error) {
	f := l.Frontiers()
	err = l.withView(func(v *view) error {
		i := max(v.find(from), 0)
		if from >= upper || !slices.ContainsFunc(v.segments[i:], func(s *segment.Segment) bool { return s.Base < upper && l.isUnchecked(s, from) }) {
			found, err = aborted(nil, v.segments[i:], from, upper)
			return err
		}
		known, err := l.outcomes(v, i, upper, f)
		if err == nil {
			found, _ = known.Aborted.Overlapping(nil, from, upper)
		}
		return err
	})
	return found, l.readFailed(from, err)
}

// indexedAborted is Aborted without the comparison with the log, for a caller that makes it.
func (l *Log) indexedAborted(from, upper int64) (found []index.AbortedTxn, err error) {
	err = l.withView(func(v *view) error {
		found, err = aborted(nil, v.segments[max(v.find(from), 0):], from, upper)
		return err
	})
	return found, err
}

// withView calls up with the list of segments, and again with a newer list if a segment of it
// was deleted or truncated before or during the call.
func (l *Log) withView(up func(v *view) error) (err error) {
	for range readRetries {
		if l.life.is(stageClosed) {
			return ErrClosed
		}
		e := l.front.Generation()
		if err = up(l.view.Load()); err == nil || !errors.Is(err, segment.ErrGone) && !e.Ended() {
			break
		}
		l.awaitReset()
	}
	return err
}
