package bench

import (
	"testing"
	"testing/fstest"
)

func TestWarmBytesMax_WithinTheContainer(t *testing.T) {
	const free = 64 << 30
	for limit, want := range map[string]int64{"268435456": 64 << 20, "max": free / 4, "137438953472": free / 4} {
		root := fstest.MapFS{
			"proc/self/cgroup":         {Data: []byte("0::/\n")},
			"proc/self/mountinfo":      {Data: []byte("30 25 0:26 / /sys/fs/cgroup ro - cgroup2 cgroup rw\n")},
			"sys/fs/cgroup/memory.max": {Data: []byte(limit + "\n")},
		}
		if got := warmBytesMax(free, root); got != want {
			t.Errorf("with the limit %s: got %d bytes, want %d", limit, got, want)
		}
	}
}
