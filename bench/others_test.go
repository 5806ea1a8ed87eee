package bench

import (
	"runtime"
	"slices"
	"testing"
	"time"
)

// TestBusyTime reads the example of proc(5).
func TestBusyTime(t *testing.T) {
	const example = "cpu 10132153 290696 3084719 46828483 16683 0 25195 0 175628 0\ncpu0 1393280 32966 572056 13343292 6130 0 17875 0 23933 0\n"
	if got, want := busyTime(example), (10132153+290696+3084719+25195)*10*time.Millisecond; got != want {
		t.Errorf("%v, want %v", got, want)
	}
	for _, text := range []string{"", "cpu", "intr 1 2 3 4 5 6 7 8 9"} {
		if got := busyTime(text); got != 0 {
			t.Errorf("%q: %v", text, got)
		}
	}
}

// TestOthersSince measures a process beside this one, and this process alone.
func TestOthersSince(t *testing.T) {
	start := time.Now()
	before := processors{busy: time.Hour, own: time.Minute, at: start}
	cores := time.Duration(runtime.NumCPU())
	for _, c := range []struct {
		busy, own time.Duration
		want      float64
	}{
		{0, 0, 0},
		{cores * time.Second, 0, 1},
		{cores * time.Second, cores * time.Second / 4, 0.75},
		{cores * time.Second / 2, cores * time.Second, 0}, // the clocks differ
	} {
		after := processors{busy: before.busy + c.busy, own: before.own + c.own, at: start.Add(time.Second)}
		if got := after.othersSince(before); got < c.want-0.001 || got > c.want+0.001 {
			t.Errorf("%v busy, %v own: %v, want %v", c.busy, c.own, got, c.want)
		}
	}
	if got := (processors{at: start.Add(time.Second)}).othersSince(processors{at: start}); got != 0 {
		t.Errorf("without the times of the system: %v", got)
	}
}

// TestAnother checks how many rounds are measured, with this share of the processors used by
// others in each.
func TestAnother(t *testing.T) {
	for _, c := range []struct {
		name   string
		others []float64 // the last one repeats
		least  int
		left   time.Duration
		want   int
	}{
		{"calm", []float64{0.1}, 3, time.Hour, 3},
		{"one disturbed", []float64{0.1, 0.5, 0.1}, 3, time.Hour, 4},
		{"always disturbed", []float64{0.9}, 3, time.Hour, 6},
		{"always disturbed, no time", []float64{0.9}, 3, -time.Second, 3},
		{"calm, no time", []float64{0}, 1, -time.Second, 1},
		{"no pace", []float64{0.9}, 0, -time.Hour, 3},
	} {
		config := Config{Rounds: 3, pace: pace{least: c.least, until: time.Now().Add(c.left)}}
		var done []round
		for config.another(done, time.Now()) {
			done = append(done, round{others: c.others[min(len(done), len(c.others)-1)]})
		}
		if len(done) != c.want {
			t.Errorf("%s: %d rounds, want %d", c.name, len(done), c.want)
		}
	}
}

func TestCalmest(t *testing.T) {
	var done []round
	for _, others := range []float64{0.9, 0.1, 0.5, 0.1, 0.1} {
		done = append(done, round{others: others})
	}
	var got []float64
	for _, r := range calmest(done, 4) {
		got = append(got, r.others)
	}
	if want := []float64{0.1, 0.5, 0.1, 0.1}; !slices.Equal(got, want) || len(calmest(done, 9)) != 5 {
		t.Errorf("%v, want %v", got, want)
	}
}

// TestGoal_Disturbed checks that a missed goal is not judged on a busy machine, unless it is
// about something that is counted.
func TestGoal_Disturbed(t *testing.T) {
	yes, no := true, false
	for _, c := range []struct {
		metric Metric
		value  float64
		others float64
		holds  *bool
	}{
		{unitMilliseconds, 1, 0.9, &yes},
		{unitMilliseconds, 3, 0.1, &no},
		{unitMilliseconds, 3, 0.9, nil},
		{unitWritten, 3, 0.9, &no},
	} {
		g := goal{id: "g", metric: c.metric, bound: atMost(2)}
		all := []series{{namedSide: namedSide{name: "engine"}, samples: []sample{{value: c.value, others: c.others}}}}
		r := g.row(all, false)
		if (r.Holds == nil) != (c.holds == nil) || r.Disturbed != (c.holds == nil) || r.Holds != nil && *r.Holds != *c.holds {
			t.Errorf("%v %s with %v: holds %v, disturbed %t", c.value, c.metric, c.others, r.Holds, r.Disturbed)
		}
	}
}

func TestAllowedBusyTime(t *testing.T) {
	const stat = "cpu  1111 0 0 9 0 0 0 0\ncpu0 1 0 0 9 0 0 0 0\ncpu1 10 0 0 9 0 0 0 0\ncpu2 100 0 0 9 0 0 0 0\ncpu3 1000 0 0 9 0 0 0 0\nintr 5\n"
	for _, c := range []struct {
		allowed string
		cores   int
		ticks   time.Duration
	}{
		{"1", 1, 10},
		{"0,2-3", 3, 1101},
		{"0-3", 4, 1111},
		{"8-11", 4, 1111}, // A container has renumbered them.
	} {
		status := "Cpus_allowed_list:\t" + c.allowed + "\nMems_allowed_list:\t0"
		if got := allowedBusyTime(stat, status, c.cores); got != c.ticks*tick {
			t.Errorf("processors %s: %v, want %v", c.allowed, got, c.ticks*tick)
		}
	}
}
