package timeline

import (
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestMeter_ShowsAStallAndSkipsPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []Second
		m := New(LongRun, func(s Second) { got = append(got, s) })
		work := func(n int, latency time.Duration) {
			for i := range n {
				time.Sleep(latency)
				m.Add(i, 2, 1000, latency)
			}
		}
		m.During(func() {
			time.Sleep(time.Millisecond) // No operation ends together with a second.
			work(50, 10*time.Millisecond)
		})
		time.Sleep(time.Minute)
		m.During(func() {
			work(49, 10*time.Millisecond)
			work(1, 1500*time.Millisecond)
			time.Sleep(700 * time.Millisecond)
		})
		want := []Second{
			{Number: 1, Rate: 198, MBps: 0.099, P50: 10_000, P99: 10_000, Max: 10_000},
			{Number: 2},
			{Number: 3, Rate: 2, MBps: 0.001, P50: 1_500_000, P99: 1_500_000, Max: 1_500_000},
		}
		if len(got) != len(want) {
			t.Fatalf("got %v, want %v", got, want)
		}
		isNear := func(a, b float64) bool { return math.Abs(a-b) <= b/100 }
		for i, w := range want {
			if g := got[i]; g.Number != w.Number || !isNear(g.Rate, w.Rate) || !isNear(g.MBps, w.MBps) || !isNear(g.P99, w.P99) || !isNear(g.Max, w.Max) {
				t.Errorf("got %+v, want %+v", g, w)
			}
		}
	})
}

func TestMeter_ShortRunHasNone(t *testing.T) {
	m, worked := New(LongRun-1, nil), false
	m.During(func() { worked = true })
	m.Add(0, 1, 1, 1)
	if !worked || m != nil {
		t.Errorf("the work has run: %v; the meter is %v", worked, m)
	}
}
