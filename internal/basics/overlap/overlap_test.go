package overlap

import (
	"testing"
	"time"
)

// disk is the time of a flush that starts while inFlight others have not ended.
type disk func(inFlight int) time.Duration

func parallel(d time.Duration) disk { return func(int) time.Duration { return d } }

// saturate makes small flushes at the depth that the gate allows, and returns the mean depth.
func saturate(g *Gate, d disk, flushes int) float64 { return saturateWith(g, d, flushes, 4<<10) }

func saturateWith(g *Gate, d disk, flushes int, bytes int64) float64 {
	sum := 0
	for range flushes {
		depth := g.Depth()
		sum += depth
		g.Took(d(depth-1), bytes, depth-1)
	}
	return float64(sum) / float64(flushes)
}

func TestGate_FollowsTheDisk(t *testing.T) {
	var g Gate
	for _, step := range []struct {
		flush time.Duration
		want  int
	}{
		{100 * time.Microsecond, 1},
		{2 * time.Millisecond, DepthMax},
		{20 * time.Millisecond, DepthMax}, // at first this looks like the effect of the overlap
		{300 * time.Microsecond, 1},
	} {
		if saturate(&g, parallel(step.flush), 1000); g.Depth() != step.want {
			t.Errorf("the depth is %d with flushes of %v, want %d", g.Depth(), step.flush, step.want)
		}
	}
}

func TestGate_StallsOfAFastDisk(t *testing.T) {
	var g Gate
	n := 0
	stalling := func(int) time.Duration {
		if n++; n%10 == 0 {
			return 100 * time.Microsecond
		}
		return 50 * time.Millisecond
	}
	if mean := saturate(&g, stalling, 1000); mean != 1 {
		t.Errorf("the mean depth is %v, want 1", mean)
	}
}

func TestGate_LimitedDisks(t *testing.T) {
	for _, lanes := range []int{1, 2, 4} { // the number of flushes that the disk serves at once
		var g Gate
		limited := func(inFlight int) time.Duration {
			return time.Millisecond * time.Duration(max(inFlight+1, lanes)) / time.Duration(lanes)
		}
		saturate(&g, limited, 200)
		if mean := saturate(&g, limited, 10_000); mean < float64(lanes) || mean > 1.1*float64(lanes) {
			t.Errorf("the mean depth is %v for a disk that serves %d flushes at once", mean, lanes)
		}
	}
}

func TestGate_Bulk(t *testing.T) {
	for _, c := range []struct {
		name          string
		latency, bulk time.Duration
		bytes         int64
		want          int
	}{
		{"the latency is half of the time", 6 * time.Millisecond, 12 * time.Millisecond, 64 << 10, DepthMax},
		{"large flushes do not make a fast disk look slow", 100 * time.Microsecond, 20 * time.Millisecond, 1 << 20, 1},
	} {
		var g Gate
		saturate(&g, parallel(c.latency), 100)
		saturateWith(&g, parallel(c.bulk), 100, c.bytes)
		if mean := saturateWith(&g, parallel(c.bulk), 1000, c.bytes); mean != float64(c.want) {
			t.Errorf("%s: the mean depth is %v, want %d", c.name, mean, c.want)
		}
	}
}

func TestGate_BulkFromTheStart(t *testing.T) {
	for flush, want := range map[time.Duration]int{time.Millisecond: 1, 10 * time.Millisecond: DepthMax} {
		var g Gate
		if saturateWith(&g, parallel(flush), 100, 1<<20); g.Depth() != want {
			t.Errorf("the depth is %d if 1 MiB takes %v, want %d", g.Depth(), flush, want)
		}
	}
}

func TestGate_BulkRecoversFromSaturation(t *testing.T) {
	var g Gate
	saturate(&g, parallel(time.Millisecond), 100)
	saturateWith(&g, parallel(20*time.Millisecond), 100, 1<<20)
	if mean := saturateWith(&g, parallel(20*time.Millisecond), 1000, 1<<20); mean > 1.1 {
		t.Errorf("the mean depth is %v while the bandwidth is the limit, want 1 except for rare probes", mean)
	}
	if saturateWith(&g, parallel(2*time.Millisecond), 1000, 1<<20); g.Depth() != DepthMax {
		t.Errorf("the depth is %d afterwards, want %d", g.Depth(), DepthMax)
	}
}

func TestGate_Gap(t *testing.T) {
	var g Gate
	saturate(&g, parallel(8*time.Millisecond), 100)
	if few, many := g.Gap(1), g.Gap(DepthMax-1); few != 0 || many != time.Millisecond {
		t.Errorf("the gaps are %v and %v, want 0 and an eighth of a flush", few, many)
	}
}
