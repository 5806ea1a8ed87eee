package producerstate

import (
	"sync/atomic"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/storage"
)

// Guard proves that the coordinator verified a transaction after the producer's last one
// ended in this partition. 0 means none.
type Guard = storage.Guard

// lastGuard makes guards unique in the process. After a truncation a partition has a new
// table, in which a guard of the old table must not be valid.
var lastGuard atomic.Uint64

// verificationsMax is the largest number of producers between Verify and their first
// transactional batch. Beyond it the oldest verification is removed, and its guard
// becomes invalid.
const verificationsMax = 1 << 16

// verification is the state of a producer between its verification and its first batch.
// It is never stored.
type verification struct {
	id         int64
	created    int64 // ms
	guard      Guard
	lowest     int32 // smallest verified sequence that can be the first one; None: none
	prev, next uint32
	epoch      int16
	tv2        bool
	unknown    bool // the producer had no entry, so the verification counts as one
}

// verifications has the verified producers that have not written yet, in the order of
// their verification. Usually they are few.
type verifications struct {
	// last is the most recent one, unless its guard is 0. Its batch usually follows before the next verification, so
	// only that moves it to the list, which the next four fields make up.
	last    verification
	handles map[int64]uint32
	all     pool[verification]
	oldest  uint32
	newest  uint32
	unknown int // verifications that count for the limit
	limit   *Limit
}

// Verify prepares the first batch of a transaction. The caller gets the guard, asks the
// coordinator whether the partition is part of the transaction, and appends with the
// guard. If the transaction of this producer and epoch is already ongoing here, needed is
// false and the guard is 0.
//
// A guard is valid until a transactional batch or a marker of the producer is applied, so
// an abort invalidates earlier guards. The guard of a fenced epoch is 0, and Check
// refuses the batch with ErrInvalidProducerEpoch.
//
// tv2 is set for transactions of version 2, whose first sequence is 0. baseSequence is
// that of the batch, or None for offset commits. While the producer is unknown, Check
// refuses sequences above the lowest verified one, so that later batches cannot overtake
// a batch whose verification must be repeated. For a known producer, the table has the
// expected sequence, and a verified retry or gap must not block that one.
func (t *Table) Verify(p batch.Producer, baseSequence int32, tv2 bool, now int64) (g Guard, needed bool) {
	e := t.lookup(p.ID)
	known := e != &absent
	if e.open() && e.epoch == p.Epoch {
		return 0, false
	}
	if p.Epoch < e.epoch || p.ID < 0 {
		return 0, true
	}
	v := t.guards.find(p.ID)
	if v == nil {
		v = t.guards.add(p, !known, now)
	}
	if v.epoch < p.Epoch {
		v.epoch, v.lowest = p.Epoch, batch.None
	}
	if v.epoch > p.Epoch {
		return v.guard, true
	}
	v.tv2 = tv2
	mayBegin := !known && baseSequence >= 0 && (!tv2 || baseSequence == 0)
	if mayBegin && (v.lowest == batch.None || baseSequence < v.lowest) {
		v.lowest = baseSequence
	}
	return v.guard, true
}

// VoidGuards makes all guards invalid that Verify has returned.
func (t *Table) VoidGuards() {
	v := &t.guards
	v.remove(v.last.id)
	for v.oldest != 0 {
		v.removeListed(v.all.at(v.oldest).id)
	}
}

// find returns the verification of a producer id, or nil if there is none. It is valid
// until the next add or remove.
func (v *verifications) find(id int64) *verification {
	if v.last.id == id && v.last.guard != 0 {
		return &v.last
	}
	if len(v.handles) == 0 {
		return nil
	}
	if handle, ok := v.handles[id]; ok {
		return v.all.at(handle)
	}
	return nil
}

// holds reports whether g is the valid guard of a producer.
func (v *verifications) holds(id int64, g Guard) bool {
	if g == 0 {
		return false
	}
	found := v.find(id)
	return found != nil && found.guard == g
}

func (v *verifications) add(p batch.Producer, unknown bool, now int64) *verification {
	if v.last.guard != 0 {
		v.listLast()
	}
	v.last = verification{
		id:      p.ID,
		created: now,
		guard:   Guard(lastGuard.Add(1)),
		lowest:  batch.None,
		epoch:   p.Epoch,
		unknown: unknown,
	}
	v.count(&v.last, 1)
	return &v.last
}

// count adds n verifications like this one to those that count for the limit.
func (v *verifications) count(like *verification, n int) {
	if like.unknown {
		v.unknown += n
		v.limit.add(n)
	}
}

// listLast copies v.last to the end of the list.
func (v *verifications) listLast() {
	if v.all.n+1 >= verificationsMax {
		v.removeListed(v.all.at(v.oldest).id)
	}
	if v.handles == nil {
		v.handles = make(map[int64]uint32)
	}
	handle := v.all.push()
	v.handles[v.last.id] = handle
	v.last.prev = v.newest
	*v.all.at(handle) = v.last
	v.point(v.newest, handle, 0, handle)
}

// remove removes the verification of a producer id, if there is one.
func (v *verifications) remove(id int64) {
	if v.last.id == id && v.last.guard != 0 {
		v.last.guard = 0
		v.count(&v.last, -1)
	} else if v.all.n > 0 {
		v.removeListed(id)
	}
}

func (v *verifications) removeListed(id int64) {
	handle, ok := v.handles[id]
	if !ok {
		return
	}
	delete(v.handles, id)
	gone := *v.all.at(handle)
	v.count(&gone, -1)
	v.point(gone.prev, gone.next, gone.next, gone.prev)
	if end := v.all.n; handle != end {
		moved := *v.all.at(end)
		*v.all.at(handle) = moved
		v.handles[moved.id] = handle
		v.point(moved.prev, handle, moved.next, handle)
	}
	v.all.pop()
}

// point makes next the successor of prev, and before the predecessor of after. 0 means an
// end of the list.
func (v *verifications) point(prev, next, after, before uint32) {
	if prev == 0 {
		v.oldest = next
	} else {
		v.all.at(prev).next = next
	}
	if after == 0 {
		v.newest = before
	} else {
		v.all.at(after).prev = before
	}
}

// expire removes at most n verifications that were created olderThan ms ago or earlier.
func (v *verifications) expire(now, olderThan int64, n int) int {
	for i := range n {
		oldest := &v.last
		if v.oldest != 0 {
			oldest = v.all.at(v.oldest)
		}
		if oldest.guard == 0 || now-oldest.created < olderThan {
			return i
		}
		v.remove(oldest.id)
	}
	return n
}

// bytes returns the memory in use. For the map it estimates a key, a handle and unused
// space per entry.
func (v *verifications) bytes() int { return v.all.bytes() + 24*len(v.handles) }
