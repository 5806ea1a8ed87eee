package serve

import (
	"runtime"
	"testing"
)

// TestHeapFloor_Size checks the floor for several cores and memory limits.
func TestHeapFloor_Size(t *testing.T) {
	for _, c := range []struct {
		limit int64
		cores int
		gogc  string
		want  int64
	}{
		{cores: 2, want: 16 * mib},
		{cores: 64, want: 64 * mib},
		{limit: 256 * mib, cores: 64, want: 4 * mib},
		{limit: 8192 * mib, cores: 2, want: 16 * mib},
		{cores: 2, gogc: "100"},
		{cores: 2, gogc: "off"},
	} {
		limit := memoryLimit{bytes: c.limit}
		if got := limit.heapFloor(c.cores, c.gogc); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestHoldHeap_SurvivesCollections(t *testing.T) {
	live := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // A sync.Pool keeps its buffers through one collection.
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	release := holdHeap(64 * mib)
	during := live()
	release()
	if after := live(); during-after < 48*mib {
		t.Errorf("the live heap has %d bytes with the floor, and %d without it", during, after)
	}
}
