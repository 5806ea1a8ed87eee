// Package stats has the statistics that all benchmarks share: medians, ratios of paired rounds,
// and a rank test.
package stats

import (
	"math"
	"slices"
)

// Median returns the middle sample, or the mean of the middle two. It returns 0 if there
// are none.
func Median(samples []float64) float64 {
	if len(samples) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(samples))
	n := len(sorted)
	if n%2 == 1 {
		return sorted[n/2]
	}
	return (sorted[n/2-1] + sorted[n/2]) / 2
}

// Ratios returns the ratio for each round.
func Ratios(measured, reference []float64) []float64 {
	r := make([]float64, 0, len(measured))
	for i := range min(len(measured), len(reference)) {
		if reference[i] != 0 {
			r = append(r, measured[i]/reference[i])
		}
	}
	return r
}

// exactMax is the largest total number of samples for which the rank test is exact. For
// more samples it uses the normal approximation.
const exactMax = 60

// RankTest returns the p value of the two-sided Mann-Whitney test: the probability that
// samples of one distribution are at least as far apart as a and b. Ties count half.
func RankTest(a, b []float64) float64 {
	if len(a) == 0 || len(b) == 0 {
		return 1
	}
	ranks := doubledRanks(a, b)
	sum := 0
	for _, r := range ranks[:len(a)] {
		sum += r
	}
	if len(ranks) <= exactMax {
		return exactTest(ranks, len(a), sum)
	}
	return normalTest(ranks, len(a), sum)
}

// doubledRanks returns twice the rank of each sample of a, then of b, among all samples.
// Doubling avoids fractions, because tied ranks can be halves.
func doubledRanks(a, b []float64) []int {
	all := slices.Concat(a, b)
	order := make([]int, len(all))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int {
		switch {
		case all[i] < all[j]:
			return -1
		case all[i] > all[j]:
			return 1
		}
		return 0
	})
	ranks := make([]int, len(all))
	for from := 0; from < len(order); {
		to := from
		for to < len(order) && all[order[to]] == all[order[from]] {
			to++
		}
		for _, i := range order[from:to] {
			ranks[i] = from + 1 + to // twice the mean of from+1 … to
		}
		from = to
	}
	return ranks
}

// exactTest returns the share of all choices of n ranks whose sum is at least as far from
// the mean as sum.
func exactTest(ranks []int, n, sum int) float64 {
	total := 0
	for _, r := range ranks {
		total += r
	}
	// ways[k][s] is the number of choices of k ranks with the sum s.
	ways := make([][]float64, n+1)
	for k := range ways {
		ways[k] = make([]float64, total+1)
	}
	ways[0][0] = 1
	for _, r := range ranks {
		for k := n; k > 0; k-- {
			for s := total; s >= r; s-- {
				ways[k][s] += ways[k-1][s-r]
			}
		}
	}
	mean := float64(total) * float64(n) / float64(len(ranks))
	far := math.Abs(float64(sum)-mean) - 1e-9
	all, extreme := 0.0, 0.0
	for s, w := range ways[n] {
		all += w
		if math.Abs(float64(s)-mean) >= far {
			extreme += w
		}
	}
	return extreme / all
}

// normalTest approximates exactTest: it assumes that the sum of ranks is normally
// distributed.
func normalTest(ranks []int, n, sum int) float64 {
	m, count := float64(len(ranks)-n), float64(len(ranks))
	mean := (count + 1) / 2
	squares := 0.0
	for _, r := range ranks {
		d := float64(r)/2 - mean
		squares += d * d
	}
	variance := float64(n) * m / (count * (count - 1)) * squares
	if variance == 0 {
		return 1
	}
	z := math.Max(0, math.Abs(float64(sum)/2-float64(n)*mean)-0.5) / math.Sqrt(variance)
	return math.Erfc(z / math.Sqrt2)
}
