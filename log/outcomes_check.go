package log

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/segment"
)

// resultTxns collects the transactions of the batches in a result.
type resultTxns struct {
	ongoing map[int64]struct{} // producers whose last records in the result are not followed by a marker
	aborts  []int64            // offsets of the markers that abort records in the result
	last    int64              // producer of the last batch,
	open    bool               // and whether its transaction is ongoing; moved to ongoing when another producer follows
}

func (t *resultTxns) reset() {
	clear(t.ongoing)
	t.aborts, t.last, t.open = t.aborts[:0], batch.None, false
}

// commits is the start of the record in a COMMIT marker, after its length.
var commits = recordHead(batch.AppendMarker(nil, batch.Marker{Commit: true}))

func recordHead(b batch.Batch) uint64 { return binary.BigEndian.Uint64(b[batch.HeaderSize+1:]) }

// add processes the next batch of the result.
func (t *resultTxns) add(b batch.Batch) {
	id := b.ProducerID()
	if t.open && id == t.last && !b.IsControl() || !b.IsTransactional() || b.RecordCount() == 0 {
		return
	}
	if id != t.last {
		t.updateOngoing()
		_, t.open = t.ongoing[id]
		t.last = id
	}
	if !b.IsControl() {
		t.open = true
		return
	}
	if t.open && (len(b) < batch.HeaderSize+9 || recordHead(b) != commits) {
		if m, ok, err := batch.ReadMarker(b); err != nil || !ok || !m.Commit {
			t.aborts = append(t.aborts, b.BaseOffset())
		}
	}
	t.open = false
}

// updateOngoing updates ongoing with the transaction of the last producer.
func (t *resultTxns) updateOngoing() {
	switch {
	case t.open && t.ongoing == nil:
		t.ongoing = map[int64]struct{}{t.last: {}}
	case t.open:
		t.ongoing[t.last] = struct{}{}
	case len(t.ongoing) > 0:
		delete(t.ongoing, t.last)
	}
}

// outcomesIndexed reports whether known or the indexes have every aborted transaction with
// records in a result from the i-th segment. It also returns false if that cannot be
// determined. It reads beyond the result only as far as the markers of the transactions that
// continue there.
func (l *Log) outcomesIndexed(f *Fetched, v *view, i int, known *segment.Outcomes) (bool, error) {
	for _, marker := range f.txns.aborts {
		if !hasMarker(f.Aborted, marker) && !hasMarker(known.Aborted, marker) {
			return false, nil
		}
	}
	f.txns.updateOngoing()
	for n := len(f.Aborted) - 1; n >= 0 && f.Aborted[n].Last >= f.next; n-- {
		delete(f.txns.ongoing, f.Aborted[n].ProducerID)
	}
	for id := range f.txns.ongoing {
		if l.markers.cover(id, f.next) {
			delete(f.txns.ongoing, id)
		}
	}
	if len(f.txns.ongoing) == 0 {
		return true, nil
	}
	c := markerSearches.Get().(*markerSearch)
	defer markerSearches.Put(c)
	c.l, c.ongoing, c.aborted = l, f.txns.ongoing, known.Aborted
	c.from, c.answered, c.next, c.stable = f.next, f.next-f.from, f.next, f.LastStable
	defer func() { c.l, c.ongoing, c.aborted = nil, nil, nil }()
	return c.run(v, i, f.end)
}

// findMarker searches a list of aborted transactions, ordered by their markers, for the one
// with the given marker. It returns its index, or where it would be inserted.
func findMarker(list []index.AbortedTxn, marker int64) (int, bool) {
	return slices.BinarySearchFunc(list, marker, func(t index.AbortedTxn, marker int64) int { return cmp.Compare(t.Last, marker) })
}

func hasMarker(list []index.AbortedTxn, marker int64) bool {
	_, found := findMarker(list, marker)
	return found
}

// markerSearch searches the log after a result for the markers of transactions that continue
// there, and compares them with the indexes.
type markerSearch struct {
	l        *Log
	ongoing  map[int64]struct{} // producers whose marker was not found yet
	aborted  []index.AbortedTxn // known aborted transactions that the indexes lack
	from     int64              // where the result ends
	answered int64              // how many offsets the result has
	next     int64              // offset after the last batch that was checked
	stable   int64              // there is no marker at or after this offset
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

// run searches from a position in the i-th segment on. It returns false at the first ABORT
// marker without an index entry, or if a marker is not found.
func (c *markerSearch) run(v *view, i int, pos int64) (bool, error) {
	for first := i; len(c.ongoing) > 0 && i < len(v.segments) && c.next < c.stable; i++ {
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
	for id := range c.ongoing {
		if _, shown := c.l.shownEnded.Load(id); !shown {
			return false, nil
		}
	}
	return true, nil
}

// segment searches one segment for the markers of the ongoing transactions, from the batch at
// pos on. It returns false at an ABORT marker without an index entry, and at invalid data.
func (c *markerSearch) segment(s *segment.Segment, h *segment.Handle, pos int64) (bool, error) {
	size, gapless, ahead, first := s.Size(), c.l.gapless(), int64(lookMin), pos
	for pos < size && len(c.ongoing) > 0 && c.next < c.stable {
		window := c.buffer[:min(ahead, size-pos)]
		if _, err := h.File.ReadAt(window, pos); err != nil {
			return false, err
		}
		at, batches := int64(0), 0
		for ; at+batch.HeaderSize <= int64(len(window)) && len(c.ongoing) > 0; batches++ {
			b := batch.Batch(window[at:])
			n, err := batch.Frame(b)
			if err != nil || n > size-pos-at || !fits(b, s.Base, c.next, gapless) {
				return false, nil
			}
			if b.IsControl() {
				if n > int64(len(b)) {
					break // the next window has the whole marker
				}
				if !c.marker(b[:n], h.Txns, pos+at-first >= lookMin) {
					return false, nil
				}
			}
			c.next = b.NextOffset()
			at += n
		}
		if batches == 0 {
			return false, nil
		}
		if pos == first && len(c.ongoing) == 1 {
			at = c.skipOngoing(h, pos+at, size) - pos
		} else if batches > 1 {
			ahead = min(2*ahead, lookMax)
		}
		pos += at
	}
	return true, nil
}

// marker ends the transaction of a marker, and caches the marker if it is far after the result.
func (c *markerSearch) marker(b batch.Batch, txns *index.Txn, far bool) bool {
	id := b.ProducerID()
	if _, open := c.ongoing[id]; !open || b.RecordCount() == 0 {
		return true
	}
	m, ok, err := batch.ReadMarker(b)
	if b.CheckCRC() != nil || err != nil || !ok || !m.Commit && !hasAborted(txns, b.BaseOffset()) && !hasMarker(c.aborted, b.BaseOffset()) {
		return false
	}
	delete(c.ongoing, id)
	if far {
		c.l.markers.add(&farMarker{id, c.from, b.BaseOffset()})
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
		to := h.Offsets.Lookup(last.NextOffset() + step).Pos
		alone := to <= pos
		if !alone && to+batch.HeaderSize <= size {
			_, err := h.File.ReadAt(b, to)
			if alone = err == nil && c.continues(b) && follows(last, b); alone {
				last, b, pos = b, last, to
			}
		}
		if grows = grows && alone && last.NextOffset()+step < c.stable; grows {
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
	_, open := c.ongoing[b.ProducerID()]
	return open && b.Magic() == batch.Magic && b.IsTransactional() && !b.IsControl()
}

// farMarker is a marker that was found far after a result: it is the next marker of its
// producer from the offset from on. If it is an ABORT marker, the index has it.
type farMarker struct{ producerID, from, at int64 }

// farMarkers caches the newest of them, so that the next reads inside a long transaction need
// no new search. Producers with the same slot replace each other.
type farMarkers [64]atomic.Pointer[farMarker]

func (m *farMarkers) slot(id int64) *atomic.Pointer[farMarker] { return &m[uint64(id)%uint64(len(m))] }

func (m *farMarkers) add(found *farMarker) { m.slot(found.producerID).Store(found) }

// cover reports whether the transaction of a producer at an offset ends with a cached marker.
func (m *farMarkers) cover(id, offset int64) bool {
	found := m.slot(id).Load()
	return found != nil && found.producerID == id && found.from <= offset && offset <= found.at
}

// fits reports whether a batch can be in the segment at base where the offset next follows.
func fits(b batch.Batch, base, next int64, gapless bool) bool {
	return (b.BaseOffset() == next || b.BaseOffset() > next && !gapless) && b.LastOffset()-base <= math.MaxInt32
}
