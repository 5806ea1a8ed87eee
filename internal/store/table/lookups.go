package table

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog/log"
)

// Lookups has what Table.Get and Table.Each have returned to the function of one transaction. Such a key counts as read only
// if the transaction goes on to write it. So no update is lost, and a price that is only looked up causes no conflict.
//
// The zero value is ready for use. It is safe for concurrent use, also after End, because a function may pass its context to
// goroutines that outlive it.
type Lookups struct {
	notes  atomic.Pointer[notes] // nil before the first lookup; it changes only under mu
	mu     sync.Mutex            // before Table.mu
	isOver atomic.Bool
}

// notes has a row for each key that was looked up. The row is read until a write takes it.
type notes struct {
	Work
	rows int
}

var spareNotes = sync.Pool{New: func() any { return new(notes) }}

// lookupsMax is how many keys a transaction remembers. A lookup beyond that succeeds too, but a write that may follow from it
// does not.
const lookupsMax = 100_000

// unchecked returns the error for a write whose lookup cannot be checked.
func unchecked(reason string, args ...any) error {
	return fmt.Errorf("%w: %s; read what a transaction changes with Txn.Get or Output.Get, and change it with Put",
		log.ErrInvalidOptions, fmt.Sprintf(reason, args...))
}

// IsOver reports whether End was called.
func (l *Lookups) IsOver() bool { return l.isOver.Load() }

// begin precedes the lookups of one call in a table, so that its view has the last stable offsets from before them.
func (l *Lookups) begin(t *Table, isListing bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.notes.Load() == nil {
		l.notes.Store(spareNotes.Get().(*notes))
	}
	v := l.notes.Load().View(t)
	v.hasListed = v.hasListed || isListing
}

// note records the result of a lookup.
func (l *Lookups) note(t *Table, q *query) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.notes.Load()
	if n == nil {
		return
	}
	v := n.View(t)
	_, isKnown := v.byKey[q.digest]
	if !isKnown {
		n.rows++
	}
	v.hasRepeats = v.hasRepeats || isKnown
	isFull := !isKnown && n.rows > lookupsMax
	if isFull || v.noteRead(q) != nil {
		v.hasForgotten = true
	}
}

// Put sets the value of a key in a view. A nil value deletes the key. It copies both. The key counts as read if it was looked
// up since its last Put.
func (l *Lookups) Put(to *View, key, value []byte) error {
	if key == nil {
		return ErrNilKey
	}
	d := DigestOf(key)
	if l.notes.Load() != nil {
		if err := l.beforePut(to, d, key); err != nil {
			return err
		}
	}
	return to.put(d, key, value)
}

func (l *Lookups) beforePut(to *View, d Digest, key []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.notes.Load()
	if n == nil {
		return nil
	}
	from := n.View(to.table)
	var own row
	if i, found := to.byKey[d]; found {
		own = to.rows[i]
	}
	hasOwnRead := own.isFresh && own.readIn == to.work.Call
	i, found := from.byKey[d]
	switch {
	case !found && from.hasForgotten && !hasOwnRead:
		return unchecked("the transaction has looked up over %d keys with Table.Get or Table.Each", lookupsMax)
	case !found || !from.rows[i].isRead:
		return nil
	case own.isPut && !hasOwnRead:
		return unchecked("Table.Get or Table.Each has missed an earlier Put of the key %.100q in the same transaction", key)
	}
	to.hasListed = to.hasListed || (from.hasListed && to.work.isInTick)
	if own.isPut { // The new value follows from the transaction's own read.
		from.rows[i].forget()
		return nil
	}
	return to.take(from, &from.rows[i])
}

// BeforeCommit makes all keys count as read that were looked up in a table to which the transaction has sent records. It
// then forgets all lookups, because a repeated commit would take the records of Put for those of Send.
func (l *Lookups) BeforeCommit(w *Work, hasSentTo func(topic string) bool) error {
	if l.notes.Load() == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.notes.Load()
	if n == nil {
		return nil
	}
	defer l.forgetLocked()
	for _, from := range n.views {
		hasLookups := from.hasForgotten || slices.ContainsFunc(from.rows, func(r row) bool { return r.isRead })
		if hasLookups && hasSentTo(from.table.name) {
			if err := w.takeAll(from); err != nil {
				return from.Explain(err)
			}
		}
	}
	return nil
}

// takeAll takes the lookups of a table to which the transaction has sent records, whose keys are not known.
func (w *Work) takeAll(from *View) error {
	isPipeline := w.Pipeline.Group != ""
	switch {
	case from.hasForgotten:
		return unchecked("the transaction sends to the table, and has looked up over %d keys with Table.Get or Table.Each", lookupsMax)
	case from.hasRepeats && isPipeline:
		return unchecked("two lookups of one key are in the same transaction, and the second one does not see what was sent to the table")
	}
	to := w.View(from.table)
	to.isSentTo = true
	w.isSentTo = true
	to.table.noteWriter(w.Pipeline.Group)
	for i := range from.rows {
		if r := &from.rows[i]; r.isRead {
			if err := to.take(from, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// take moves a lookup into the view, as if the view had made it.
func (v *View) take(from *View, r *row) error {
	if err := v.noteRead(&query{digest: r.digest, key: r.key(), found: r.seen, gaps: from.gaps}); err != nil {
		return err
	}
	own := &v.rows[v.byKey[r.digest]]
	own.isTorn = own.isTorn || r.isTorn
	r.forget()
	v.gaps = min(v.gaps, from.gaps)
	for i := range min(len(v.floors), len(from.floors)) {
		earlier := from.floors[i]
		if earlier.Log != v.floors[i].Log || earlier.Offset < v.floors[i].Offset {
			v.floors[i] = earlier
		}
	}
	return nil
}

// End follows the end of the transaction.
func (l *Lookups) End() {
	l.isOver.Store(true)
	if l.notes.Load() != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.forgetLocked()
	}
}

func (l *Lookups) forgetLocked() {
	if n := l.notes.Swap(nil); n != nil {
		n.Reset()
		n.rows = 0
		spareNotes.Put(n)
	}
}
