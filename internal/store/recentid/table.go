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

	now     int64 // in ms
	nowTick uint32
	kept    tally   // of the ids, by their expiry
	counted tally   // of the ids, by the tick from which they do not count for the limit any more
	shards  []shard // nil until an id is added, and after Shrink has found none
}

// tally counts ids by a tick that is at most a window and two ticks ahead.
type tally struct {
	total int
	until [2 * ticksPerWindow]int // by the tick, modulo the length
}

func (c *tally) at(tick uint32) int { return c.until[tick%uint32(len(c.until))] }

func (c *tally) add(tick uint32, n int) {
	c.until[tick%uint32(len(c.until))] += n
	c.total += n
}

// pass removes the ids of the ticks after from, up to and including to.
func (c *tally) pass(from, to uint32) {
	for tick := from + 1; tick <= to && c.total > 0; tick++ {
		c.add(tick, -c.at(tick))
	}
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
	fillLoaded  = 70 // With its 32 bytes in the Survey, an id then takes 78.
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
	return &Table{window: ms, tick: Tick(window).Milliseconds(), nowTick: removed}
}

// Tick returns the interval at which the ids of a table expire.
func Tick(window time.Duration) time.Duration {
	return max(window/ticksPerWindow, tickMin*time.Millisecond)
}

// Advance sets the running time in ms, unless the table has a later one.
func (t *Table) Advance(now int64) {
	if now <= t.now {
		return
	}
	t.now = now
	tick := uint32(now/t.tick) + removed
	t.kept.pass(t.nowTick, tick)
	t.counted.pass(t.nowTick, tick)
	t.nowTick = tick
}

// Len returns the number of ids that have not expired.
func (t *Table) Len() int { return t.kept.total }

// Count returns the number of ids that count for the limit. It leaves out the loaded ids that are probably older than
// the window, although that is not certain enough to forget them.
func (t *Table) Count() int { return t.counted.total }

// Find returns the place of an id.
func (t *Table) Find(d Digest) (Place, bool) {
	if t.shards == nil || t.shardOf(d).slots == nil {
		return Place{}, false
	}
	s := t.shardOf(d).find(d)
	return Place{s.partition, s.offset}, s.expiry > t.nowTick
}

// expiryOf returns the first tick at which an id with an age in ms has left the window.
func (t *Table) expiryOf(age int64) uint32 {
	if age >= t.window {
		return removed
	}
	return uint32((t.now+t.window-age+t.tick-1)/t.tick) + removed
}

// Add adds an id that the table does not have. Its window begins now.
func (t *Table) Add(d Digest, p Place) {
	if t.shards == nil {
		t.shards = make([]shard, Shards)
	}
	in := t.shardOf(d)
	if (in.used+1)*100 > len(in.slots)*fillMax {
		in.rebuild(t.nowTick, 1)
	}
	expiry := t.expiryOf(0)
	s := in.find(d)
	if s.expiry == 0 {
		in.used++
	}
	*s = slot{digest: d, offset: p.Offset, partition: p.Partition, expiry: expiry}
	t.kept.add(expiry, 1)
	t.counted.add(expiry, 1)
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

// remove removes an id. A slot does not say until when a loaded id counts, so remove takes the latest tick that is
// possible. Count can then be too low, but never too high.
func (t *Table) remove(s *slot) {
	for tick := s.expiry; tick > t.nowTick; tick-- {
		if t.counted.at(tick) > 0 {
			t.counted.add(tick, -1)
			break
		}
	}
	t.kept.add(s.expiry, -1)
	s.expiry = removed
}

// Shrink releases the memory of expired ids in the nth shard, if it has enough of them.
func (t *Table) Shrink(n int) {
	if t.Len() == 0 {
		t.shards = nil
		return
	}
	in := &t.shards[n]
	average := t.Len() / Shards // Counting would read the whole table in each round.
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
	in.slots = newSlots(in.used+more, fillRebuilt)
	for i := range old {
		if old[i].expiry > now {
			*in.find(old[i].digest) = old[i]
		}
	}
}

// newSlots returns free slots, of which n ids take a share in percent.
func newSlots(n, fill int) []slot {
	slots := make([]slot, n*100/fill+1)
	clear(slots) // Otherwise each new page would fault twice: when find reads it, and when it is written.
	return slots
}
