package fetcher

import (
	"container/list"
	"sync/atomic"

	"github.com/oncelog/oncelog/internal/tier/object"
)

const (
	// blockBytesUsual is the size that a hold assumes for its block until it has the index.
	blockBytesUsual = 1 << 20
	// aheadHoldsMax is the most holds that read ahead. The downloads of more holds overlap anyway.
	aheadHoldsMax = 4
)

// Hold keeps a block in the cache for a reader that works through it slowly and in small pieces, as a queue
// does. The reader passes it with each Request for one partition, and calls MoveTo as it advances. The zero
// value is ready to use, and it is safe for concurrent use.
//
// Holds have places in one half of the cache, and download nothing without a place. So any number of partitions
// can be read at any speed, and each block is downloaded once. A hold that has finished a block passes its place
// on if others wait. An unused hold loses its place only to one that waits, because a reader may be away for
// as long as its work takes.
type Hold struct {
	end    atomic.Int64 // the offset after what it keeps; 0: it has no place
	reader *Reader      // set before end is first set

	// Guarded by Reader.mu.
	place     *list.Element // in holds.placed; nil: none
	bytes     int64         // of its place, or of the place that it was last refused
	indexed   *entry        // the index that it waits for, which stays valid after its eviction
	block     *entry        // nil: none yet
	usedAt    int64         // the tick of its last request
	placedAt  int64         // the tick at which it got its place
	refusals  int64         // holds.refusals at that time
	refusedAt int64         // the tick of its last refusal
	yields    bool          // its next request leaves the free place to another hold
	quick     bool          // it has finished its last block so fast that reading ahead pays
}

// holds has the places of a Reader.
type holds struct {
	placed   list.List // of *Hold, the least recently used first
	bytes    int64     // of their places; at most half of the pool, unless there is only one
	refusals int64
}

// MoveTo frees the place of the hold if the reader has finished its block, because it continues at this offset.
func (h *Hold) MoveTo(offset int64) {
	if end := h.end.Load(); end == 0 || offset < end {
		return
	}
	r := h.reader
	r.mu.Lock()
	defer r.mu.Unlock()
	if h.place != nil {
		h.yields = r.holds.refusals != h.refusals
		h.quick = !h.yields && r.tick-h.placedAt < neededTicks && r.holds.placed.Len() <= aheadHoldsMax
		r.vacateLocked(h)
		r.changed.Notify()
	}
}

// acquireHeld returns the entry for a request with a hold, and whether to read ahead of it. Release it.
func (r *Reader) acquireHeld(q *Request) (e *entry, ahead bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.usable(); err != nil {
		return nil, false, err
	}
	h := q.Hold
	if h.usedAt = r.tick; h.place != nil {
		r.holds.placed.MoveToBack(h.place)
	}
	if e = h.block; e != nil && e.has(q.Segment, q.Offset) {
		e, err = r.acquireLocked(key{e.info.Name, e.span.From}, nil)
	} else {
		e, err = r.holdBlockLocked(h, q)
	}
	if _, cold := err.(*Cold); err != nil && !cold {
		r.vacateLocked(h)
	}
	return e, h.quick, err
}

// has reports whether the entry of a span has an offset, or will have it after its download.
func (e *entry) has(segment object.Info, offset int64) bool {
	return e.err == nil && e.info.Name == segment.Name && e.index.Blocks[e.span.From].Base <= offset && offset < e.next()
}

// next returns the offset after the entry of a span.
func (e *entry) next() int64 { return e.index.Blocks[e.span.To-1].Next }

// holdBlockLocked takes a hold as far as it can get: to a place, to the index, and to the block of a request.
func (r *Reader) holdBlockLocked(h *Hold, q *Request) (*entry, error) {
	r.letGoLocked(h, false)
	if h.yields {
		h.yields = false
		defer r.changed.Notify()
		return nil, r.coldLocked()
	}
	if h.place == nil && !r.placeLocked(h, q, max(h.bytes, entryBytes+min(q.Segment.Size, blockBytesUsual))) {
		return nil, r.coldLocked()
	}
	x, err := r.indexForLocked(h, q.Segment)
	if err != nil {
		return nil, err
	}
	block := x.Find(q.Offset)
	k, span := key{x.Info.Name, block}, object.Span{From: block, To: block + 1}
	if e := r.entries[k]; e != nil && e.err == nil { // it may have been read ahead together with other blocks
		span = e.span
	}
	if !r.placeLocked(h, q, entryBytes+x.Bytes(span)) {
		return nil, r.coldLocked()
	}
	e, err := r.acquireLocked(k, func() *entry { return spanEntry(x, span) })
	// A manual Reader has released the lock for the download, so the hold may have changed.
	if kept := r.entries[k]; kept != nil && kept.err == nil && h.place != nil && h.block == nil {
		r.unlistLocked(kept)
		kept.holds++
		h.block, h.indexed = kept, nil
		h.end.Store(kept.next())
	}
	return e, err
}

// indexForLocked returns the index of a segment for a hold.
func (r *Reader) indexForLocked(h *Hold, segment object.Info) (*object.Index, error) {
	k := key{segment.Name, indexBlock}
	if e := h.indexed; e != nil && e.info.Name == segment.Name && e.err == nil && !e.loading {
		// The entry may have been evicted since. A spent one is not released again, which would wake the reader.
		if e.list != &r.indexes.needed {
			return e.index, nil
		}
	}
	e, err := r.acquireLocked(k, func() *entry { return indexEntry(segment) })
	if h.indexed = r.entries[k]; err != nil {
		return nil, err
	}
	r.releaseLocked(e, true)
	return e.index, nil
}

// placeLocked gives a hold without a block a place of so many bytes, or takes its place if there is no room.
//
// It evicts only holds that had long been unused at its previous refusal. A reader asks for all its partitions
// between two requests for the same one, so it never evicts its own holds, however slow it is.
func (r *Reader) placeLocked(h *Hold, q *Request, bytes int64) bool {
	s := &r.holds
	if h.place != nil {
		s.bytes -= h.bytes
		s.placed.Remove(h.place)
	} else {
		h.placedAt, h.refusals = r.tick, s.refusals
	}
	h.place, h.bytes = nil, bytes
	for s.placed.Len() > 0 && s.bytes+bytes > r.blocks.limit/2 && !r.o.Manual { // a manual reader cannot wait
		oldest := s.placed.Front().Value.(*Hold)
		if oldest.usedAt+idleTicks > h.refusedAt {
			s.refusals++
			h.refusedAt, h.indexed = r.tick, nil
			h.end.Store(0)
			r.startSweeperLocked() // it wakes the reader for another try
			return false
		}
		r.vacateLocked(oldest)
	}
	if h.reader == nil {
		h.reader = r
	}
	s.bytes += bytes
	h.place = s.placed.PushBack(h)
	h.end.Store(q.Segment.Next)
	return true
}

// vacateLocked takes the place and the block of a hold.
func (r *Reader) vacateLocked(h *Hold) {
	if r.letGoLocked(h, true); h.place != nil {
		r.holds.bytes -= h.bytes
		r.holds.placed.Remove(h.place)
	}
	h.place, h.bytes, h.indexed = nil, 0, nil
	h.end.Store(0)
}

// letGoLocked takes the block of a hold. spent says that the hold will not need it again.
func (r *Reader) letGoLocked(h *Hold, spent bool) {
	e := h.block
	if e == nil {
		return
	}
	h.block = nil
	if e.holds--; e.err == nil && !e.loading && e.users == 0 {
		r.listLocked(e, spent)
	}
}
