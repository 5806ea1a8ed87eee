package clock

import "time"

// Millis reads the wall clock in ms, for a caller that does so millions of times a second. time.Now would take half of
// the time of a Producer.Send. Millis returns its last result for as long as something cheaper proves that the
// millisecond is not over: the processor's counter, or else the monotonic clock, which is half of time.Now.
//
// The counter is a proof only across a short step forward. It can jump if the thread moves to another processor, and it
// can stand still while a processor sleeps. But falling asleep and waking up take more cycles than such a step.
//
// The zero value is ready for use. A Millis is not safe for concurrent use.
type Millis struct {
	ms   int64
	read time.Time // when the wall clock was read last
	end  time.Time // Before it, the millisecond is not over. It is zero until two calls have come in one millisecond.

	last  uint64 // the counter at the last call
	until uint64 // Below this value of the counter, the millisecond is not over.
}

const (
	// stepCyclesMax is the longest step of the counter that is taken for the time that has passed.
	stepCyclesMax = 4096
	// cycleMax is the longest time for one cycle, because the counter of every processor has at least 500 MHz.
	cycleMax = 2 * time.Nanosecond
)

// Now returns time.Now().UnixMilli().
func (c *Millis) Now() int64 { return c.at(cycles()) }

// at is Now for a value of the counter that was just read.
func (c *Millis) at(counter uint64) int64 {
	step := counter - c.last
	c.last = counter
	if step > 0 && step <= stepCyclesMax && counter < c.until {
		return c.ms
	}
	c.until = 0
	if !c.end.IsZero() {
		if rest := time.Until(c.end); rest > 0 {
			if c.read != c.read.Round(0) { // The time of package synctest has no monotonic reading, and ignores the counter.
				c.until = counter + uint64(rest/cycleMax)
			}
			return c.ms
		}
	}
	now := time.Now()
	c.end = time.Time{}
	if now.UnixMilli() == c.ms {
		// time.Now reads the monotonic clock after the wall clock, and the thread can be stopped between the two. So the
		// rest of the millisecond counts from the previous reading, which is certain to be the earlier one.
		rest := time.Millisecond - time.Duration(now.Nanosecond())%time.Millisecond
		c.end = c.read.Add(rest)
	}
	c.read = now
	c.ms = now.UnixMilli()
	return c.ms
}
