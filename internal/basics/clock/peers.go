package clock

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// In a cluster, the clock of one node must not decide what is deleted on all nodes. The nodes therefore
// exchange readings of their clocks, and two rules apply:
//
//   - Something has reached an age only if it has on the clocks of a majority.
//   - A clock that is behind the majority is corrected, because what the node stamps with its time would
//     expire early. A clock that is ahead is not corrected, because its stamps only expire late.

const (
	// readingSpansMax is the largest number of spans in a Reading.
	readingSpansMax = 32
	// correctionMin is the smallest difference that is corrected. Smaller ones are normal between machines.
	correctionMin = 5 * time.Second
	// correctionStep is the smallest change of a correction, so that delays of messages do not move the time.
	correctionStep = time.Second
	// never is a time before all timestamps, to which an age can still be added.
	never = math.MinInt64 / 2
)

// Reading is what a node reports of its clock.
type Reading struct {
	Now int64 `json:"now"` // uncorrected wall time in ms
	// Spans is empty until the node has read the spans of its earlier runs.
	Spans []Span `json:"spans,omitempty"`
}

// Peer is the last reading of another voting node.
type Peer struct {
	Reading *Reading      // nil: the node has not been heard yet
	Elapsed time.Duration // since the reading arrived
}

// Ahead returns how far the clock of the peer is ahead of a wall time in ms. A reading that was delayed
// makes the result too low, and never too high.
func (p Peer) Ahead(now int64) time.Duration {
	return time.UnixMilli(p.Reading.Now).Add(p.Elapsed).Sub(time.UnixMilli(now))
}

func (p Peer) spans() []Span {
	if p.Reading == nil {
		return nil
	}
	return p.Reading.Spans
}

// quorum is the argument of the last call of Compare. It is never modified.
type quorum struct {
	peers    []Peer
	majority int
}

// UnknownPast returns the spans for Resume on a node that does not know when its cluster has run. All
// earlier time is a gap, until Compare finds a peer that knows.
func UnknownPast() []Span { return []Span{{From: math.MinInt64}} }

func hasPast(spans []Span) bool { return len(spans) > 0 && spans[0].To != 0 }

// Reading returns the reading for the other nodes.
func (c *Clock) Reading() *Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookLocked()
	r := &Reading{Now: c.last.UnixMilli()}
	if c.resumed {
		r.Spans = withLargestGaps(c.spans, readingSpansMax)
	}
	return r
}

// withLargestGaps returns a copy with at most n spans, in which the shortest gaps are closed.
func withLargestGaps(spans []Span, n int) []Span {
	if len(spans) <= n {
		return slices.Clone(spans)
	}
	gapBefore := func(i int) int64 { return max(spans[i].From-spans[i-1].To, spans[i-1].To-spans[i].From) }
	var starts []int
	for i := 1; i < len(spans); i++ {
		starts = append(starts, i)
	}
	slices.SortStableFunc(starts, func(a, b int) int { return cmp.Compare(gapBefore(b), gapBefore(a)) })
	kept := []Span{spans[0]}
	for i := 1; i < len(spans); i++ {
		if last := &kept[len(kept)-1]; slices.Contains(starts[:n-1], i) {
			kept = append(kept, spans[i])
		} else {
			last.From, last.To = min(last.From, spans[i].From), spans[i].To
		}
	}
	return kept
}

// Compare makes the clock follow the rules of a cluster, in which majority nodes decide. Nodes of a
// release that reports no readings must be left out of peers; the others then decide without them.
func (c *Clock) Compare(peers []Peer, majority int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookLocked()
	c.quorum = quorum{peers, min(majority, len(peers)+1)}
	now, offsets := c.last.UnixMilli(), []time.Duration{0}
	for _, p := range peers {
		if p.Reading == nil {
			continue
		}
		offsets = append(offsets, p.Ahead(now))
		if c.resumed && !hasPast(c.spans) && hasPast(p.Reading.Spans) && max(p.Reading.Now-now, now-p.Reading.Now) <= slack {
			c.spans = slices.Clone(p.Reading.Spans)
			current := &c.spans[len(c.spans)-1]
			current.From, current.To = min(current.From, now), now
		}
	}
	slices.Sort(offsets)
	switch behind := offsets[min(majority, len(offsets))-1]; {
	case len(offsets) < c.quorum.majority && behind < c.Correction():
		// Too few voters were heard to lower the correction, as after a change of the members.
	case behind < correctionMin:
		c.correction.Store(0)
	case (behind - c.Correction()).Abs() >= correctionStep:
		c.correction.Store(int64(behind))
	}
	c.floor.Store(now + (c.Correction() - correctionMin).Milliseconds())
}

// Correction returns how far the wall clock is behind that of the cluster, or 0.
func (c *Clock) Correction() time.Duration { return time.Duration(c.correction.Load()) }

// Correct returns the corrected time for a reading of the wall clock, in ms. If the wall clock was set back
// since the last call of Compare, the time stands still until the next one. Correct takes no lock.
func (c *Clock) Correct(wall int64) int64 {
	if floor := c.floor.Load(); floor != 0 {
		return max(wall+c.Correction().Milliseconds(), floor)
	}
	return wall
}

// Time returns the corrected wall time. It takes no lock, unless New had a clock function.
func (c *Clock) Time() time.Time {
	if !c.machine { // The result may become a timestamp, so Cutoff must know of a step before it.
		c.Look()
	}
	t := c.now()
	if corrected := c.Correct(t.UnixMilli()); corrected != t.UnixMilli() {
		return time.UnixMilli(corrected)
	}
	return t
}

// decide returns the latest time that has reached an age on the clocks of a majority, given this node's own spans and
// the function that finds that time for one clock.
func (q quorum) decide(own []Span, ago func([]Span) int64) int64 {
	if len(q.peers) == 0 {
		return ago(own)
	}
	times := append(make([]int64, 0, 16), ago(own))
	for _, p := range q.peers {
		if len(p.spans()) == 0 {
			times = append(times, never)
		} else {
			times = append(times, ago(p.spans()))
		}
	}
	slices.Sort(times)
	return times[len(times)-q.majority]
}
