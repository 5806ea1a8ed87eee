package clock

import (
	"math"
	"testing"
	"testing/synctest"
	"time"
)

// checkMillis compares a result of now with the wall clock before and after it.
func checkMillis(t *testing.T, now func() int64) {
	t.Helper()
	before := time.Now().UnixMilli()
	got := now()
	after := time.Now().UnixMilli()
	if got < before || got > after {
		t.Fatalf("the clock has %d between %d and %d", got, before, after)
	}
}

func TestMillis_RealTime(t *testing.T) {
	var c Millis
	for i := range 200_000 {
		if i%10_000 == 0 {
			time.Sleep(700 * time.Microsecond)
		}
		checkMillis(t, c.Now)
	}
}

// The thread can be stopped between the two readings of time.Now, so the monotonic one can be late by any time. The
// millisecond's end must therefore count from a reading before the call.
func TestMillis_LateMonotonicReading(t *testing.T) {
	for checked := 0; checked < 100; {
		var c Millis
		c.Now()
		before := time.Now()
		c.Now()
		if c.end.IsZero() {
			continue // The two calls came in different milliseconds.
		}
		checked++
		rest := time.UnixMilli(c.ms + 1).Sub(c.read)
		if late := c.end.Sub(before) - rest; late > 0 {
			t.Fatalf("the rest of the millisecond counts from %v after the start of the call", late)
		}
	}
}

func TestMillis_VirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Millis
		counter := uint64(0)
		for _, step := range []time.Duration{0, 1, 1, 999_997, 1, 700 * time.Microsecond, 700 * time.Microsecond, 599_999, 1, 1, 1, time.Hour} {
			time.Sleep(step)
			counter++
			checkMillis(t, func() int64 { return c.at(counter) })
		}
	})
}

// A millisecond passes while the counter does something else than count it.
func TestMillis_WrongCounter(t *testing.T) {
	for name, step := range map[string]uint64{
		"stands still":          0,
		"stands still in sleep": stepCyclesMax + 1,
		"jumps back":            math.MaxUint64,
		"jumps far back":        math.MaxUint64 - 1<<30,
		"jumps far forward":     1 << 50,
	} {
		t.Run(name, func(t *testing.T) {
			var c Millis
			counter := uint64(1 << 40)
			for range 10 {
				for c.until < counter+2*stepCyclesMax { // This ends when the counter is trusted for a while.
					counter += stepCyclesMax + 1
					c.at(counter)
				}
				time.Sleep(time.Millisecond)
				counter += step
				checkMillis(t, func() int64 { return c.at(counter) })
			}
		})
	}
}
