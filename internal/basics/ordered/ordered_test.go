package ordered

import (
	"runtime"
	"sync/atomic"
	"testing"
)

// A reader that sees a count must see the values below it.
func TestStore_PublishesEarlierWrites(t *testing.T) {
	values := make([]int64, 1<<20)
	var count atomic.Int64
	var twice atomic.Uint64
	go func() {
		for i := range values {
			values[i] = int64(i + 1)
			Uint64(&twice, 2*uint64(i+1))
			Int64(&count, int64(i+1))
		}
	}()
	for n := int64(0); n < int64(len(values)); {
		if n = count.Load(); n == 0 {
			runtime.Gosched()
		} else if got, other := values[n-1], twice.Load(); got != n || other < 2*uint64(n) {
			t.Fatalf("after the count %d: value %d, second word %d", n, got, other)
		}
	}
}
