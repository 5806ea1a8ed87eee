package clock

import (
	"testing"
	"testing/synctest"
	"time"
)

const (
	hour = time.Hour
	day  = 24 * time.Hour
)

// wall is a clock that a test sets. It has no monotonic reading.
type wall struct{ t time.Time }

func newWall() *wall           { return &wall{time.UnixMilli(1_800_000_000_000)} }
func (w *wall) now() time.Time { return w.t }

// live advances the clock for a program that calls Look every 30 seconds.
func (w *wall) live(c *Clock, d time.Duration) {
	for ; d > 0; d -= 30 * time.Second {
		w.t = w.t.Add(min(d, 30*time.Second))
		c.Look()
	}
}

// TestCutoff: the age of a record from the start is the running time since, and each gap
// adds at most a tenth of the age.
func TestCutoff(t *testing.T) {
	for _, test := range []struct {
		name  string
		after func(w *wall, c *Clock)
		age   time.Duration
		old   bool
	}{
		{"lived through", func(w *wall, c *Clock) { w.live(c, day) }, day, true},
		{"a minute less", func(w *wall, c *Clock) { w.live(c, day-time.Minute) }, day, false},
		{"a step forward", func(w *wall, c *Clock) { w.t = w.t.Add(8 * day); w.live(c, 20*hour) }, day, false},
		{"a step forward, and lived through", func(w *wall, c *Clock) { w.t = w.t.Add(8 * day); w.live(c, 22*hour) }, day, true},
		{"a step back", func(w *wall, c *Clock) { w.t = w.t.Add(-8 * day); w.live(c, 7*day) }, day, false},
		{"forward and back", func(w *wall, c *Clock) {
			w.t = w.t.Add(8 * day)
			w.live(c, hour)
			w.t = w.t.Add(-8 * day)
			w.live(c, hour)
		}, day, false},
		{"looked at every hour", func(w *wall, c *Clock) {
			for range 24 {
				w.t = w.t.Add(hour)
				c.Look()
			}
		}, day, true},
		{"away for a month", func(w *wall, c *Clock) {
			spans := c.Spans()
			w.t = w.t.Add(30 * day)
			*c = *New(w.now)
			c.Resume(spans)
			w.live(c, 20*hour)
		}, day, false},
		{"restarted every hour after a step", func(w *wall, c *Clock) {
			w.t = w.t.Add(8 * day)
			for range 20 {
				w.live(c, hour)
				spans := c.Spans()
				*c = *New(w.now)
				c.Resume(spans)
			}
		}, day, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newWall()
			written := w.t.UnixMilli()
			c := New(w.now)
			test.after(w, c)
			if old := c.Cutoff(test.age).IsOld(written); old != test.old {
				t.Errorf("%v old: %v, want %v; spans %v", test.age, old, test.old, c.Spans())
			}
			now := w.t.UnixMilli()
			if c.Cutoff(time.Minute).IsOld(now) {
				t.Error("what is written now is a minute old")
			}
		})
	}
}

// TestCutoff_ClockSetBack: a timestamp in the time that the clock shows twice counts as the
// later one.
func TestCutoff_ClockSetBack(t *testing.T) {
	w := newWall()
	c := New(w.now)
	w.live(c, 10*day)
	w.t = w.t.Add(-5 * day)
	c.Look()
	first := w.t.UnixMilli() // at the moment of the change
	w.live(c, hour)
	written := w.t.UnixMilli()
	w.live(c, hour)
	if c.Cutoff(day).IsOld(written) || c.Cutoff(day).IsOld(first) {
		t.Error("records of the last two hours count as a day old")
	}
	w.t = w.t.Add(-5 * day)
	if before := w.t.Add(-time.Second).UnixMilli(); c.Cutoff(day).IsOld(before) {
		t.Error("a record that was made a second before the clock was set back counts as a day old")
	}
}

// TestCutoff_Monotonic: the machine's clock needs no calls of Look.
func TestCutoff_Monotonic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(nil)
		written := time.Now().UnixMilli()
		time.Sleep(day - time.Second)
		if c.Cutoff(day).IsOld(written) {
			t.Error("a day old a second early")
		}
		time.Sleep(time.Second)
		if !c.Cutoff(day).IsOld(written) {
			t.Error("not a day old after a day")
		}
	})
}

// TestSpans_Bounded: memory is bounded, however often the clock changes.
func TestSpans_Bounded(t *testing.T) {
	w := newWall()
	c := New(w.now)
	for range 3 * spansMax {
		w.t = w.t.Add(hour)
		c.Look()
	}
	if n := len(c.Spans()); n > spansMax {
		t.Errorf("%d spans, at most %d are kept", n, spansMax)
	}
}

// TestSteadyAgo: no correction, earlier run or step of the clock makes a stamp in steady time old.
func TestSteadyAgo(t *testing.T) {
	w := newWall()
	right := New(w.now)
	right.Resume(nil)
	reading := right.Reading()
	w.t = w.t.Add(-400 * day)
	c := New(w.now)
	stamp := c.Steady()
	c.Resume(UnknownPast())
	c.Compare([]Peer{{Reading: reading}, {Reading: reading}}, 2)
	for range 20 {
		w.t = w.t.Add(400 * day)
		c.Look()
		w.t = w.t.Add(-400 * day)
		c.Look()
	}
	w.live(c, 21*hour) // The first step counts for a tenth.
	if stamp <= c.SteadyAgo(day) {
		t.Errorf("a day old after 21 hours; spans %v", c.steady)
	}
	w.live(c, hour)
	if stamp > c.SteadyAgo(day) {
		t.Errorf("not a day old after 22 hours and a gap; spans %v", c.steady)
	}
}
