package clock

import (
	"math"
	"time"
)

// State that exists only in memory, such as the last use of a producer, is stamped with steady time. Steady time is
// counted in ms from New, never goes back, and does not depend on Resume or Compare. Wall time would not do, because
// a node loads that state before it can know that its clock is behind. Its stamps would then be old by the clocks of
// the majority.
//
// On the machine's clock, steady time is running time. A clock function has no monotonic reading, so a gap in it may
// have been running time. Steady time then skips the gap, which counts in part as it does for Cutoff.

// Steady returns the steady time.
func (c *Clock) Steady() int64 { return c.SteadySpan().To }

// Instant is a reading of the machine's clock, as the time since origin. Every append converts one, and subtracting
// two values of time.Time would cost it several times as much.
type Instant time.Duration

var origin = time.Now()

// InstantOf returns the Instant of a result of time.Now.
func InstantOf(t time.Time) Instant { return Instant(t.Sub(origin)) }

// SteadyAt returns the steady time at a recent reading, without reading the machine's clock again. With a
// clock function it is the same as Steady.
func (c *Clock) SteadyAt(at Instant) int64 {
	if c.machine {
		return int64(at-c.first) / int64(time.Millisecond)
	}
	return c.Steady()
}

// SteadySpan returns the steady time since its last gap. The span ends now.
func (c *Clock) SteadySpan() Span {
	if c.machine {
		return Span{math.MinInt64, c.Lived()}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookLocked()
	return c.steady[len(c.steady)-1]
}

// SteadyAgo returns the steady time up to which stamps have reached an age. The other nodes of a cluster have no part in it.
func (c *Clock) SteadyAgo(age time.Duration) int64 {
	if c.machine {
		return c.Lived() - age.Milliseconds()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookLocked()
	return ago(c.steady, age)
}

// liveLocked adds a gap, which may be 0, and then running time.
func (c *Clock) liveLocked(gap, lived int64) {
	if gap > 0 {
		from := c.steady[len(c.steady)-1].To + gap
		c.steady = withoutOldest(append(c.steady, Span{from, from}))
	}
	c.steady[len(c.steady)-1].To += lived
	c.lived += lived
}
