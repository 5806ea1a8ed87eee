package log

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// addAborted adds the aborted transactions to a result from the i-th segment, and ends the result
// before records that may or may not have been committed.
//
// No checksum covers the transaction indexes, and a segment without one looks as if nothing was
// aborted. So for records that existed when the log was loaded, the entries are compared with the
// markers. Only if they differ or a marker is missing, the segment is scanned, once, up to the
// markers of its transactions. The result of that scan then takes the place of the indexes.
// Package segment verifies the indexes that this process has written.
func (l *readSide) addAborted(f *Fetched, v *view, i int) (err error) {
	s := v.segments[i]
	known := s.Outcomes.Load()
	if known == nil || known.Until < f.next {
		if f.Aborted, err = l.aborted(f.Aborted[:0], v, i, f.from, f.next); err != nil || !l.isUnchecked(s, f.from) {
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
func (l *readSide) isUnchecked(s *segment.Segment, from int64) bool {
	return from < l.opening.end && s.Outcomes.Load() != nil
}

// unknownOutcomes is the initial value for a segment that existed when the log was loaded.
var unknownOutcomes = segment.Outcomes{Until: -1}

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

// outcomesIndexed reports whether the aborted transactions of a result from the i-th segment are
// exactly those that the markers abort. It also returns false if that cannot be determined. It
// reads beyond the result only as far as the markers of the transactions that continue there.
func (l *readSide) outcomesIndexed(f *Fetched, v *view, i int) (bool, error) {
	f.txns.sync()
	for id := range f.txns.ongoing {
		if m := l.markers.next(id, f.next); m != nil {
			f.txns.end(id, m.at, m.outcome)
		}
	}
	if len(f.txns.ongoing) > 0 {
		c := markerSearches.Get().(*markerSearch)
		c.l, c.runs = l, &f.txns
		c.from, c.answered, c.next, c.end = f.next, f.next-f.from, f.next, f.HighWatermark
		found, err := c.run(v, i, f.end)
		c.l, c.runs = nil, nil
		if markerSearches.Put(c); !found || err != nil {
			return false, err
		}
	}
	f.indexCheck.begin(f.Aborted)
	f.indexCheck.compareEnded(&f.txns)
	return f.indexCheck.agrees(), nil
}

// markerSearch searches the log after a result for the markers of transactions that continue
// there. It reads only the headers of other batches.
type markerSearch struct {
	l        *readSide
	runs     *txnRuns // the markers of its ongoing transactions were not found yet
	from     int64    // where the result ends
	answered int64    // how many offsets the result has
	next     int64    // offset after the last batch that was checked
	end      int64    // there is no marker at or after this offset
	buffer   [lookMax]byte
	heads    [2][batch.HeaderSize]byte
}

// lookMin and lookMax limit how many bytes are read at once. Small reads suffice for large
// batches, because only their headers are needed.
const (
	lookMin = 4 << 10
	lookMax = 64 << 10
)

var markerSearches = sync.Pool{New: func() any { return &markerSearch{} }}

// run searches from a position in the i-th segment on. It returns false if a marker is not found.
func (c *markerSearch) run(v *view, i int, pos int64) (bool, error) {
	for first := i; len(c.runs.ongoing) > 0 && i < len(v.segments) && c.next < c.end; i++ {
		if i > first {
			pos = 0
			if c.l.checkGap(v, i, c.next) != nil {
				return false, nil
			}
		}
		h, err := v.segments[i].Acquire()
		if err != nil {
			return false, err
		}
		ok, err := c.segment(v.segments[i], h, pos)
		if e := h.Release(); err != nil || e != nil || !ok {
			return false, errors.Join(err, e)
		}
	}
	for id := range c.runs.ongoing {
		if _, shown := c.l.shownEnded.Load(id); !shown {
			return false, nil
		}
	}
	return true, nil
}

// segment searches one segment for the markers of the ongoing transactions, from the batch at
// pos on. It returns false at invalid data.
func (c *markerSearch) segment(s *segment.Segment, h *segment.Handle, pos int64) (bool, error) {
	size, gapless, ahead, first := s.Size(), c.l.gapless(), int64(lookMin), pos
	for pos < size && len(c.runs.ongoing) > 0 && c.next < c.end {
		window := c.buffer[:min(ahead, size-pos)]
		if _, err := h.File.ReadAt(window, pos); lacksBytes(err) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		at, batches := int64(0), 0
		for ; at+batch.HeaderSize <= int64(len(window)) && len(c.runs.ongoing) > 0; batches++ {
			b := batch.Batch(window[at:])
			n, err := batch.Frame(b)
			if err != nil || n > size-pos-at || !fits(b, s.Base, c.next, gapless) {
				return false, nil
			}
			if b.IsControl() {
				if n > int64(len(b)) {
					break // the next window has the whole marker
				}
				if !c.marker(b[:n], pos+at-first >= lookMin) {
					return false, nil
				}
			}
			c.next = b.NextOffset()
			at += n
		}
		if batches == 0 {
			return false, nil
		}
		if pos == first && len(c.runs.ongoing) == 1 {
			at = c.skipOngoing(h, pos+at, size) - pos
		} else if batches > 1 {
			ahead = min(2*ahead, lookMax)
		}
		pos += at
	}
	return true, nil
}

// marker ends the transaction of a marker, and caches the marker if it is far after the result. It
// returns false if the batch is damaged.
func (c *markerSearch) marker(b batch.Batch, far bool) bool {
	id := b.ProducerID()
	if _, open := c.runs.ongoing[id]; !open || b.RecordCount() == 0 {
		return true
	}
	outcome := outcomeOf(b)
	if b.CheckCRC() != nil || outcome == txnUnknown {
		return false
	}
	c.runs.end(id, b.BaseOffset(), outcome)
	if far {
		c.l.markers.add(&farMarker{id, c.from, b.BaseOffset(), outcome})
	}
	return true
}

// skipOngoing skips batches that certainly belong to the only ongoing transaction, and returns the
// position of a batch after them. Between two batches of a producer there is no marker if its
// sequences increase by as much as the offsets, because a marker has an offset too.
func (c *markerSearch) skipOngoing(h *segment.Handle, pos, size int64) int64 {
	last, b := batch.Batch(c.heads[0][:]), batch.Batch(c.heads[1][:])
	if pos+batch.HeaderSize > size {
		return pos
	}
	if _, err := h.File.ReadAt(last, pos); err != nil || !c.continues(last) {
		return pos
	}
	// Double the step until it is too long, then halve it.
	for step, grows := max(c.answered, 1), true; step > 0; {
		to := h.Lookup(last.NextOffset() + step).Pos
		alone := to <= pos
		if !alone && to+batch.HeaderSize <= size {
			_, err := h.File.ReadAt(b, to)
			if alone = err == nil && c.continues(b) && follows(last, b); alone {
				last, b, pos = b, last, to
			}
		}
		if grows = grows && alone && last.NextOffset()+step < c.end; grows {
			step *= 2
		} else {
			step /= 2
		}
	}
	c.next = last.BaseOffset()
	return pos
}

// follows reports whether all records between two batches are of the same producer.
func follows(a, b batch.Batch) bool {
	between := b.BaseOffset() - a.NextOffset()
	return between >= 0 && a.ProducerEpoch() == b.ProducerEpoch() && int64((b.BaseSequence()-a.LastSequence()-1)&math.MaxInt32) == between
}

// continues reports whether a batch has records of an ongoing transaction.
func (c *markerSearch) continues(b batch.Batch) bool {
	_, open := c.runs.ongoing[b.ProducerID()]
	return open && b.Magic() == batch.Magic && b.IsTransactional() && !b.IsControl()
}

// farMarker is a marker that was found far after a result: it is the next marker of its
// producer from the offset from on.
type farMarker struct {
	producerID, from, at int64
	outcome              txnOutcome
}

// farMarkers caches the newest of them, so that the next reads inside a long transaction need
// no new search. Producers with the same slot replace each other.
type farMarkers [64]atomic.Pointer[farMarker]

func (m *farMarkers) slot(id int64) *atomic.Pointer[farMarker] { return &m[uint64(id)%uint64(len(m))] }

func (m *farMarkers) add(found *farMarker) { m.slot(found.producerID).Store(found) }

// next returns the next marker of a producer from an offset on, or nil if it is not cached.
func (m *farMarkers) next(id, offset int64) *farMarker {
	if found := m.slot(id).Load(); found != nil && found.producerID == id && found.from <= offset && offset <= found.at {
		return found
	}
	return nil
}

// fits reports whether a batch can be in the segment at base where the offset next follows.
func fits(b batch.Batch, base, next int64, gapless bool) bool {
	return (b.BaseOffset() == next || b.BaseOffset() > next && !gapless) && b.LastOffset()-base <= math.MaxInt32
}

// outcomeWalk finds the markers of the transactions that have records in a range, and compares them
// with the indexes. It verifies the checksum of every batch, so that damage in the log cannot
// overrule a right index.
type outcomeWalk struct {
	l       *readSide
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
func (l *readSide) outcomes(v *view, i int, upper int64, f Frontiers) (*segment.Outcomes, error) {
	entries, err := l.aborted(nil, v, i, v.segments[i].Base, upper)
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
	l.maintainMu.AssertHeld()
	if !s.Unsealed() {
		s.RebuildTxns(errIndexContradicted)
		return nil
	}
	txns, end, err := l.rebuildUnsealedTxns(s)
	if err == nil {
		err = s.ReplaceTxns(txns, end)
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

// errIndexContradicted is why the index of aborted transactions is rebuilt.
var errIndexContradicted = errors.New("it does not match the markers in the log")

// txnOutcome is what the log shows about the end of a transaction.
type txnOutcome uint8

const (
	txnCommitted txnOutcome = iota
	txnAborted
	txnUnknown // its marker cannot be read
)

// txnRun is the part of a transaction that lies in a range of batches, and its outcome.
type txnRun struct {
	producerID int64
	first      int64 // offset of its first batch with records in the range; -1: only its marker is there
	end        int64 // offset of its marker; with txnUnknown, the offset at which the search has ended
	outcome    txnOutcome
}

// txnRuns finds the transactions in consecutive batches.
type txnRuns struct {
	ongoing map[int64]int64 // first offset by producer, of the transactions whose marker has not followed
	ended   []txnRun        // in the order of their markers
	// The producer of the last batch is in ongoing only after sync, which spares a lookup for each batch.
	last  int64
	first int64 // of its ongoing transaction; -1: it has none
}

func (t *txnRuns) reset() {
	clear(t.ongoing)
	t.ended, t.last, t.first = t.ended[:0], batch.None, -1
}

// add processes the next batch.
func (t *txnRuns) add(b batch.Batch) {
	id := b.ProducerID()
	if t.first >= 0 && id == t.last && !b.IsControl() || !b.IsTransactional() || b.RecordCount() == 0 {
		return
	}
	if id != t.last {
		t.sync()
		t.last, t.first = id, -1
		if first, open := t.ongoing[id]; open {
			t.first = first
		}
	}
	if !b.IsControl() {
		if t.first < 0 {
			t.first = b.BaseOffset()
		}
	} else if outcome := outcomeOf(b); outcome != txnUnknown {
		if t.first >= 0 || outcome == txnAborted {
			t.ended = append(t.ended, txnRun{id, t.first, b.BaseOffset(), outcome})
		}
		t.first = -1
	}
}

// sync updates ongoing with the transaction of the last producer. The caller may then change ongoing.
func (t *txnRuns) sync() {
	switch {
	case t.first >= 0 && t.ongoing == nil:
		t.ongoing = map[int64]int64{t.last: t.first}
	case t.first >= 0:
		t.ongoing[t.last] = t.first
	case len(t.ongoing) > 0:
		delete(t.ongoing, t.last)
	}
	t.last, t.first = batch.None, -1
}

// end ends the ongoing transaction of a producer. Call sync first.
func (t *txnRuns) end(id, at int64, outcome txnOutcome) {
	t.ended = append(t.ended, txnRun{id, t.ongoing[id], at, outcome})
	delete(t.ongoing, id)
}

// commits is the start of the record in a COMMIT marker, after its length.
var commits = recordHead(batch.AppendMarker(nil, batch.Marker{Commit: true}))

func recordHead(b batch.Batch) uint64 { return binary.BigEndian.Uint64(b[batch.HeaderSize+1:]) }

// outcomeOf returns the outcome in a control batch, or txnUnknown if the batch is no marker.
func outcomeOf(b batch.Batch) txnOutcome {
	if len(b) >= batch.HeaderSize+9 && recordHead(b) == commits && b.Codec() == batch.CodecNone {
		return txnCommitted
	}
	switch m, isMarker, err := batch.ReadMarker(b); {
	case err != nil || !isMarker:
		return txnUnknown
	case m.Commit:
		return txnCommitted
	}
	return txnAborted
}

// indexCheck compares entries of the transaction indexes with the transactions in the log.
//
// A consumer skips the records of an entry's producer from the entry's first offset to the next
// ABORT marker. So an entry is right if the first transaction of its producer that ends after that
// offset is aborted by the entry's marker, and has no earlier records. An entry whose producer has
// no such transaction in the range has no effect there.
type indexCheck struct {
	entries []checkedEntry     // by producer and first offset
	missing []index.AbortedTxn // aborted transactions without a right entry
	wrong   int                // number of entries that the log contradicts
}

type checkedEntry struct {
	index.AbortedTxn
	compared, wrong bool
}

// begin starts a check of the entries that overlap a range.
func (c *indexCheck) begin(entries []index.AbortedTxn) {
	c.entries, c.missing, c.wrong = c.entries[:0], c.missing[:0], 0
	for _, e := range entries {
		c.entries = append(c.entries, checkedEntry{AbortedTxn: e})
	}
	slices.SortFunc(c.entries, func(a, b checkedEntry) int {
		return cmp.Or(cmp.Compare(a.ProducerID, b.ProducerID), cmp.Compare(a.First, b.First))
	})
}

// compare compares the entries with a transaction, and reports whether one of them covers it. The
// transactions of a producer must be passed in order.
func (c *indexCheck) compare(r txnRun) (covered bool) {
	i := sort.Search(len(c.entries), func(i int) bool {
		e := &c.entries[i]
		return e.ProducerID > r.producerID || e.ProducerID == r.producerID && e.First > r.end
	})
	for i--; i >= 0 && c.entries[i].ProducerID == r.producerID && !c.entries[i].compared; i-- {
		e := &c.entries[i]
		e.compared = true
		switch begun := r.first < 0 || e.First <= r.first; {
		case r.outcome == txnUnknown:
			covered = covered || begun && e.Last >= r.end
		case r.outcome == txnAborted && e.Last == r.end && begun:
			covered = true
		default:
			e.wrong = true
			c.wrong++
		}
	}
	if !covered && r.outcome == txnAborted && r.first >= 0 {
		c.missing = append(c.missing, index.AbortedTxn{ProducerID: r.producerID, First: r.first, Last: r.end, LastStable: r.end + 1})
	}
	return covered
}

// compareEnded compares the transactions that have ended, and removes them from t.
func (c *indexCheck) compareEnded(t *txnRuns) {
	for _, r := range t.ended {
		c.compare(r)
	}
	t.ended = t.ended[:0]
}

// agrees reports whether the entries are right and complete so far.
func (c *indexCheck) agrees() bool { return c.wrong == 0 && len(c.missing) == 0 }

// corrected returns an index with the entries that are not wrong, and with the missing ones.
func (c *indexCheck) corrected() (*index.Txn, error) {
	list := slices.Clone(c.missing)
	for _, compared := range []bool{true, false} { // of two entries with one marker, the first one stays
		for _, e := range c.entries {
			if e.compared == compared && !e.wrong {
				list = append(list, e.AbortedTxn)
			}
		}
	}
	slices.SortStableFunc(list, func(a, b index.AbortedTxn) int { return cmp.Compare(a.Last, b.Last) })
	list = slices.CompactFunc(list, func(a, b index.AbortedTxn) bool { return a.Last == b.Last })
	for i := len(list) - 2; i >= 0; i-- { // a last stable offset that is too high would end searches early
		list[i].LastStable = min(list[i].LastStable, list[i+1].LastStable, list[i+1].First)
	}
	txns := index.NewTxn(0)
	for _, t := range list {
		if err := txns.Append(t); err != nil {
			return nil, err
		}
	}
	return txns, nil
}

// showEnded makes a read-only log show a decided transaction as ended, as if it had the marker
// that recovery will append. It changes nothing on disk, and has no effect if the transaction
// is not ongoing here. Errors: ErrClosed; ErrNotReadOnly if the log is open for writing and
// takes the marker itself.
func (l *Log) showEnded(m batch.Marker) error {
	switch {
	case l.life.is(stageClosed):
		return ErrClosed
	case !l.o.ReadOnly:
		return ErrNotReadOnly
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	info, known := l.table.Info(m.Producer.ID)
	if !known || info.TxnFirst < 0 || info.Producer.Epoch > m.Producer.Epoch {
		return nil
	}
	h := batch.Batch(batch.AppendMarker(nil, m)).Header()
	h.BaseOffset = l.front.LogEnd() + int64(len(l.shown)) // after everything that is in the log
	l.shown = append(l.shown, m)
	l.shownEnded.Store(m.Producer.ID, nil)
	done, ended := l.table.Apply(&h, &m, l.steady())
	if segments := l.view.Load().segments; ended && !done.Commit && len(segments) > 0 {
		err := segments[len(segments)-1].IndexAborted(index.AbortedTxn{ProducerID: done.ProducerID, First: done.First, Last: done.Last, LastStable: done.LastStable})
		if err != nil {
			return err
		}
	}
	l.front.SetUndecided(firstUndecided(l.table))
	return nil
}

// shownEnds returns the markers passed to showEnded for transactions that were ongoing here, in
// that order. Their offsets are after the log end.
func (l *Log) shownEnds() []batch.Marker {
	if !l.o.ReadOnly {
		return nil
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return slices.Clip(l.shown)
}
