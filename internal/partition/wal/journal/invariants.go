package journal

import "github.com/oncelog/oncelog/internal/basics/invariant"

// This file checks the invariants that stand at the fields of Handle, entry, queue and Journal. Its functions are
// empty in a release build.

// assertFollows runs before a frame is queued, with queue.mu held. It fails without that lock; see Journal.advance.
func (h *Handle) assertFollows(f *Frame) {
	if !invariant.Enabled {
		return
	}
	if f.Kind != KindTruncation && f.First < h.next {
		h.journal.queue.mu.Unlock()
		invariant.Check(false, "frame %+v follows one that ends at offset %d", *f, h.next)
		h.journal.queue.mu.Lock() // A seeded bug can turn the assertions off.
	}
	h.next = f.Next
}

// assertRoom runs before a run of size bytes is written.
func (j *Journal) assertRoom(size int64) {
	if !invariant.Enabled {
		return
	}
	if j.halves[j.current].closed || !j.fitsHalf(padded(size)) {
		invariant.Check(false, "a run of %d bytes at %d is not within the open half of the journal", size, j.pos)
	}
}

// assertOldest runs before the members learn that a run is durable. No older entry may be in flight or pending. The
// references to the batches of one entry share its ticket.
func (j *Journal) assertOldest(run []entry) {
	if !invariant.Enabled {
		return
	}
	last := int64(0)
	follow := func(entries []entry) {
		if len(entries) == 0 {
			return
		}
		if entries[0].ticket < last {
			invariant.Check(false, "entry %d of the journal overtakes entry %d", last, entries[0].ticket)
		}
		last = entries[0].ticket
	}
	for i := range run {
		follow(run[i:])
	}
	for _, f := range j.flights.list {
		follow(f.entries)
	}
	follow(j.pending[j.used:])
}

// assertTickets runs before done moves.
func (q *queue) assertTickets(done int64) {
	if invariant.Enabled && (done < q.done || done > q.begun || max(q.begun, q.wanted) > q.last) {
		invariant.Check(false, "done moves from %d to %d, with begun %d, wanted %d and last %d", q.done, done, q.begun, q.wanted, q.last)
	}
}
