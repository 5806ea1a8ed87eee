package oncelog

import "time"

// recordClock gives records their timestamps, in ms. time.Now reads two clocks, and would take a
// third of the time of a Send. So recordClock reads only the monotonic one until the millisecond
// is over. The zero value is ready for use.
type recordClock struct {
	read time.Time     // when the wall clock was read last
	left time.Duration // of its millisecond then
	ms   int64
}

// now returns the time of Options.Now, or of the machine if that is nil.
func (c *recordClock) now(given func() time.Time) int64 {
	if given != nil {
		return given().UnixMilli()
	}
	if c.left == 0 || time.Since(c.read) >= c.left {
		c.read = time.Now()
		c.ms, c.left = c.read.UnixMilli(), time.Millisecond-time.Duration(c.read.Nanosecond())%time.Millisecond
	}
	return c.ms
}
