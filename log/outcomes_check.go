package log

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// outcomesIndexed reports whether the aborted transactions of a result from the i-th segment are
// exactly those that the markers abort. It also returns false if that cannot be determined. It
// reads beyond the result only as far as the markers of the transactions that continue there.
func (l *Log) outcomesIndexed(f *Fetched, v *view, i int) (bool, error) {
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
	l        *Log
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
		to := h.Offsets.Lookup(last.NextOffset() + step).Pos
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
