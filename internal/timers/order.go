package timers

import (
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/store/table"
)

// entry stands for a timer that was pending once. It is stale if the table has another serial for its key, or nothing.
type entry struct {
	at   int64
	rank uint64 // the serial, and below it the 16 bits of Digest.Low
	high uint64 // of the digest
}

// none is after every timer.
var none = entry{at: math.MaxInt64}

func newEntry(at int64, serial uint64, d table.Digest) entry {
	return entry{at, serial<<16 | uint64(d.Low), d.High}
}

func (e entry) serial() uint64       { return e.rank >> 16 }
func (e entry) digest() table.Digest { return table.Digest{High: e.high, Low: uint16(e.rank)} }
func (e entry) heap() int            { return int(e.high % heaps) }
func (e entry) before(f entry) bool  { return e.at < f.at || (e.at == f.at && e.rank < f.rank) }

// order has the entries by their times and serials, in 24 bytes each and without pointers.
// Finding the entry of a replaced timer would need a second index, so it stays until its time or a purge. The entries are
// spread over small heaps by their digests, so that no growth or purge takes long or needs much memory.
type order struct {
	heaps [heaps][]entry
	// firsts is a binary tree with its root at 1. Its leaves have the first entry of each heap, or none, and each other node
	// has the earlier of its children.
	firsts []entry
	count  int
}

const (
	heaps    = 256
	arity    = 4    // With four children, a heap has half the levels, and so half the cache misses.
	staleMin = 4096 // the number of stale entries below which a purge is not worth its time
)

// first returns the earliest entry, or none.
func (o *order) first() entry { return o.firsts[1] }

func (o *order) push(e entry) {
	h := append(o.heaps[e.heap()], e)
	i := len(h) - 1
	for ; i > 0 && e.before(h[(i-1)/arity]); i = (i - 1) / arity {
		h[i] = h[(i-1)/arity]
	}
	h[i] = e
	o.set(e.heap(), h, i == 0)
}

// pop removes the first entry.
func (o *order) pop() {
	nth := o.first().heap()
	h := o.heaps[nth]
	last := len(h) - 1
	h[0] = h[last]
	sink(h[:last], 0)
	o.set(nth, h[:last], true)
}

// set replaces a heap.
func (o *order) set(nth int, h []entry, hasNewFirst bool) {
	if len(h)*3+16 < cap(h) {
		h = slices.Clone(h)
	}
	o.count += len(h) - len(o.heaps[nth])
	o.heaps[nth] = h
	first := none
	if hasNewFirst && len(h) > 0 {
		first = h[0]
	}
	for i := heaps + nth; hasNewFirst && i > 0; i /= 2 {
		o.firsts[i] = first
		if sibling := o.firsts[i^1]; sibling.before(first) {
			first = sibling
		}
	}
}

// sink moves an entry down to its place.
func sink(h []entry, i int) {
	for {
		least := i
		for child := arity*i + 1; child < min(arity*(i+1)+1, len(h)); child++ {
			if h[child].before(h[least]) {
				least = child
			}
		}
		if least == i {
			return
		}
		h[i], h[least] = h[least], h[i]
		i = least
	}
}

// purge removes stale entries while they are over a fifth of all, given the number of pending timers. All heaps have about
// equally many of those, so it takes the longest. Under constant replacement, a third of that one is stale.
func (o *order) purge(pending int, isPending func(table.Digest) bool) {
	for before := 0; o.count != before && o.count > pending+pending/4+staleMin; {
		before = o.count
		longest := 0
		for i := range o.heaps {
			if len(o.heaps[i]) > len(o.heaps[longest]) {
				longest = i
			}
		}
		h := o.heaps[longest]
		newest := make(map[table.Digest]uint64, len(h))
		for _, e := range h {
			newest[e.digest()] = max(newest[e.digest()], e.rank)
		}
		h = slices.DeleteFunc(h, func(e entry) bool { return newest[e.digest()] != e.rank || !isPending(e.digest()) })
		for i := len(h) / arity; i >= 0; i-- {
			sink(h, i)
		}
		o.set(longest, h, true)
	}
}
