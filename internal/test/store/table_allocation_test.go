package store

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// The first half of the input fills the table. The second half reads each key from the log, and changes it.
// Only batches and commits allocate.
func TestOutput_NoAllocationForGetAndPut(t *testing.T) {
	if sample.IsRace {
		t.Skip("the race detector empties pools at random")
	}
	const keys = 20_000
	input := append(jobNames(keys), jobNames(keys)...)
	withTableBed(t, oncelog.Options{Durability: oncelog.DurabilityOS}, input, func(t *testing.T, b tableBed) {
		var first, last runtime.MemStats
		value := make([]byte, 8)
		found := 0
		check(b.runToEnd(withState, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
			switch r.Offset {
			case keys:
				runtime.ReadMemStats(&first)
			case 2*keys - 1:
				runtime.ReadMemStats(&last)
			}
			if r.Offset%100 == 0 {
				time.Sleep(250 * time.Microsecond) // A transaction ends by the clock, which otherwise stands still.
			}
			if must(out.Get("state", r.Value)) != nil {
				found++
			}
			return out.Put("state", r.Value, value)
		}))
		if n := last.Mallocs - first.Mallocs; n > keys/10 || found != keys {
			t.Errorf("%d records have found %d values, and have caused %d allocations", keys, found, n)
		}
	})
}
