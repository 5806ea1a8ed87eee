package scan

import (
	"context"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/oncelog/oncelog/batch"
)

// TestLast_Gaps compares Last with the tail of a list, for gaps of all sizes.
func TestLast_Gaps(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		var offsets, even []int64
		end := int64(7)
		for range random.IntN(30) {
			end += random.Int64N(1 << []int{0, 0, 2, 6, 56}[random.IntN(5)])
			if offsets = append(offsets, end); end%2 == 0 {
				even = append(even, end)
			}
			end++
		}
		end += random.Int64N(5)
		records := Partition(func(_ context.Context, from, to int64, visit func(*batch.Record) bool) error {
			if from < 7 || to > end {
				t.Fatalf("a scan of [%d, %d) leaves [7, %d)", from, to, end)
			}
			for _, o := range offsets {
				if o >= from && o < to && !visit(&batch.Record{Offset: o, Timestamp: -o}) {
					break
				}
			}
			return nil
		})
		for _, n := range []int64{1, 2, 3, 5, 10, 29, math.MaxInt64} {
			want := Found{Offset: 7}
			if i := int64(len(even)) - n; i >= 0 {
				want = Found{even[i], -even[i], true}
			}
			got, err := records.Last(t.Context(), 7, end, n, func(r *batch.Record) bool { return r.Offset%2 == 0 })
			if got != want || err != nil {
				t.Fatalf("last %d of %v: got %+v, %v, want %+v", n, even, got, err, want)
			}
		}
	}
}
