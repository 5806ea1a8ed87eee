package tier

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/oncelog/oncelog/internal/storage"
)

// state is what the records of the state topic say. It does no I/O.
type state struct {
	owner      Owner
	partitions map[Key]*partition // those with segments or a released offset
	retired    map[Name]Details
	deletions  map[storage.TopicID]int64 // see Deletion
	offset     int64                     // of the record that is applied
}

func newState() state {
	return state{partitions: map[Key]*partition{}, retired: map[Name]Details{}, deletions: map[storage.TopicID]int64{}}
}

// partition has the segments of one partition that are not retired.
type partition struct {
	segments []stored // ascending, without overlap
	bytes    int64    // of all segments
	released int64
	trimmed  int64
	recorded int64 // the offset in the state topic at which a segment was last added
}

// stored is an Entry without what all of a partition share.
type stored struct {
	history, random ID
	base, next      int64
	Details
}

func (s *stored) entry(k Key) Entry {
	return Entry{Name{History: s.history, Key: k, Base: s.base, Next: s.next, Random: s.random}, s.Details}
}

// of returns a partition, which may be empty.
func (s *state) of(k Key) partition {
	if p := s.partitions[k]; p != nil {
		return *p
	}
	return partition{}
}

// change calls do with a partition, which it adds and removes as necessary.
func (s *state) change(k Key, do func(*partition)) {
	p := s.partitions[k]
	if p == nil {
		p = new(partition)
		s.partitions[k] = p
	}
	if do(p); len(p.segments) == 0 && p.released == 0 && p.trimmed == 0 {
		delete(s.partitions, k)
	}
}

func (s *state) keys() []Key { return slices.SortedFunc(maps.Keys(s.partitions), Key.compare) }

// after returns the index of the first segment that ends after an offset.
func (p *partition) after(offset int64) int {
	return sort.Search(len(p.segments), func(i int) bool { return p.segments[i].next > offset })
}

// set adds a segment, or removes it. A new segment replaces those that it overlaps: a damaged one that was
// uploaded again, or one whose retirement a damaged state topic has lost.
func (p *partition) set(n Name, d Details, present bool) {
	from := p.after(n.Base)
	to := from
	for ; to < len(p.segments) && p.segments[to].base < n.Next && (present || p.segments[to].random == n.Random); to++ {
		p.bytes -= p.segments[to].Size
	}
	switch {
	case present:
		p.segments = slices.Replace(p.segments, from, to, stored{n.History, n.Random, n.Base, n.Next, d})
		p.bytes += d.Size
	case from == 0: // retention, which must not move all others; the next growth frees the memory
		p.segments = p.segments[to:]
	default:
		p.segments = slices.Delete(p.segments, from, to)
	}
}

// Extent describes the segments of a partition in the bucket.
type Extent struct {
	Segments int
	Bytes    int64
	// Start is the base of the first segment, and End where the last one ends. Both are -1 without segments.
	Start, End int64
	// Released is the offset below which each node may remove its local segments.
	Released int64
	// Trimmed is the offset below which a user has asked to delete the records. It is forgotten once no
	// segment is below it.
	Trimmed int64
}

func (p *partition) extent() Extent {
	x := Extent{Segments: len(p.segments), Bytes: p.bytes, Start: -1, End: -1, Released: p.released, Trimmed: p.trimmed}
	if x.Segments > 0 {
		x.Start, x.End = p.segments[0].base, p.segments[x.Segments-1].next
	}
	return x
}

// covered returns where the segments end that follow each other from an offset on, looking no further than until.
func (p *partition) covered(from, until int64) int64 {
	for i := p.after(from); i < len(p.segments) && p.segments[i].base <= from && from < until; i++ {
		from = p.segments[i].next
	}
	return from
}

// holds returns the holds that keep all segments, including the retired ones.
func (s *state) holds() []Hold {
	all := map[heldPartition]Hold{}
	add := func(history ID, k Key, base, next int64) {
		if h, found := all[heldPartition{history, k}]; found {
			base, next = min(base, h.From), max(next, h.To)
		}
		all[heldPartition{history, k}] = Hold{History: history, Key: k, From: base, To: next}
	}
	for k, p := range s.partitions {
		for i := range p.segments {
			add(p.segments[i].history, k, p.segments[i].base, p.segments[i].next)
		}
	}
	for n, d := range s.retired {
		if d.Size > 0 { // otherwise it was an orphan, which two stores would keep for each other
			add(n.History, n.Key, n.Base, n.Next)
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b Hold) int { return cmp.Or(cmp.Compare(a.History, b.History), a.Key.compare(b.Key)) })
}

// retiredUntil returns the segments that were retired up to a time, in the order of their retirement.
func (s *state) retiredUntil(ms int64) (list []Entry) {
	for n, d := range s.retired {
		if d.Retired <= ms {
			list = append(list, Entry{n, d})
		}
	}
	slices.SortFunc(list, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.RetiredAt, b.RetiredAt), a.Key.compare(b.Key), cmp.Compare(a.Base, b.Base))
	})
	return list
}
