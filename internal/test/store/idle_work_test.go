package store

import (
	"runtime"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// TestWork_IdleListsNoPartitions counts allocated bytes, because every pass that sorts or copies the list of partitions
// allocates one.
func TestWork_IdleListsNoPartitions(t *testing.T) {
	const partitions, seconds = 500, 100
	allocated := func(n int) int64 {
		clock := newClock(time.Now())
		s := newStore(t, n, oncelog.Options{Manual: true, Now: clock.Now})
		s.Work(t.Context())
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range seconds {
			clock.add(time.Second)
			s.Work(t.Context())
		}
		runtime.ReadMemStats(&after)
		return int64(after.TotalAlloc - before.TotalAlloc)
	}
	if more := (allocated(partitions) - allocated(1)) / seconds; more > partitions {
		t.Errorf("each second, %d idle partitions make the store allocate %d bytes", partitions, more)
	}
}
