package table

import (
	"cmp"
	"hash/maphash"
	"math/bits"
	"slices"
)

// Digest stands for a key, in 80 bits. With 100 million keys, the probability that any two have the same digest is
// 4 in a billion. A lookup compares the stored key, so it then returns an error, and not the other value.
type Digest struct {
	High uint64
	Low  uint16 // Its upper byte selects the shard.
}

// seeds differ in each process, so that no sender can choose keys that collide.
var seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

// DigestOf returns the digest of a key.
func DigestOf(key []byte) Digest {
	return Digest{maphash.Bytes(seeds[0], key), uint16(maphash.Bytes(seeds[1], key))}
}

func (d Digest) shard() int { return int(d.Low >> 8) }

// compare orders digests by their shards first.
func (d Digest) compare(other Digest) int {
	return cmp.Or(cmp.Compare(d.Low, other.Low), cmp.Compare(d.High, other.High))
}

const shardCount = 256

// place is where a record is.
type place struct {
	partition int
	offset    int64
}

// entry is what an index knows about a digest in one partition.
type entry struct {
	place
	hint hint
}

// index maps a digest and a partition to an entry. It has no pointers for the garbage collector to follow. It grows and
// shrinks one shard at a time, so that neither takes long or needs much memory.
type index struct {
	shards [shardCount]shard
	count  int // of the entries
	slots  int
	queued int // updates that the entries lack; see queue.go
	// partitionBits is how many bits of a slot have the partition. The offset gets the others, so a topic with one partition
	// can have 2^55 records, and one with a thousand partitions 2^45 in each.
	partitionBits int
	slotsKept     int // A shard with at most so many slots does not shrink.
	// isRoomy makes shards grow in larger steps. A key then takes up to 36 bytes, but a new one costs half as much.
	isRoomy bool

	touched uint64 // keeps the compiler from removing the read of touch
}

// shard is a hash table with linear probing, whose entries ascend by Digest.High. So a search is short even if the shard is
// seven eighths full, and a resize is one pass in order. No search wraps around, because the last slot is empty.
type shard struct {
	slots []slot
	homes int // the slots at which a search can begin
	count int
	queue queue
}

// slot is an entry, or zero. From its top, rest has a set bit, the offset, the partition and the lower byte of Digest.Low.
type slot struct {
	high, rest uint64
	hint       hint
}

const (
	slotBytes = 24
	placeBits = 55
	slotUsed  = 1 << 63
)

// offsetLimit returns the first offset that does not fit into a slot if a topic has n partitions.
func offsetLimit(n int) int64 { return 1 << (placeBits - bits.Len(uint(n-1))) }

func (x *index) slotOf(d Digest, e entry) slot {
	number := uint64(e.offset)<<x.partitionBits | uint64(e.partition)
	return slot{d.High, slotUsed | number<<8 | uint64(uint8(d.Low)), e.hint}
}

func (x *index) entryOf(e slot) entry {
	number := (e.rest &^ slotUsed) >> 8
	return entry{place{int(number & (1<<x.partitionBits - 1)), int64(number >> x.partitionBits)}, e.hint}
}

func (e slot) digest(shard int) Digest {
	return Digest{e.high, uint16(shard)<<8 | uint16(uint8(e.rest))}
}

func (e slot) is(d Digest) bool { return e.high == d.High && uint8(e.rest) == uint8(d.Low) }

func (x *index) shardOf(d Digest) *shard { return &x.shards[d.shard()] }

// home returns the slot at which the search for a digest begins.
func (s *shard) home(high uint64) int {
	i, _ := bits.Mul64(high, uint64(s.homes))
	return int(i)
}

// first returns the first slot that can have a digest.
func (s *shard) first(d Digest) int {
	i := s.home(d.High)
	for s.slots[i].rest != 0 && s.slots[i].high < d.High {
		i++
	}
	return i
}

// find appends the entries of a digest to dst. There is at most one in each partition.
func (x *index) find(dst []entry, d Digest) []entry {
	s := x.shardOf(d)
	if s.count == 0 {
		return dst
	}
	for i := s.first(d); s.slots[i].rest != 0 && s.slots[i].high == d.High; i++ {
		if s.slots[i].is(d) {
			dst = append(dst, x.entryOf(s.slots[i]))
		}
	}
	return dst
}

// appendDigests appends those of a shard to dst, once for each of their entries.
func (x *index) appendDigests(dst []Digest, shard int) []Digest {
	for _, e := range x.shards[shard].slots {
		if e.rest != 0 {
			dst = append(dst, e.digest(shard))
		}
	}
	return dst
}

// search returns the slot that has a digest in a partition, or the one that would get it.
func (x *index) search(s *shard, d Digest, partition int) (i int, isFound bool) {
	if s.homes == 0 {
		return 0, false
	}
	for i = s.first(d); s.slots[i].rest != 0 && s.slots[i].high == d.High; i++ {
		if s.slots[i].is(d) && x.entryOf(s.slots[i]).partition == partition {
			return i, true
		}
	}
	return i, false
}

// touch reads the first slot of a digest, which brings it into the processor's cache.
func (x *index) touch(d Digest) {
	if s := x.shardOf(d); s.count > 0 {
		x.touched += s.slots[s.home(d.High)].rest
	}
}

// put sets the entry of a digest in a partition.
func (x *index) put(d Digest, e entry) {
	s := x.shardOf(d)
	if s.isFullWith(s.count) {
		x.resize(s, s.count)
	}
	i, isFound := x.search(s, d, e.partition)
	if !isFound {
		free := i
		for s.slots[free].rest != 0 {
			free++
		}
		if free == len(s.slots)-1 {
			x.extend(s)
		}
		copy(s.slots[i+1:free+1], s.slots[i:free])
		s.count++
		x.count++
	}
	s.slots[i] = x.slotOf(d, e)
}

// set is put, or remove for a tombstone.
func (x *index) set(d Digest, e entry, isTombstone bool) {
	if isTombstone {
		x.remove(d, e.partition)
	} else {
		x.put(d, e)
	}
}

// extend adds slots to a shard whose last one is about to be used, because that must stay empty.
func (x *index) extend(s *shard) {
	s.slots = slices.Concat(s.slots, make([]slot, slotsMin))
	x.slots += slotsMin
}

// renew sets the hint of a digest, if its entry has that place.
func (x *index) renew(d Digest, e entry) {
	s := x.shardOf(d)
	if i, isFound := x.search(s, d, e.partition); isFound && x.entryOf(s.slots[i]).place == e.place {
		s.slots[i].hint = e.hint
	}
}

// remove removes the entry of a digest in a partition, if there is one.
func (x *index) remove(d Digest, partition int) {
	s := x.shardOf(d)
	hole, isFound := x.search(s, d, partition)
	if !isFound {
		return
	}
	// A search ends at an empty slot, so each later entry whose search passes the hole moves into it.
	for ; s.slots[hole+1].rest != 0 && s.home(s.slots[hole+1].high) <= hole; hole++ {
		s.slots[hole] = s.slots[hole+1]
	}
	s.slots[hole] = slot{}
	s.count--
	x.count--
	x.shrink(s)
}

func (s *shard) isFullWith(count int) bool { return count*8 >= s.homes*7 }

// shrink resizes a shard that is less than a quarter full, unless its queue has more entries for it.
func (x *index) shrink(s *shard) {
	if s.count*4+slotsMin*2 < s.homes && s.homes > x.slotsKept && s.queue.count == 0 {
		x.resize(s, s.count)
	}
}

// removeIf removes the entries for whose places isGone is true. It visits all slots.
func (x *index) removeIf(isGone func(place) bool) {
	for k := range x.shards {
		x.drain(k)
		s := &x.shards[k]
		before := s.count
		for i, e := range s.slots {
			if e.rest != 0 && isGone(x.entryOf(e).place) {
				s.slots[i] = slot{}
				s.count--
			}
		}
		if s.count < before {
			x.count -= before - s.count
			x.resize(s, s.count) // That also closes the holes.
		}
	}
}

// slotsMin is the size of a shard that has been used. It leaves an empty slot in the fullest shard.
const slotsMin = 8

// resize makes a shard seven ninths full with count entries, so a key takes 28 to 31 bytes while the table grows.
func (x *index) resize(s *shard, count int) {
	old := s.slots
	s.homes = count*9/7 + slotsMin
	if x.isRoomy {
		s.homes = count*3/2 + slotsMin
	}
	s.slots = make([]slot, s.homes+min(s.homes/64, 32))
	x.slots += len(s.slots) - len(old)
	i := -1
	for k := range old {
		if e := &old[k]; e.rest != 0 {
			i = max(i+1, s.home(e.high))
			if i == len(s.slots)-1 {
				x.extend(s)
			}
			s.slots[i] = *e
		}
	}
}

// widen makes room for n partitions. All offsets must be below offsetLimit(n).
func (x *index) widen(n int) {
	wide := index{partitionBits: bits.Len(uint(n - 1))}
	if wide.partitionBits <= x.partitionBits {
		return
	}
	for k := range x.shards {
		x.drain(k)
		slots := x.shards[k].slots
		for i, e := range slots {
			if e.rest != 0 {
				slots[i] = wide.slotOf(e.digest(k), x.entryOf(e))
			}
		}
	}
	x.partitionBits = wide.partitionBits
}

// clear removes all entries, and releases their memory.
func (x *index) clear() { *x = index{partitionBits: x.partitionBits, isRoomy: x.isRoomy} }
