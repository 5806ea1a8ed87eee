package recentid

import (
	"maps"
	"slices"
	"time"
)

// Survey collects the originals of a topic in one pass over its recent records, and then builds their Table.
//
// The age of an id is known only at the end, because the last stamp of its run can be in any partition. Until then the
// id refers to its cohort, and waits in a list for its shard. Each shard is then built at its final size, and mostly
// within the processor's cache. Ids that turn out to have expired are dropped on the way, so the memory follows the
// window, however many records a wrong clock makes the store read.
type Survey struct {
	table   *Table
	runs    map[uint64]*run
	cohorts []cohort
	last    uint32 // the cohort of the last original

	lists   [Shards]list
	listed  int // the number of ids in them
	pruneAt int // the number at which the expired ones are looked for again
}

type run struct {
	number  uint64
	began   int64            // the running time of its first stamp
	lived   int64            // and that of its last one
	later   int64            // the running time of all later runs; set by Finish
	cohorts map[int64]uint32 // by their from
}

// cohort stands for the ids that one run has got within one tick. They expire together.
type cohort struct {
	run       *run
	from      int64 // the running time at which that tick began
	lived     int64 // that of its last stamp
	timestamp int64 // its earliest one
	listed    int

	expiry, countedUntil uint32 // ticks of the table; set by Finish
}

func (c *cohort) age() int64 { return c.run.lived - c.lived }

func (c *cohort) isAfter(other *cohort) bool {
	if c.run != other.run {
		return c.run.number > other.run.number
	}
	return c.from > other.from
}

// list has ids in chunks, so that it grows without copying. Each slot has the index of a cohort in place of its expiry.
type list [][]slot

func (l *list) add(s slot) {
	const doublings = 10 // up to 32 KiB
	n := len(*l)
	if n == 0 || len((*l)[n-1]) == cap((*l)[n-1]) {
		*l = append(*l, make([]slot, 0, 1<<min(n, doublings)))
		n++
	}
	(*l)[n-1] = append((*l)[n-1], s)
}

// NewSurvey returns a survey without ids.
func NewSurvey(window time.Duration) *Survey {
	return &Survey{table: NewTable(window), runs: map[uint64]*run{}, cohorts: make([]cohort, 1)} // The index 0 marks a free slot.
}

// Note adds an original. Those of one partition must come in their order.
func (s *Survey) Note(partition int32, o *Original) {
	c := s.cohortOf(o)
	c.run.began = min(c.run.began, o.Lived)
	c.run.lived = max(c.run.lived, o.Lived)
	if c.run.lived-o.Lived >= s.table.window {
		return
	}
	c.lived = max(c.lived, o.Lived)
	c.timestamp = min(c.timestamp, o.Timestamp)
	c.listed++
	d := DigestOfBytes(o.ID)
	s.lists[d[1]%Shards].add(slot{digest: d, offset: o.Offset, partition: partition, expiry: s.last})
	s.listed++
	if s.listed > s.pruneAt {
		s.prune()
		s.pruneAt = s.listed + s.listed/4 + len(s.cohorts)
	}
}

// cohortOf returns the cohort of an original, and makes it the last one.
func (s *Survey) cohortOf(o *Original) *cohort {
	c := &s.cohorts[s.last]
	isSameRun := c.run != nil && c.run.number == o.Run
	if isSameRun && o.Lived >= c.from && o.Lived-c.from < s.table.tick {
		return c
	}
	r := s.runs[o.Run]
	if r == nil {
		r = &run{number: o.Run, began: o.Lived, cohorts: map[int64]uint32{}}
		s.runs[o.Run] = r
	}
	from := o.Lived - o.Lived%s.table.tick
	if r.cohorts[from] == 0 {
		r.cohorts[from] = s.addCohort(cohort{run: r, from: from, lived: o.Lived, timestamp: o.Timestamp})
	}
	s.last = r.cohorts[from]
	return &s.cohorts[s.last]
}

func (s *Survey) addCohort(c cohort) (index uint32) {
	s.cohorts = append(s.cohorts, c)
	return uint32(len(s.cohorts) - 1)
}

func (s *Survey) hasExpired(c *cohort) bool { return c.age() >= s.table.window }

// prune drops the expired ids, if they are a quarter of all.
func (s *Survey) prune() {
	expired := 0
	for _, c := range s.cohorts[1:] {
		if s.hasExpired(&c) {
			expired += c.listed
		}
	}
	if expired <= s.listed/4 {
		return
	}
	for n := range s.lists {
		s.pruneList(n)
	}
}

// pruneList drops the expired ids of the nth list, and returns the number of the others.
func (s *Survey) pruneList(n int) (left int) {
	l := s.lists[n]
	for i, chunk := range l {
		l[i] = chunk[:0]
		for _, id := range chunk {
			if c := &s.cohorts[id.expiry]; s.hasExpired(c) {
				c.listed--
				s.listed--
			} else {
				l[i] = append(l[i], id)
			}
		}
		left += len(l[i])
	}
	s.lists[n] = slices.DeleteFunc(l, func(chunk []slot) bool { return len(chunk) == 0 })
	return left
}

// Age returns the time in ms that has certainly passed since a stamp that was noted.
func (s *Survey) Age(stamp Stamp) int64 { return s.runs[stamp.Run].lived - stamp.Lived }

// Finish returns the table, at a running time and a wall time in ms. The survey takes no more originals.
//
// An id stays until its certain age has reached the window. It counts for the limit only until its probable age has,
// which also trusts the wall clock and the order of the runs.
func (s *Survey) Finish(lived, wall int64) *Table {
	t := s.table
	t.Advance(lived)
	var later int64
	for _, number := range slices.Backward(slices.Sorted(maps.Keys(s.runs))) {
		r := s.runs[number]
		r.later = later
		later += r.lived - r.began
	}
	for i := 1; i < len(s.cohorts); i++ {
		c := &s.cohorts[i]
		ageByRuns := c.run.later + c.run.lived - max(c.from, c.run.began)
		c.expiry = t.expiryOf(c.age())
		c.countedUntil = t.expiryOf(max(c.age(), ageByRuns, wall-c.timestamp))
	}
	if s.listed > 0 {
		t.shards = make([]shard, Shards)
	}
	for n := range t.shards {
		s.fill(n)
		s.lists[n] = nil
	}
	return t
}

// fill builds the nth shard from its list.
func (s *Survey) fill(n int) {
	t := s.table
	in := &t.shards[n]
	in.slots = newSlots(s.pruneList(n), fillLoaded)
	for _, chunk := range s.lists[n] {
		for _, id := range chunk {
			at := in.find(id.digest)
			if at.expiry != 0 {
				id = s.merge(*at, id)
			}
			*at = id
		}
	}
	for i := range in.slots {
		id := &in.slots[i]
		if id.expiry == 0 {
			continue
		}
		c := &s.cohorts[id.expiry]
		id.expiry = c.expiry
		in.used++
		t.kept.add(c.expiry, 1)
		if c.countedUntil > t.nowTick {
			t.counted.add(c.countedUntil, 1)
		}
	}
}

// merge returns the slot for an id with two records. An id that was used again after its window has the place of its
// last original. A copy has the stamp of its original, and so the first record wins. The id gets the later expiry.
func (s *Survey) merge(first, second slot) slot {
	winner, loser := first, second
	if s.cohorts[second.expiry].isAfter(&s.cohorts[first.expiry]) {
		winner, loser = second, first
	}
	c := s.cohorts[winner.expiry]
	if expiry := s.cohorts[loser.expiry].expiry; expiry > c.expiry {
		c.expiry = expiry
		winner.expiry = s.addCohort(c)
	}
	return winner
}

// NextRun returns the number for the run that follows, at a wall time in ms. Its upper half is the time in seconds, or
// more if that is needed to exceed the runs that were noted. Its lower half is random, and makes it unique.
func (s *Survey) NextRun(now int64, random uint32) uint64 {
	upper := uint64(max(now, 0) / 1000)
	for run := range s.runs {
		upper = max(upper, run>>32+1)
	}
	return upper<<32 | uint64(random)
}
