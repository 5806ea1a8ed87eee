package table

import (
	"cmp"
	"hash/maphash"
	"math/bits"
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

// index maps a digest and a partition to an offset. It has no pointers for the garbage collector to follow. It grows and
// shrinks one shard at a time, so that neither takes long or needs much memory.
type index struct {
	shards [shardCount]shard
	count  int // of the entries
	slots  int
	// partitionBits is how many bits of a slot have the partition. The offset gets the others, so a topic with one partition
	// can have 2^55 records, and one with a thousand partitions 2^45 in each.
	partitionBits int
	slotsKept     int // A shard with at most so many slots does not shrink.
}

// shard is a hash table with linear probing, which is between a quarter and four fifths full.
type shard struct {
	slots []slot
	count int
}

// slot is an entry, or zero. From its top, rest has a set bit, the offset, the partition and the lower byte of Digest.Low.
type slot struct{ high, rest uint64 }

const (
	slotBytes = 16
	placeBits = 55
	slotUsed  = 1 << 63
)

// offsetLimit returns the first offset that does not fit into a slot if a topic has n partitions.
func offsetLimit(n int) int64 { return 1 << (placeBits - bits.Len(uint(n-1))) }

func (x *index) pack(low uint8, at place) uint64 {
	number := uint64(at.offset)<<x.partitionBits | uint64(at.partition)
	return slotUsed | number<<8 | uint64(low)
}

func (x *index) placeOf(e slot) place {
	number := (e.rest &^ slotUsed) >> 8
	return place{int(number & (1<<x.partitionBits - 1)), int64(number >> x.partitionBits)}
}

func (e slot) is(d Digest) bool { return e.high == d.High && uint8(e.rest) == uint8(d.Low) }

func (x *index) shardOf(d Digest) *shard { return &x.shards[d.shard()] }

// home returns the slot at which the search for a digest begins.
func (s *shard) home(high uint64) int {
	i, _ := bits.Mul64(high, uint64(len(s.slots)))
	return int(i)
}

func (s *shard) after(i int) int {
	if i+1 == len(s.slots) {
		return 0
	}
	return i + 1
}

// find appends the places of a digest to dst. There is at most one in each partition.
func (x *index) find(dst []place, d Digest) []place {
	s := x.shardOf(d)
	if s.count == 0 {
		return dst
	}
	for i := s.home(d.High); s.slots[i].rest != 0; i = s.after(i) {
		if s.slots[i].is(d) {
			dst = append(dst, x.placeOf(s.slots[i]))
		}
	}
	return dst
}

// appendDigests appends those of a shard to dst, once for each of their entries.
func (x *index) appendDigests(dst []Digest, shard int) []Digest {
	for _, e := range x.shards[shard].slots {
		if e.rest != 0 {
			dst = append(dst, Digest{e.high, uint16(shard)<<8 | uint16(uint8(e.rest))})
		}
	}
	return dst
}

// search returns the slot that has a digest in a partition, or the empty one that would get it.
func (x *index) search(s *shard, d Digest, partition int) int {
	for i := s.home(d.High); ; i = s.after(i) {
		e := s.slots[i]
		if e.rest == 0 || (e.is(d) && x.placeOf(e).partition == partition) {
			return i
		}
	}
}

// touch reads the first slot of a digest, which brings it into the processor's cache. The result has no meaning.
func (x *index) touch(d Digest) uint64 {
	s := x.shardOf(d)
	if s.count == 0 {
		return 0
	}
	return s.slots[s.home(d.High)].rest
}

// put sets the offset of a digest in a partition.
func (x *index) put(d Digest, at place) {
	s := x.shardOf(d)
	if s.count*5 >= len(s.slots)*4 {
		x.resize(s)
	}
	e := &s.slots[x.search(s, d, at.partition)]
	if e.rest == 0 {
		s.count++
		x.count++
	}
	*e = slot{d.High, x.pack(uint8(d.Low), at)}
}

// remove removes the entry of a digest in a partition, if there is one.
func (x *index) remove(d Digest, partition int) {
	s := x.shardOf(d)
	if s.count == 0 {
		return
	}
	hole := x.search(s, d, partition)
	if s.slots[hole].rest == 0 {
		return
	}
	// A search ends at an empty slot, so each later entry whose search passes the hole moves into it.
	n := len(s.slots)
	for i := s.after(hole); s.slots[i].rest != 0; i = s.after(i) {
		fromHome := (i - s.home(s.slots[i].high) + n) % n
		fromHole := (i - hole + n) % n
		if fromHome >= fromHole {
			s.slots[hole] = s.slots[i]
			hole = i
		}
	}
	s.slots[hole] = slot{}
	s.count--
	x.count--
	if s.count*4+slotsMin*2 < n && n > x.slotsKept {
		x.resize(s)
	}
}

// removeIf removes the entries for whose places isGone is true. It visits all slots.
func (x *index) removeIf(isGone func(place) bool) {
	for k := range x.shards {
		s := &x.shards[k]
		before := s.count
		for i, e := range s.slots {
			if e.rest != 0 && isGone(x.placeOf(e)) {
				s.slots[i] = slot{}
				s.count--
			}
		}
		if s.count < before {
			x.count -= before - s.count
			x.resize(s) // That also closes the holes.
		}
	}
}

// slotsMin is the size of a shard that has been used. It leaves an empty slot in the fullest shard.
const slotsMin = 8

// resize makes a shard three fifths full, so a key takes 20 to 27 bytes while the table grows.
func (x *index) resize(s *shard) {
	old := s.slots
	s.slots = make([]slot, s.count*5/3+slotsMin)
	x.slots += len(s.slots) - len(old)
	for _, e := range old {
		if e.rest == 0 {
			continue
		}
		i := s.home(e.high)
		for s.slots[i].rest != 0 {
			i = s.after(i)
		}
		s.slots[i] = e
	}
}

// widen makes room for n partitions. All offsets must be below offsetLimit(n).
func (x *index) widen(n int) {
	wide := index{partitionBits: bits.Len(uint(n - 1))}
	if wide.partitionBits <= x.partitionBits {
		return
	}
	for k := range x.shards {
		slots := x.shards[k].slots
		for i, e := range slots {
			if e.rest != 0 {
				slots[i].rest = wide.pack(uint8(e.rest), x.placeOf(e))
			}
		}
	}
	x.partitionBits = wide.partitionBits
}

// clear removes all entries, and releases their memory.
func (x *index) clear() { *x = index{partitionBits: x.partitionBits} }
