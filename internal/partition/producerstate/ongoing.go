package producerstate

import (
	"iter"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/storage"
)

// list is a doubly linked list of entries by handle.
type list struct{ head, tail uint32 }

// listOf returns the list for an entry in its current state. Before a change of that
// state, unlink the entry, and link it again afterwards.
func (t *Table) listOf(e *entry) *list {
	switch {
	case e.open():
		return &t.ongoing
	case e.coordinatorEpoch != batch.None:
		return &t.transactional
	default:
		return &t.plain
	}
}

// link adds an entry to its list. Idle producers are in the order of their last use, and
// ongoing transactions in the order of their first offsets. Batches arrive in the order
// of offsets, so the place is at the end, except in damaged logs whose offsets decrease.
func (t *Table) link(handle uint32) { t.linkEntry(handle, t.entries.at(handle)) }

func (t *Table) linkEntry(handle uint32, e *entry) {
	l := t.listOf(e)
	before := l.tail
	if e.open() {
		for before != 0 && t.entries.at(before).txnFirst > e.txnFirst {
			before = t.entries.at(before).prev
		}
	}
	e.prev = before
	if before == 0 {
		e.next, l.head = l.head, handle
	} else {
		p := t.entries.at(before)
		e.next, p.next = p.next, handle
	}
	if e.next == 0 {
		l.tail = handle
	} else {
		t.entries.at(e.next).prev = handle
	}
	t.checkLinks(handle)
}

// unlink removes an entry from its list.
func (t *Table) unlink(handle uint32) { t.unlinkEntry(handle, t.entries.at(handle)) }

func (t *Table) unlinkEntry(handle uint32, e *entry) {
	t.checkLinks(handle)
	l := t.listOf(e)
	if e.prev == 0 {
		l.head = e.next
	} else {
		t.entries.at(e.prev).next = e.next
	}
	if e.next == 0 {
		l.tail = e.prev
	} else {
		t.entries.at(e.next).prev = e.prev
	}
	e.prev, e.next = 0, 0
}

// relink corrects the list when an entry moves to another handle.
func (t *Table) relink(from, to uint32) {
	e := t.entries.at(from)
	l := t.listOf(e)
	if e.prev == 0 {
		l.head = to
	} else {
		t.entries.at(e.prev).next = to
	}
	if e.next == 0 {
		l.tail = to
	} else {
		t.entries.at(e.next).prev = to
	}
}

// checkLinks checks the invariant of the lists at one entry, in constant time. It is empty in a release build.
func (t *Table) checkLinks(handle uint32) {
	if !invariant.Enabled {
		return
	}
	e := t.entries.at(handle)
	l := t.listOf(e)
	fitsPrev, fitsNext := l.head == handle, l.tail == handle
	if e.prev != 0 {
		prev := t.entries.at(e.prev)
		fitsPrev = prev.next == handle && t.listOf(prev) == l && prev.txnFirst <= e.txnFirst
	}
	if e.next != 0 {
		next := t.entries.at(e.next)
		fitsNext = next.prev == handle && t.listOf(next) == l && e.txnFirst <= next.txnFirst
	}
	if !fitsPrev || !fitsNext {
		invariant.Check(false, "a producer is in the wrong list, or at the wrong place: %+v", e.info())
	}
}

// touch moves an idle entry to the end of its list.
func (t *Table) touch(handle uint32) {
	e := t.entries.at(handle)
	if e.open() || t.listOf(e).tail == handle {
		return
	}
	t.unlink(handle)
	t.link(handle)
}

// FirstUndecided returns the first offset of the earliest ongoing transaction, or not ok
// if there is none. It takes constant time.
func (t *Table) FirstUndecided() (offset int64, ok bool) {
	if t.ongoing.head == 0 {
		return 0, false
	}
	return t.entries.at(t.ongoing.head).txnFirst, true
}

// OngoingTxn is one ongoing transaction.
type OngoingTxn = storage.OngoingTxn

// Ongoing iterates over the ongoing transactions in the order of their first offsets. The
// table must not change meanwhile.
func (t *Table) Ongoing() iter.Seq[OngoingTxn] {
	return func(yield func(OngoingTxn) bool) {
		for handle := t.ongoing.head; handle != 0; {
			e := t.entries.at(handle)
			txn := OngoingTxn{
				Producer:      batch.Producer{ID: e.id, Epoch: e.epoch},
				First:         e.txnFirst,
				LastTimestamp: e.time,
			}
			if !yield(txn) {
				return
			}
			handle = e.next
		}
	}
}

// lastStable returns the last stable offset for the index of aborted transactions when
// the transaction of this entry ends with a marker at an offset. It is the first offset
// of the earliest other ongoing transaction, or the offset after the marker. It does not
// depend on the high watermark.
func (t *Table) lastStable(handle uint32, marker int64) int64 {
	other := t.ongoing.head
	if other == handle {
		other = t.entries.at(handle).next
	}
	if other == 0 {
		return marker + 1
	}
	return t.entries.at(other).txnFirst
}

// OngoingSince returns the first offset of the transaction that a producer has ongoing with this epoch, or batch.None.
func (t *Table) OngoingSince(p batch.Producer) int64 {
	if e := t.lookup(p.ID); e.epoch == p.Epoch {
		return e.txnFirst
	}
	return batch.None
}
