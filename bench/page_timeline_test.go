package bench

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestPage_OverTime(t *testing.T) {
	r := reportOf(1, 2, 3)
	one := &r.Results[0]
	one.Latency = &Latency{P50: 100, P99: 900, P999: 5000, Max: 9000}
	one.Percentiles = map[float64]float64{50: 100, 99: 900, 99.9: 5000}
	for i, rate := range []float64{4000, 0, 2000} {
		one.Timeline = append(one.Timeline, Second{Number: i + 1, Rate: rate, P99: rate / 10, Max: rate * 40})
	}
	charts := timeCharts(r)
	if len(charts) != 2 || len(charts[0].lines[0].points) != 3 || len(charts[1].lines[0].points) != 2 {
		t.Fatalf("want the rate of three seconds, and the latency of two: %+v", charts)
	}
	if longest := charts[1].lines[1]; longest.name != "longest" || longest.points[0].y != 160_000 {
		t.Errorf("the chart does not show the stall: %+v", longest)
	}
	rate := &charts[0]
	rate.findRange()
	if rate.y(0) != chartBottom || math.Abs(rate.y(2000)-(rate.y(0)+rate.y(4000))/2) > 1e-6 || math.Abs(rate.x(2)-(rate.x(1)+rate.x(3))/2) > 1e-6 {
		t.Error("the axes of the throughput are not linear")
	}
	page := string(pageOf(t, &Page{Report: r}))
	for _, want := range []string{"<h2>Over time</h2>", "latency by percentile</h3>", "<title>oncelog, 99.9: 5.00 ms</title>"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

// The limit of bytes ends these rounds at once, so only the plan makes the run a long one.
func TestRounds_OnlyTheEngineFeedsTheTimeline(t *testing.T) {
	c, err := Config{Workload: Append, Level: "os", Length: time.Hour, Rounds: 1, Warmup: 1, Bytes: 256 << 10, Limits: true}.Normalize()
	if err != nil {
		t.Fatal(err)
	}
	c.isRun = true
	c.pace = pace{least: c.Rounds, until: time.Now().Add(time.Hour)}
	all, err := runRounds(t.Context(), &c, c.appendSides(t.TempDir())...)
	if err != nil {
		t.Fatal(err)
	}
	if c.another([]round{{others: 1}}, time.Now()) {
		t.Error("a disturbed round would be replaced, although its seconds were shown")
	}
	meter := all[0].meter
	for len(all[0].seconds) == 0 {
		meter.During(func() { time.Sleep(100 * time.Millisecond) })
	}
	if s := all[0].seconds[0]; s.Rate <= 0 || s.Rate > float64(all[0].samples[0].ops) || s.P99 <= 0 || all[1].meter != nil {
		t.Errorf("the first second is %+v, and the engine has made %d appends", s, all[0].samples[0].ops)
	}
}
