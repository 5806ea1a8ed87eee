package recentid

import (
	"hash/maphash"
	"math/bits"
	"time"
)

// Digest stands for an id. It has two independent hashes of 64 bits, so that two ids never have the same one by
// accident. A client could gain nothing from a collision that it cannot gain by sending the other id.
type Digest [2]uint64

// seeds are secret, so that clients cannot choose ids that fill one part of a table.
var seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

// DigestOf returns the digest of an id. It is valid only in this process.
func DigestOf(id string) Digest {
	return Digest{maphash.String(seeds[0], id), maphash.String(seeds[1], id)}
}

// DigestOfBytes does the same as DigestOf.
func DigestOfBytes(id []byte) Digest {
	return Digest{maphash.Bytes(seeds[0], id), maphash.Bytes(seeds[1], id)}
}

// Place is where an original is stored.
type Place struct {
	Partition int32
	Offset    int64
}

// Table has the places of the ids that are within their window. It is for one goroutine at a time.
//
// It is a hash table with linear probing, whose slots have no pointers. An id that expires keeps its slot until its
// shard is rebuilt, so expiry costs nothing and needs no queue. A Go map would take up to 91 bytes for each id, and
// never shrinks. The shards keep the pause of a rebuild short.
type Table struct {
	window int64 // in ms
	tick   int64 // the unit of expiry, in ms

	now      int64 // in ms
	nowTick  uint32
	len      int
	expiring map[uint32]int // how many ids expire at each later tick
	shards   []shard        // nil until an id is added, and after Shrink has found none
}

type shard struct {
	slots []slot
	used  int // includes the slots of expired ids. Invariant: a shard that has slots has a free one.
}

// slot takes 32 bytes.
type slot struct {
	digest    Digest
	offset    int64
	partition int32
	expiry    uint32 // the first tick without the id; 0 in a free slot
}

const (
	// Shards is the number of parts that Shrink rebuilds one by one.
	Shards = 64

	// These are the shares of a shard's slots that are in use, in percent. An id takes 40 to 70 bytes.
	fillMax     = 80
	fillRebuilt = 56
	fillMin     = 46

	ticksPerWindow = 32
	// tickMin makes 32 bits of ticks last for 13 years.
	tickMin = 100
	// removed is the expiry of a removed id, and the first tick of a table.
	removed = 1
)

// NewTable returns a table that keeps each id for window, and for at most one Tick longer.
func NewTable(window time.Duration) *Table {
	ms := window.Milliseconds() + 1 // Times are rounded down.
	return &Table{window: ms, tick: Tick(window).Milliseconds(), nowTick: removed, expiring: map[uint32]int{}}
}

// Tick returns the interval at which the ids of a table expire.
func Tick(window time.Duration) time.Duration {
	return max(window/ticksPerWindow, tickMin*time.Millisecond)
}

// Advance sets the running time in ms, unless the table has a later one.
func (t *Table) Advance(now int64) {
	t.now = max(t.now, now)
	tick := uint32(t.now/t.tick) + removed
	if tick == t.nowTick {
		return
	}
	t.nowTick = tick
	for expiry, n := range t.expiring {
		if expiry <= tick {
			t.len -= n
			delete(t.expiring, expiry)
		}
	}
}

// Len returns the number of ids that have not expired.
func (t *Table) Len() int { return t.len }

// Find returns the place of an id.
func (t *Table) Find(d Digest) (Place, bool) {
	if t.shards == nil || t.shardOf(d).slots == nil {
		return Place{}, false
	}
	s := t.shardOf(d).find(d)
	return Place{s.partition, s.offset}, s.expiry > t.nowTick
}

// Covers reports whether an age in ms is within the window.
func (t *Table) Covers(age int64) bool { return age < t.window }

// Reserve makes room for about n ids in a new table, so that adding them needs no rebuilds.
func (t *Table) Reserve(n int) {
	if n < Shards {
		return
	}
	t.shards = make([]shard, Shards)
	for i := range t.shards {
		t.shards[i].rebuild(t.nowTick, n/Shards)
	}
}

// Add adds an id with an age that the table covers. If the table has the id, that keeps its place, and gets the later
// of the two expiries.
func (t *Table) Add(d Digest, p Place, age int64) {
	if t.shards == nil {
		t.shards = make([]shard, Shards)
	}
	in := t.shardOf(d)
	if (in.used+1)*100 > len(in.slots)*fillMax {
		in.rebuild(t.nowTick, 1)
	}
	expiry := uint32((t.now+t.window-age+t.tick-1)/t.tick) + removed
	s := in.find(d)
	if s.expiry == 0 {
		in.used++
	}
	if s.expiry > t.nowTick {
		p = Place{s.partition, s.offset}
		expiry = max(expiry, s.expiry)
		t.remove(s)
	}
	*s = slot{digest: d, offset: p.Offset, partition: p.Partition, expiry: expiry}
	t.expiring[expiry]++
	t.len++
}

// RemoveFunc removes the ids whose records are lost. It looks at all slots.
func (t *Table) RemoveFunc(isLost func(Place) bool) {
	for _, in := range t.shards {
		for i := range in.slots {
			s := &in.slots[i]
			if s.expiry > t.nowTick && isLost(Place{s.partition, s.offset}) {
				t.remove(s)
			}
		}
	}
}

func (t *Table) remove(s *slot) {
	t.expiring[s.expiry]--
	t.len--
	s.expiry = removed
}

// Shrink releases the memory of expired ids in the nth shard, if it has enough of them.
func (t *Table) Shrink(n int) {
	if t.len == 0 {
		t.shards = nil
		return
	}
	in := &t.shards[n]
	average := t.len / Shards // Counting would read the whole table in each round.
	if average*100 < len(in.slots)*fillMin {
		in.rebuild(t.nowTick, 0)
	}
}

// IsReleased reports whether the table has no ids, and no memory for any.
func (t *Table) IsReleased() bool { return t.shards == nil }

func (t *Table) shardOf(d Digest) *shard { return &t.shards[d[1]%Shards] }

// find returns the slot that has a digest, or the free one where it belongs.
func (in *shard) find(d Digest) *slot {
	i, _ := bits.Mul64(d[0], uint64(len(in.slots)))
	for {
		s := &in.slots[i]
		if s.expiry == 0 || s.digest == d {
			return s
		}
		i++
		if i == uint64(len(in.slots)) {
			i = 0
		}
	}
}

// rebuild drops the expired ids, and sizes the shard for the others and some more.
func (in *shard) rebuild(now uint32, more int) {
	old := in.slots
	*in = shard{}
	for i := range old {
		if old[i].expiry > now {
			in.used++
		}
	}
	if in.used+more == 0 {
		return
	}
	in.slots = make([]slot, (in.used+more)*100/fillRebuilt+1)
	for i := range old {
		if old[i].expiry > now {
			*in.find(old[i].digest) = old[i]
		}
	}
}
