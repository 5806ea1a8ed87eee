package log

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// unknownOutcomes is the initial value for a segment that existed when the log was loaded.
var unknownOutcomes = segment.Outcomes{Until: -1}

// errIndexContradicted is why the index of aborted transactions is rebuilt.
var errIndexContradicted = errors.New("it does not match the markers in the log")

// addAborted adds the aborted transactions to a result from the i-th segment, and ends the result
// before records that may or may not have been committed.
//
// No checksum covers the transaction indexes, and a segment without one looks as if nothing was
// aborted. So for records that existed when the log was loaded, the entries are compared with the
// markers. Only if they differ or a marker is missing, the segment is scanned, once, up to the
// markers of its transactions. The result of that scan then takes the place of the indexes.
// Package segment verifies the indexes that this process has written.
func (l *Log) addAborted(f *Fetched, v *view, i int) (err error) {
	s := v.segments[i]
	known := s.Outcomes.Load()
	if known == nil || known.Until < f.next {
		if f.Aborted, err = aborted(f.Aborted[:0], v.segments[i:], f.from, f.next); err != nil || !l.isUnchecked(s, f.from) {
			return err
		}
		if agree, err := l.outcomesIndexed(f, v, i); agree || err != nil {
			return err
		}
		upper := f.LastStable
		if next := v.after(s); next >= 0 {
			upper = min(upper, next)
		}
		if known, err = l.outcomes(v, i, upper, f.Frontiers); err != nil {
			return err
		}
		s.Outcomes.Store(known)
	}
	f.Aborted, _ = known.Aborted.Overlapping(f.Aborted[:0], f.from, f.next)
	if len(known.Lost) > 0 {
		return f.View(func() error { return f.endBeforeLost(s, known.Lost) })
	}
	return nil
}

// isUnchecked reports whether the index entries for the records of a segment from an offset on must
// be compared with the log.
func (l *Log) isUnchecked(s *segment.Segment, from int64) bool {
	return from < l.opening.end && s.Outcomes.Load() != nil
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

// outcomeWalk finds the markers of the transactions that have records in a range, and compares them
// with the indexes. It verifies the checksum of every batch, so that damage in the log cannot
// overrule a right index.
type outcomeWalk struct {
	l       *Log
	upper   int64 // end of the range; all transactions that began below it have ended
	end     int64 // their markers are below this offset
	next    int64 // offset after the last batch
	runs    txnRuns
	check   indexCheck
	lost    []segment.LostOutcome
	damaged bool // a part of the log could not be read
}

// outcomes returns the outcomes of the transactions with records from the i-th segment up to the
// offset upper. It scans those batches, and the following ones as far as the transactions need it.
func (l *Log) outcomes(v *view, i int, upper int64, f Frontiers) (*segment.Outcomes, error) {
	entries, err := aborted(nil, v.segments[i:], v.segments[i].Base, upper)
	if err != nil {
		return nil, err
	}
	w := &outcomeWalk{l: l, upper: min(upper, f.LastStable), end: f.HighWatermark, next: v.segments[i].Base}
	w.runs.reset()
	w.check.begin(entries)
	for j := i; j < len(v.segments) && w.continues(w.next); j++ {
		if j > i {
			gap := l.checkGap(v, j, w.next)
			if _, ok := errors.AsType[*CorruptionError](gap); ok {
				w.damaged = true
				w.giveUp(l.readFailed(w.next, gap))
			} else if gap != nil {
				return nil, gap
			}
		}
		if err := w.segment(v.segments[j]); err != nil {
			return nil, err
		}
	}
	w.runs.sync()
	maps.DeleteFunc(w.runs.ongoing, func(id, _ int64) bool { _, shown := l.shownEnded.Load(id); return shown })
	w.giveUp(fmt.Errorf("%w: no marker follows up to offset %d", ErrCorrupt, w.next))
	if !w.damaged {
		w.rebuildIndexes(v)
	}
	found := &segment.Outcomes{Until: w.upper, Lost: w.lost}
	found.Aborted, err = w.check.corrected()
	return found, err
}

// continues reports whether the walk needs the batch at an offset.
func (w *outcomeWalk) continues(offset int64) bool {
	if offset < w.upper {
		return true
	}
	w.runs.sync()
	return len(w.runs.ongoing) > 0 && offset < w.end
}

// segment scans a segment. After damage the index decides on the ongoing transactions, because their
// markers may have been there.
func (w *outcomeWalk) segment(s *segment.Segment) error {
	if w.next = s.Base; !w.continues(s.Base) {
		return nil
	}
	h, err := s.Acquire()
	if err != nil {
		return err
	}
	walk := batchWalk{log: w.l, checksums: true, skips: func(damage *CorruptionError) bool {
		if w.continues(w.next) {
			_ = w.l.readFailed(w.next, damage) // this reader does not need those batches
			w.damaged = true
			w.loseMarker(h, damage)
			w.giveUp(nil)
		}
		return true
	}}
	err = walk.run(s, h.File, 0, func(b batch.Batch) (more bool, err error) {
		if !w.continues(b.BaseOffset()) {
			w.next = b.BaseOffset()
			return false, nil
		}
		if _, open := w.runs.ongoing[b.ProducerID()]; open || b.BaseOffset() < w.upper {
			w.runs.add(b)
			w.check.compareEnded(&w.runs)
		}
		w.next = b.NextOffset()
		return true, nil
	})
	return errors.Join(err, h.Release())
}

// loseMarker gives up the transaction of a producer if the damaged batch still has the header of that
// producer's marker. The index may have been rebuilt from that batch, so it proves no commit.
func (w *outcomeWalk) loseMarker(h *segment.Handle, damage *CorruptionError) {
	b := make(batch.Batch, batch.HeaderSize)
	if _, err := h.File.ReadAt(b, damage.Pos); err != nil || !b.IsControl() {
		return
	}
	w.runs.sync()
	if _, open := w.runs.ongoing[b.ProducerID()]; open {
		w.giveUpOne(b.ProducerID(), damage)
	}
}

// giveUp ends the search for the markers of the ongoing transactions. With a cause, those that no
// index has as aborted are recorded as lost.
func (w *outcomeWalk) giveUp(cause error) {
	w.runs.sync()
	for id := range w.runs.ongoing {
		w.giveUpOne(id, cause)
	}
}

func (w *outcomeWalk) giveUpOne(id int64, cause error) {
	first := w.runs.ongoing[id]
	if !w.check.compare(txnRun{id, first, w.next, txnUnknown}) && cause != nil {
		w.lost = append(w.lost, segment.LostOutcome{ProducerID: id, First: first, Err: cause})
	}
	delete(w.runs.ongoing, id)
}

// rebuildIndexes rebuilds the transaction indexes that the log contradicts. That of an unsealed segment is in use by
// appends and checkpoints, so it is left to maintenance.
func (w *outcomeWalk) rebuildIndexes(v *view) {
	wrong := map[int]bool{}
	for _, t := range w.check.missing {
		wrong[v.find(t.Last)] = true
	}
	for _, e := range w.check.entries {
		if e.wrong {
			wrong[v.find(e.Last)] = true
		}
	}
	for _, i := range slices.Sorted(maps.Keys(wrong)) {
		if s := v.segments[i]; s.Unsealed() {
			s.Contradicted.Store(true)
			w.l.scheduleIndexes()
		} else {
			s.RebuildTxns(errIndexContradicted)
		}
	}
}

// replaceTxns rebuilds the contradicted transaction index of a segment that was unsealed, and writes its file. Appends
// continue meanwhile. If the log cannot be read, the old index stays. The caller must hold maintainMu.
func (l *Log) replaceTxns(s *segment.Segment) error {
	if !s.Unsealed() {
		s.RebuildTxns(errIndexContradicted)
		return nil
	}
	txns, end, err := l.scanTxns(s.Base, func(t *producerstate.Table, _ []*segment.Segment, from, to int64, done func(producerstate.CompletedTxn) error) error {
		return l.replay(t, from, to, done) // Unlike the files, this has the write buffer too.
	})
	if err == nil {
		l.appendMu.Lock()
		err = s.ReplaceTxns(txns, end)
		l.appendMu.Unlock()
	}
	if err != nil {
		l.reportMaintenance("rebuilding "+s.Path(segment.KindTxnIndex), err)
		return nil
	}
	l.indexRebuilt(s.Path(segment.KindTxnIndex), errIndexContradicted)
	_, err = l.writeIndexes(s, func() error {
		_, err := s.FlushTxnIndex()
		return err
	})
	l.unsyncedNames.Add(1)
	return err
}
