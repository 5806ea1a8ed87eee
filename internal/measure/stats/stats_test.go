package stats

import (
	"math"
	"slices"
	"testing"
)

func TestRatios(t *testing.T) {
	got := Ratios([]float64{1, 6, 5, 7}, []float64{2, 3, 0})
	if want := []float64{0.5, 2}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v: pairs only, nothing divided by zero", got, want)
	}
}

// TestRankTest compares with published tables of the test: for 5 and 5 samples, U = 0, 1
// and 2 have a two-sided p of 2/252, 4/252 and 8/252.
func TestRankTest(t *testing.T) {
	low := []float64{1, 2, 3, 4, 5}
	for _, c := range []struct {
		name string
		a, b []float64
		want float64
	}{
		{"apart", low, []float64{6, 7, 8, 9, 10}, 2.0 / 252},
		{"the other way", []float64{6, 7, 8, 9, 10}, low, 2.0 / 252},
		{"one out of place", []float64{1, 2, 3, 4, 6}, []float64{5, 7, 8, 9, 10}, 4.0 / 252},
		{"two out of place", []float64{1, 2, 3, 4, 7}, []float64{5, 6, 8, 9, 10}, 8.0 / 252},
		{"three and three", []float64{1, 2, 3}, []float64{4, 5, 6}, 0.1},
		{"all tied", []float64{2, 2, 2}, []float64{2, 2, 2}, 1},
		{"nothing", nil, low, 1},
	} {
		if got := RankTest(c.a, c.b); math.Abs(got-c.want) > 1e-12 {
			t.Errorf("%s: p = %v, want %v", c.name, got, c.want)
		}
	}
}

// TestRankTestApproximation: where both can be computed, the approximation is close to
// the exact value.
func TestRankTestApproximation(t *testing.T) {
	var a, b []float64
	for i := range 25 {
		a, b = append(a, float64(i)), append(b, float64(i)+7.5)
	}
	ranks, sum := doubledRanks(a, b), 0
	for _, r := range ranks[:len(a)] {
		sum += r
	}
	exact, normal := exactTest(ranks, len(a), sum), normalTest(ranks, len(a), sum)
	if math.Abs(exact-normal) > 0.002 {
		t.Errorf("exact p = %v, approximated %v", exact, normal)
	}
	var many, more []float64
	for i := range 100 {
		many, more = append(many, float64(i)), append(more, float64(i)+50)
	}
	if p := RankTest(many, more); p > 1e-6 {
		t.Errorf("p = %v for a hundred samples that hardly overlap", p)
	}
}
