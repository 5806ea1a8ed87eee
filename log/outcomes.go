package log

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/logscan"
	"github.com/oncelog/oncelog/internal/segment"
)

// unknownOutcomes is the initial value for a segment that existed when the log was loaded.
var unknownOutcomes = segment.Outcomes{Until: -1}

// errNoEntry is why the index of aborted transactions is rebuilt.
var errNoEntry = errors.New("it lacks a transaction that the log aborted")

// addAborted completes the list of aborted transactions in a result from the i-th segment, and
// ends the result before records that may or may not have been committed.
//
// A segment without an index of aborted transactions looks as if nothing was aborted, even if
// that file or the segment with the marker was lost. So for a segment that existed when the log
// was loaded, the markers are compared with the indexes. Only if an index lacks an entry or a
// marker is missing, the segment is scanned, once, up to the markers of its transactions.
func (l *Log) addAborted(f *Fetched, v *view, i int) error {
	s := v.segments[i]
	known := s.Outcomes.Load()
	if known == nil || f.from >= l.opening.end {
		return nil
	}
	if known.Until < f.next {
		indexed, err := l.outcomesIndexed(f, v, i, known)
		if err != nil {
			return err
		}
		if !indexed {
			if known, err = l.outcomes(v, i, f.LastStable); err != nil {
				return err
			}
			s.Outcomes.Store(known)
		}
	}
	if len(known.Aborted) > 0 {
		f.Aborted = withMissing(f.Aborted, known, f.from, f.next)
	}
	if len(known.Lost) > 0 {
		return f.View(func() error { return f.endBeforeLost(s, known.Lost) })
	}
	return nil
}

// withMissing adds the aborted transactions that are missing in the indexes and overlap [from,
// next).
func withMissing(found []index.AbortedTxn, known *segment.Outcomes, from, next int64) []index.AbortedTxn {
	for _, t := range known.Aborted {
		if t.Last < from || t.First >= next {
			continue
		}
		if i, there := findMarker(found, t.Last); there { // it has records in several segments
			found[i].First = min(found[i].First, t.First)
		} else {
			found = slices.Insert(found, i, t)
		}
	}
	return found
}

// endBeforeLost ends a result before the first batch of a transaction whose marker is lost. If that
// is the first batch of the result, withhold returns an error.
func (f *Fetched) endBeforeLost(s *segment.Segment, lost []segment.LostOutcome) error {
	size := 0
	for b := range f.Batches() {
		i := slices.IndexFunc(lost, func(t segment.LostOutcome) bool {
			return t.ProducerID == b.ProducerID() && b.BaseOffset() >= t.First && b.IsTransactional()
		})
		if i >= 0 && size == 0 {
			return &CorruptionError{File: s.Path(segment.KindLog), Offset: b.BaseOffset(), ReadableFrom: b.NextOffset(),
				Err: fmt.Errorf("whether the transaction of producer %d was committed is not known, as its marker is missing: %w; read_uncommitted shows its records", b.ProducerID(), lost[i].Err)}
		}
		if i >= 0 {
			f.bytes, f.next = f.bytes[:size], b.BaseOffset()
			return nil
		}
		size += len(b)
	}
	return nil
}

// outcomeWalk finds the markers of the transactions that have records in a segment.
type outcomeWalk struct {
	l      *Log
	stable int64           // all transactions that began below it have ended
	open   map[int64]int64 // first offset in the segment, by producer
	next   int64           // offset after the last batch
	found  segment.Outcomes
}

// outcomes scans the i-th segment, and the following ones as far as its transactions need it.
func (l *Log) outcomes(v *view, i int, stable int64) (*segment.Outcomes, error) {
	w := &outcomeWalk{l: l, stable: stable, open: map[int64]int64{}, found: segment.Outcomes{Until: stable}}
	for j := i; j < len(v.segments) && (j == i || len(w.open) > 0); j++ {
		if j > i {
			lost := l.checkGap(v, j, w.next)
			if _, ok := errors.AsType[*CorruptionError](lost); lost != nil && !ok {
				return nil, lost
			}
			if lost != nil {
				w.recordLost(lost)
				break
			}
		}
		if err := w.segment(v.segments[j], j == i); err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(w.open, func(id, _ int64) bool { _, shown := l.shownEnded.Load(id); return shown })
	w.recordLost(fmt.Errorf("%w: no marker follows up to offset %d", ErrCorrupt, w.next))
	return &w.found, nil
}

// recordLost records that the markers of the remaining transactions are lost.
func (w *outcomeWalk) recordLost(cause error) {
	for id, first := range w.open {
		w.found.Lost = append(w.found.Lost, segment.LostOutcome{ProducerID: id, First: first, Err: cause})
	}
	clear(w.open)
}

// segment scans a segment. Only transactions that begin in the first one are recorded.
func (w *outcomeWalk) segment(s *segment.Segment, first bool) error {
	h, err := s.Acquire()
	if err != nil {
		return err
	}
	before := len(w.found.Aborted)
	w.next = s.Base
	err = w.l.eachBatch(s, h.File, 0, func(b batch.Batch) (more bool, err error) {
		w.next = b.NextOffset()
		if len(w.open) == 0 && (!first || b.BaseOffset() >= w.stable) {
			return false, nil
		}
		marker := logscan.MarkerOf(b)
		switch from, open := w.open[b.ProducerID()]; {
		case marker == nil && !open && first && b.BaseOffset() < w.stable && b.IsTransactional() && !b.IsControl() && b.RecordCount() > 0:
			w.open[b.ProducerID()] = b.BaseOffset()
		case marker != nil && open:
			delete(w.open, b.ProducerID())
			if !marker.Commit && !hasAborted(h.Txns, b.BaseOffset()) {
				w.found.Aborted = append(w.found.Aborted, index.AbortedTxn{ProducerID: b.ProducerID(), First: from, Last: b.BaseOffset(), LastStable: b.NextOffset()})
			}
		}
		return true, nil
	})
	if _, damaged := errors.AsType[*CorruptionError](err); damaged || w.l.gaps.damaged(s.Base, w.next) {
		clear(w.open) // a marker may have been there: the index has the transaction if it was aborted
		err = nil
	}
	if len(w.found.Aborted) > before {
		w.l.indexRebuilt(filepath.Join(w.l.o.Dir, segment.FileName(s.Base, segment.KindTxnIndex)), errNoEntry)
	}
	return errors.Join(err, h.Release())
}

// hasAborted reports whether an index has the aborted transaction with the marker at an offset.
func hasAborted(txns *index.Txn, marker int64) bool {
	lo, hi := 0, txns.Len()
	for lo < hi {
		if mid := (lo + hi) / 2; txns.At(mid).Last < marker {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo < txns.Len() && txns.At(lo).Last == marker
}
