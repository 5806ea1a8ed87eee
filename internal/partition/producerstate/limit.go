package producerstate

import (
	"cmp"
	"sync/atomic"
	"time"
)

// Limit bounds the producer entries in all tables of a store. A producer has one entry in each partition that it has
// written to, or in which it has been verified.
//
// Above half of the maximum, the store forgets the producers that can no longer retry a batch. At the maximum, a
// partition refuses producers that it does not know. Batches of a leader, markers and batches that are read from a log
// are never refused, so the entries can exceed the maximum.
//
// The zero value and nil only count, or not even that. All methods are safe for concurrent use, and take no lock.
type Limit struct {
	max     atomic.Int64 // 0: none
	idleMin atomic.Int64 // a time.Duration
	entries atomic.Int64
	older   atomic.Int64 // entries that remember more than one batch
	// largest is the number of entries in the largest table, which a start or the cleaner copies. When that table
	// shrinks, the next largest one counts from its next change on.
	largest atomic.Int64
	// refusals is the number of batches that were refused at the maximum and are remembered, or more than that.
	refusals atomic.Int64
}

// endedIdleMin is the idle time after which a producer whose transaction has ended may be forgotten. Such a producer
// retries no batch, so this only spares the entries that are likely to be used again.
const endedIdleMin = 10 * time.Minute

// Set sets the maximum, which is 0 for none, and the time after its last batch during which a producer may retry it.
// With an idleMin of 0, producers may retry until they expire, so only those that have ended a transaction are forgotten.
func (l *Limit) Set(entriesMax int64, idleMin time.Duration) {
	if l.max.Load() != entriesMax || l.idleMin.Load() != int64(idleMin) {
		l.idleMin.Store(int64(idleMin))
		l.max.Store(entriesMax)
	}
}

// IdleMin returns the time for which a producer must have been idle before it may be forgotten.
func (l *Limit) IdleMin() time.Duration { return cmp.Or(time.Duration(l.idleMin.Load()), endedIdleMin) }

// Shorten returns the idle time after which a producer can be removed at the earliest, given its expiration.
func (l *Limit) Shorten(expiration time.Duration) time.Duration {
	if l == nil || l.max.Load() == 0 {
		return expiration
	}
	return min(expiration, l.IdleMin())
}

// retriesEnd reports whether a producer that has been idle for IdleMin no longer retries a batch.
func (l *Limit) retriesEnd() bool { return l != nil && l.idleMin.Load() > 0 }

// Entries returns the number of entries.
func (l *Limit) Entries() int64 { return l.entries.Load() }

// IsCrowded reports whether idle producers should be forgotten.
func (l *Limit) IsCrowded() bool {
	most := l.max.Load()
	return most > 0 && l.entries.Load() > most/2
}

// The memory of an entry with its place in the index, of its older batches, and of a copy of it.
const (
	EntryBytes  = 91
	olderBytes  = 104
	copiedBytes = 200
)

// Bytes returns the memory that the entries take.
func (l *Limit) Bytes() int64 {
	return EntryBytes*l.entries.Load() + olderBytes*l.older.Load() + copiedBytes*l.largest.Load()
}

// resized records that the number of entries in a table has changed.
func (l *Limit) resized(before, after int) {
	if l == nil {
		return
	}
	for {
		largest := l.largest.Load()
		isLargest := int64(after) > largest || int64(before) == largest
		if !isLargest || l.largest.CompareAndSwap(largest, int64(after)) {
			return
		}
	}
}

func (l *Limit) isFull() bool {
	if l == nil {
		return false
	}
	most := l.max.Load()
	return most > 0 && l.entries.Load() >= most
}

func (l *Limit) add(entries int) {
	if l != nil {
		l.entries.Add(int64(entries))
	}
}

func (l *Limit) addOlder(n int) {
	if l != nil {
		l.older.Add(int64(n))
	}
}

// takeRefusal reports whether one more batch that was refused at the maximum may be remembered, and counts it then.
func (l *Limit) takeRefusal() bool {
	if l == nil {
		return true
	}
	if l.refusals.Load() > l.max.Load()/4 {
		return false
	}
	l.refusals.Add(1)
	return true
}

// HasRefusals reports whether any refused batches may be remembered.
func (l *Limit) HasRefusals() bool { return l.refusals.Load() > 0 }

// SetRefusals sets the number of refused batches that all partitions remember.
func (l *Limit) SetRefusals(n int) { l.refusals.Store(int64(n)) }

// SetLimit makes the entries of the table count for a limit, and no longer for its former one. l may be nil.
func (t *Table) SetLimit(l *Limit) {
	if l == t.limit {
		return
	}
	entries := t.Len() + t.guards.unknown
	t.limit.add(-entries)
	l.add(entries)
	t.limit.addOlder(-int(t.older.n))
	l.addOlder(int(t.older.n))
	t.limit.resized(t.Len(), 0)
	l.resized(0, t.Len())
	t.limit, t.guards.limit = l, l
}

// Limit returns the limit of the table, or nil.
func (t *Table) Limit() *Limit { return t.limit }

// HasRoomFor reports whether the limit allows the producer to begin a transaction here.
func (t *Table) HasRoomFor(id int64) bool {
	return !t.limit.isFull() || id < 0 || t.lookup(id) != &absent || t.guards.find(id) != nil
}

// Retried records that a producer has sent a stored batch again, so that it may do that once more.
func (t *Table) Retried(id, now int64) {
	if t.limit == nil || t.limit.max.Load() == 0 {
		return
	}
	if e := t.lookup(id); e != &absent {
		e.seen = now
		t.touch(t.recentHandle)
	}
}

// Forget is ExpireSome for producers that are removed because of the limit. It keeps those that may retry a batch.
func (t *Table) Forget(now, olderThan int64, n int) (forgotten int) {
	t.guards.expire(now, olderThan, n)
	if t.limit.retriesEnd() {
		forgotten = t.expireList(&t.plain, now, olderThan, n)
	}
	forgotten += t.expireList(&t.transactional, now, olderThan, n-forgotten)
	t.evicted += uint64(forgotten)
	return forgotten
}

// Shrink frees the memory that removed producers have left. Without it, each partition would keep the memory of the
// last burst of producers, and the limit would not bound their sum.
func (t *Table) Shrink() {
	t.recent = nil
	t.entries.shrink()
	t.older.shrink()
	t.guards.all.shrink()
	if len(t.guards.handles) == 0 {
		t.guards.handles = nil
	}
}
