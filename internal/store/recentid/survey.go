package recentid

import (
	"cmp"
	"slices"
	"time"
)

// Survey is the result of the first of two passes over the recent records of a topic. That pass finds the last stamp of
// each run, so that the second one can skip the expired ids, and needs no memory but the table. The zero value is ready
// for use.
type Survey struct {
	runs map[uint64]*run
}

type run struct {
	began  int64 // the running time of its first stamp
	lived  int64 // and that of its last one
	count  int
	ranges map[int32]*Range
}

// Range is the part of a partition that has the originals of one run.
type Range struct {
	Run       uint64
	Partition int32
	From, To  int64 // To is exclusive
}

// Note adds an original. Those of one partition must come in their order.
func (s *Survey) Note(partition int32, o Original) {
	r := s.runs[o.Run]
	if r == nil {
		if s.runs == nil {
			s.runs = map[uint64]*run{}
		}
		r = &run{began: o.Lived, ranges: map[int32]*Range{}}
		s.runs[o.Run] = r
	}
	r.began = min(r.began, o.Lived)
	r.lived = max(r.lived, o.Lived)
	r.count++
	in := r.ranges[partition]
	if in == nil {
		in = &Range{Run: o.Run, Partition: partition, From: o.Offset}
		r.ranges[partition] = in
	}
	in.To = o.Offset + 1
}

// Age returns the time in ms that has certainly passed since a stamp that was noted.
func (s *Survey) Age(stamp Stamp) int64 { return s.runs[stamp.Run].lived - stamp.Lived }

// Estimate returns how many ids are within a window, if each run has sent at a steady rate.
func (s *Survey) Estimate(window time.Duration) (n int) {
	for _, r := range s.runs {
		share := float64(window.Milliseconds()) / float64(max(r.lived-r.began, 1))
		n += int(float64(r.count) * min(share, 1))
	}
	return n
}

// Ranges returns what the second pass must read. The newest run comes first, because an id that was used again after
// its window must have the place of its last original.
func (s *Survey) Ranges() []Range {
	var all []Range
	for _, r := range s.runs {
		for _, in := range r.ranges {
			all = append(all, *in)
		}
	}
	slices.SortFunc(all, func(a, b Range) int {
		return cmp.Or(cmp.Compare(b.Run, a.Run), cmp.Compare(a.Partition, b.Partition))
	})
	return all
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
