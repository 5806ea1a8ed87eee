package clock

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Cutoff decides which timestamps have reached an age.
//
// One time is enough for that unless the clock was set back, as it is whenever a machine boots in 1970 or at the date of
// its image. Timestamps from before the time came are low but young. If they lowered the cutoff, nothing would ever
// expire on a machine that boots often. So a span that is within the age protects only the times that it has shown or
// skipped, and those near them. Such a time is called stray if it was more than the age behind when the clock showed it.
//
// That has two consequences for callers:
//
//   - The greatest timestamp of many records can hide a young one. See IsDoubtful.
//   - Each boot may show the same times again, so a stray timestamp may never become old. Its owner must replace it with
//     the present time, or find a later event that is old. See IsStray.
//
// Correcting the clock instead would avoid both. But a single machine cannot know whether its clock is behind now or was
// ahead before, and the timestamps of its clients would stay as they are.
type Cutoff struct {
	// Certain is the time up to which all timestamps are old, in ms. No young record has such a timestamp.
	Certain int64

	latest int64  // Timestamps up to it are old, unless they are in young.
	ahead  []Span // The same holds for these times, which the clock has shown before it was set back.
	young  []Span
	stray  []Span // They are within young.
}

const (
	// SaveInterval is how often the owner of a clock saves its spans.
	SaveInterval = 10 * time.Minute
	// tail is how long a span may have lasted beyond its end before a crash, in ms.
	tail = int64(SaveInterval/time.Millisecond) + slack
)

// At returns the cutoff of a clock that was never set back.
func At(ms int64) Cutoff { return Cutoff{Certain: ms, latest: ms} }

// IsOld reports whether a timestamp in ms has reached the age.
func (c Cutoff) IsOld(ms int64) bool {
	if ms <= c.Certain {
		return true
	}
	return (ms <= c.latest || contains(c.ahead, ms)) && !contains(c.young, ms)
}

// IsOlder reports whether a timestamp in ms has exceeded the age.
func (c Cutoff) IsOlder(ms int64) bool { return ms < math.MaxInt64 && c.IsOld(ms) && c.IsOld(ms+1) }

// IsProtected reports whether a timestamp would be old, if a clock that was behind had not shown it within the age.
func (c Cutoff) IsProtected(ms int64) bool { return c.IsDoubtful(ms) && contains(c.young, ms) }

// IsStray reports whether that clock was behind by more than the age. Other protected timestamps are best left as they
// are, because they are noticed only when they have nearly reached the age.
func (c Cutoff) IsStray(ms int64) bool { return c.IsProtected(ms) && contains(c.stray, ms) }

// IsDoubtful reports whether records with this greatest timestamp may be old, or may include a protected one. Only the time
// of their last write can decide that.
func (c Cutoff) IsDoubtful(greatest int64) bool { return c.Certain < greatest && greatest <= c.latest }

// HasStrays reports whether any timestamp can be stray.
func (c Cutoff) HasStrays() bool { return c.latest > c.Certain }

// IsSimple reports whether Certain alone decides.
func (c Cutoff) IsSimple() bool { return !c.HasStrays() && len(c.ahead) == 0 }

func contains(spans []Span, ms int64) bool {
	return slices.ContainsFunc(spans, func(s Span) bool { return s.From <= ms && ms <= s.To })
}

// Cutoff returns the cutoff for an age in running time. Each gap counts for at most a tenth of age. In a cluster a
// majority of the clocks decides, but the stray times of every node are protected.
func (c *Clock) Cutoff(age time.Duration) Cutoff {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookLocked()
	now := c.Correct(c.last.UnixMilli())
	byWall := now - age.Milliseconds()
	cutoff := At(min(c.quorum.decide(c.spans, func(spans []Span) int64 { return ago(spans, age) }), byWall))
	isSetBack := wasSetBack(c.spans) || slices.ContainsFunc(c.quorum.peers, func(p Peer) bool { return wasSetBack(p.spans()) })
	if !isSetBack || age < time.Millisecond || cutoff.Certain == never {
		return cutoff
	}

	var shown []youngSpan // by all clocks
	var young []Span      // the same, merged for each clock
	var past []Span       // those of them that lie before the present of their clock
	latest := c.quorum.decide(c.spans, func(spans []Span) int64 {
		present := spans[len(spans)-1].To
		own := youngTimes(spans, age, present)
		times := merge(own)
		i := slices.IndexFunc(times, func(s Span) bool { return present <= s.To })
		shown = append(shown, own...)
		young = append(young, times...)
		past = append(past, times[:i]...)
		return times[i].From - 1
	})
	cutoff.latest = max(min(latest, byWall), cutoff.Certain)
	// The margin covers time that no node has recorded, and other machines without the time.
	withMargin := func(s Span) Span {
		margin := max(cutoff.latest-s.To, 0) / gapShare
		return Span{s.From - margin, s.To + margin}
	}
	for _, s := range young {
		if s.To < cutoff.latest {
			cutoff.young = append(cutoff.young, withMargin(s))
		}
	}
	for _, s := range past { // A span can begin before latest and end after it.
		if s.To >= cutoff.latest {
			cutoff.young = append(cutoff.young, s)
		}
	}
	var strays []youngSpan
	for _, s := range shown {
		if s.To+s.aged < cutoff.latest {
			strays = append(strays, s)
		}
	}
	for _, s := range merge(strays) {
		cutoff.stray = append(cutoff.stray, withMargin(s))
	}

	// If the time never comes, what was written before the boot must still expire. The times that the clock is about
	// to show again are left out, because a caller may keep the cutoff for a while.
	soon := now + age.Milliseconds() + tail
	for _, s := range c.spans {
		if s.To+tail > soon {
			cutoff.ahead = append(cutoff.ahead, Span{max(s.From, soon), s.To + tail})
		}
	}
	if len(cutoff.ahead) > 0 {
		for _, s := range append(young, merge(youngTimes(c.spans, age, math.MaxInt64))...) {
			cutoff.young = append(cutoff.young, Span{max(s.From, soon), s.To})
		}
	}
	return cutoff
}

func wasSetBack(spans []Span) bool {
	for i := 1; i < len(spans); i++ {
		if spans[i].From < spans[i-1].To {
			return true
		}
	}
	return false
}

// youngSpan has times that a clock has shown or skipped.
type youngSpan struct {
	Span
	aged int64 // ms that have counted since
}

// youngTimes returns the times that a clock has shown or skipped within an age. The clock may have been right up to the
// time trusted.
func youngTimes(spans []Span, age time.Duration, trusted int64) (young []youngSpan) {
	gaps := gapsOf(spans, trusted)
	left := age.Milliseconds()
	gapMax := left / gapShare
	for i := len(spans) - 1; left > 0; i-- {
		s := spans[i]
		from := gaps[i].from
		aged := age.Milliseconds() - left
		if i == 0 || left <= s.To-s.From {
			from, left = s.To-left+1, 0
		} else {
			left -= s.To - s.From
			counted := min(gaps[i].skipped, gapMax)
			if left <= counted {
				from = s.From - left + 1
			}
			left -= counted
		}
		young = append(young, youngSpan{Span{from, s.To + tail}, aged})
	}
	return young
}

// merge returns the same times as ascending spans that do not overlap. It sorts its argument.
func merge(spans []youngSpan) (merged []Span) {
	slices.SortFunc(spans, func(a, b youngSpan) int { return cmp.Compare(a.From, b.From) })
	for _, s := range spans {
		if n := len(merged); n > 0 && s.From <= merged[n-1].To {
			merged[n-1].To = max(merged[n-1].To, s.To)
		} else {
			merged = append(merged, s.Span)
		}
	}
	return merged
}

// gap is the step of a clock to the start of a span.
type gap struct {
	from    int64 // The times from here to the span are new.
	skipped int64 // how much time may have passed that no span has
}

// gapsOf returns the gap before each span. A clock that was set back skips nothing until it has passed the time at which
// that happened. All its steps until then are one gap, less the running time. But the clock was probably ahead then if
// that time is above trusted, and further away than the step is long. Such a step counts.
func gapsOf(spans []Span, trusted int64) []gap {
	type peak struct{ time, lived int64 }
	var peaks []peak // the times from which the clock was set back, and which it has not passed again; descending
	var lived int64  // from the end of the first span to the start of the current one
	gaps := make([]gap, len(spans))
	for i := 1; i < len(spans); i++ {
		s, before := spans[i], spans[i-1].To
		g := gap{from: min(before+1, s.From), skipped: skippedBefore(spans, i)}
		if s.From < before {
			peaks = append(peaks, peak{before, lived})
		}
		for len(peaks) > 0 && peaks[len(peaks)-1].time <= s.To {
			p := peaks[len(peaks)-1]
			peaks = peaks[:len(peaks)-1]
			g.from = min(p.time+1, s.From)
			g.skipped = min(g.skipped, max(s.From-p.time-(lived-p.lived), 0))
		}
		if n := len(peaks); n > 0 {
			wasAhead := peaks[n-1].time > trusted && peaks[n-1].time-s.From > g.skipped
			if !wasAhead {
				g.skipped = 0
			}
		}
		gaps[i] = g
		lived += s.To - s.From
	}
	return gaps
}
