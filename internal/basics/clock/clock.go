// Package clock measures ages in time during which the program was running. A change of
// the wall clock, a suspended machine and a stopped program cause gaps. A gap counts only
// in part, so that a single step of the clock never makes all data old.
package clock

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// gapShare limits what one gap adds to an age: 1/gapShare of the requested age.
	gapShare = 10
	// slack is the smallest difference between wall clock and running time that counts as
	// a gap, in ms. Smaller differences are normal corrections of a clock.
	slack = 60_000
	// spansMax is the largest number of spans. Beyond it the oldest span is dropped, and
	// all time before the next one counts as running time.
	spansMax = 1024
)

// Span is a range of wall time without a gap, in ms.
type Span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// Clock is a wall clock that remembers its gaps. It is safe for concurrent use.
type Clock struct {
	now     func() time.Time
	machine bool // now is the machine's clock, whose readings are monotonic
	began   time.Time
	first   Instant // of began

	correction atomic.Int64 // see Correction
	floor      atomic.Int64 // the earliest result of Correct; 0 until Compare is called

	mu      sync.Mutex // leaf
	resumed bool       // Resume was called
	quorum  quorum     // zero unless the clock is that of a node of a cluster
	lived   int64      // running time since New, in ms; used unless now is the machine's clock
	last    time.Time  // reading at the last update
	spans   []Span     // oldest first; the last one is current
	steady  []Span     // the same in steady time, for this run only; used unless now is the machine's clock
}

// New returns a clock without gaps in the past. If now is nil, it uses the machine's
// clock.
func New(now func() time.Time) *Clock {
	machine := now == nil
	if machine {
		now = time.Now
	}
	t := now()
	return &Clock{now: now, machine: machine, began: t, first: InstantOf(t), last: t, spans: []Span{{math.MinInt64, t.UnixMilli()}},
		steady: []Span{{math.MinInt64, 0}}}
}

// Resume continues with the spans of an earlier run. The time between its end and now is
// a gap if it is longer than a minute. Without spans Resume changes none. Only the first call
// counts, so that a node of a cluster keeps its clock when it opens its store again.
func (c *Clock) Resume(earlier []Span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	again := c.resumed
	if c.resumed = true; again || len(earlier) == 0 {
		return
	}
	now := c.spans[len(c.spans)-1].To
	c.spans = slices.Clone(earlier)
	if last := &c.spans[len(c.spans)-1]; last.To <= now && now-last.To <= slack {
		last.To = now
	} else {
		c.spans = append(c.spans, Span{now, now})
	}
	c.spans[0].From = math.MinInt64
	c.spans = withoutOldest(c.spans)
}

// Spans returns the spans for Resume in the next run.
func (c *Clock) Spans() []Span {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookLocked()
	return slices.Clone(c.spans)
}

// Now returns the corrected wall time in ms.
func (c *Clock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookLocked()
	return c.Correct(c.last.UnixMilli())
}

// Since returns the wall time at which the current span began. It changes with every gap.
func (c *Clock) Since() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookLocked()
	return c.spans[len(c.spans)-1].From
}

// Lived returns the running time since New, in ms. Changes of the wall clock do not
// affect it.
func (c *Clock) Lived() int64 {
	if c.machine {
		return time.Since(c.began).Milliseconds() // Unlike time.Now, it reads only the monotonic clock.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookLocked()
	return c.lived
}

// Look compares the wall clock with the running time. It is needed only if New had a
// clock function: then more than a minute between two calls of any method counts as a
// gap.
func (c *Clock) Look() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookLocked()
}

func (c *Clock) lookLocked() {
	now := c.now()
	wall, lived := now.UnixMilli(), now.Sub(c.last).Milliseconds()
	if !c.machine { // the difference may be a change of the clock
		lived = min(max(lived, 0), slack)
	}
	c.last = now
	current := &c.spans[len(c.spans)-1]
	if gap := wall - current.To - lived; gap > slack || gap < -slack {
		if !c.machine { // how much of it was running time is unknown
			lived = min(lived, slack/gapShare)
		}
		c.spans = withoutOldest(append(c.spans, Span{wall - lived, wall}))
		c.liveLocked(skippedBefore(c.spans, len(c.spans)-1), lived)
		return
	}
	c.liveLocked(0, max(wall-current.To, 0))
	current.From, current.To = min(current.From, wall), wall
}

// setBackMax is the number of further spans that withoutOldest may drop.
const setBackMax = 8

// withoutOldest drops the spans beyond spansMax, in place. The first span stands for all earlier time, so it should not
// be one of a clock that was set back. The step from 1970 to the present would then make every timestamp young.
func withoutOldest(spans []Span) []Span {
	if n := len(spans) - spansMax; n > 0 {
		reached := spans[0].To
		if i := slices.IndexFunc(spans[n:n+setBackMax], func(s Span) bool { return s.To >= reached }); i > 0 {
			n += i
		}
		spans = append(spans[:0], spans[n:]...)
		spans[0].From = math.MinInt64
	}
	return spans
}

// skippedBefore returns the wall time that was skipped before a span other than the first. A clock that only returns
// to where it was before the previous step skips nothing. Otherwise a machine that gets its time after each boot would
// make all data old in ten boots.
func skippedBefore(spans []Span, i int) int64 {
	reached := spans[i-1].To
	if i > 1 {
		reached = max(reached, spans[i-2].To)
	}
	return max(spans[i].From-reached, 0)
}

// ago returns the time up to which all timestamps of one clock have reached an age, at the end of its last span. Each
// gap counts for at most a tenth of age.
func ago(spans []Span, age time.Duration) int64 {
	left := age.Milliseconds()
	gapMax := left / gapShare
	// A clock that was set back shows the same time twice, so a timestamp may be from any span, and must be old by each of
	// them. That includes a timestamp from before the start of a span, because records are stamped before they are appended.
	least := int64(math.MaxInt64)
	for i := len(spans) - 1; ; i-- {
		s := spans[i]
		least = min(least, s.To-left)
		if i == 0 || left <= s.To-s.From {
			return least
		}
		left -= s.To - s.From
		gap := min(skippedBefore(spans, i), gapMax)
		if left <= gap {
			return least
		}
		left -= gap
	}
}
