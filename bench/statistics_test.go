package bench

import (
	"math"
	"slices"
	"testing"
	"time"
)

func TestMedian(t *testing.T) {
	for _, c := range []struct {
		samples []float64
		want    Spread
	}{
		{nil, Spread{}},
		{[]float64{3}, Spread{3, 3, 3}},
		{[]float64{4, 2}, Spread{3, 2, 4}},
		{[]float64{9, 1, 5}, Spread{5, 1, 9}},
		{[]float64{1, 100, 2, 3}, Spread{2.5, 1, 100}},
	} {
		before := slices.Clone(c.samples)
		if got := spreadOf(c.samples); got != c.want {
			t.Errorf("spread of %v: %v, want %v", c.samples, got, c.want)
		}
		if !slices.Equal(before, c.samples) {
			t.Errorf("%v was sorted in place: its rounds are paired with others", before)
		}
	}
}

func TestLatency(t *testing.T) {
	h := newHistogram()
	if latencyOf(h) != nil || latencyOf(nil) != nil {
		t.Error("no latencies have a summary")
	}
	for i := 1; i <= 10_000; i++ {
		record(h, time.Duration(i)*time.Microsecond)
	}
	record(h, -time.Second) // the clock was set back
	l := latencyOf(h)
	if l.Count != 10_001 {
		t.Errorf("%d counted, want 10001", l.Count)
	}
	for _, c := range []struct{ got, want float64 }{{l.P50, 5000}, {l.P99, 9900}, {l.P999, 9990}, {l.Max, 10_000}} {
		if math.Abs(c.got/c.want-1) > 0.002 { // three digits
			t.Errorf("got %v µs, want %v", c.got, c.want)
		}
	}
	record(h, 24*time.Hour)
	if got := latencyOf(h).Max; math.Abs(got/float64(latencyMax/time.Microsecond)-1) > 0.002 {
		t.Errorf("a latency beyond the largest counts as %v µs", got)
	}
}
