package bench

import (
	"math"
	"slices"

	"github.com/oncelog/oncelog/internal/measure/stats"
)

// Verdict is the significance of a difference.
type Verdict string

// Verdicts.
const (
	Same    Verdict = "~"      // the medians are close, and the rounds rule out a large change
	Better  Verdict = "better" // significantly better
	Worse   Verdict = "worse"  // significantly worse
	Unknown Verdict = "?"      // the runs do not allow a decision; Difference.Reason says why
)

// Reasons for the verdict Unknown.
const (
	tooFewRounds = "too few rounds"
	tooNoisy     = "too noisy"
	drifted      = "the reference changed too"
)

// The limits of the verdicts. A factor is the larger figure divided by the smaller.
//
// A suite has about a hundred figures, so a test that errs once in twenty would find several changes
// between any two runs. A small change therefore needs stronger evidence than a large one. The machine
// also drifts between two runs, which the rounds within a run cannot show, so the smallest changes never count.
const (
	smallFactor, smallSignificance = 1.05, 0.01
	largeFactor, largeSignificance = 1.25, 0.05

	// Medians that differ by closeFactor or more are never the same. Neither are rounds that vary so
	// much that they could hide a change by hiddenFactor.
	closeFactor  = 1.1
	hiddenFactor = 1.5

	// If each round differs from all rounds of the other run by obviousFactor, no test is needed.
	obviousFactor = 5
)

// judge compares the rounds of two runs. It returns a Difference without names.
func judge(m Metric, a, b []float64) Difference {
	d := changeOf(m, a, b)
	if len(a) == 0 || len(b) == 0 {
		d.Verdict, d.Reason = Unknown, tooFewRounds
		return d
	}
	d.P = pValue(a, b)
	factor := factorBetween(d.A.Median, d.B.Median)
	few := min(len(a), len(b)) < roundsToRepeat
	obvious := d.A.Min > obviousFactor*d.B.Max || d.B.Min > obviousFactor*d.A.Max
	significant := (factor >= smallFactor && d.P < smallSignificance) || (factor >= largeFactor && d.P < largeSignificance)
	suspected := factor >= closeFactor || (factor >= smallFactor && d.P < largeSignificance)
	switch {
	case m == unitAllocs && max(d.A.Max, d.B.Max) < backgroundAllocs:
		d.Verdict = Same
	case obvious || significant:
		d.Verdict = d.direction()
	case few:
		d.Verdict, d.Reason = Unknown, tooFewRounds
	case suspected || couldHide(a, b):
		d.Verdict, d.Reason = Unknown, tooNoisy
	default:
		d.Verdict = Same
	}
	return d
}

// backgroundAllocs is the number of allocations per operation that background work explains.
const backgroundAllocs = 0.01

// changeOf returns a Difference with the medians and their change, and without a verdict.
func changeOf(m Metric, a, b []float64) Difference {
	d := Difference{Metric: m, A: spreadOf(a), B: spreadOf(b), P: 1}
	if d.A.Median != 0 {
		d.Change = d.B.Median/d.A.Median - 1
	}
	return d
}

// direction returns Better or Worse, for medians that differ.
func (d *Difference) direction() Verdict {
	grew := d.B.Median > d.A.Median
	if grew == d.Metric.moreIsBetter() {
		return Better
	}
	return Worse
}

// factorBetween returns how many times the larger of two figures is the smaller.
func factorBetween(a, b float64) float64 {
	switch {
	case a == b:
		return 1
	case a <= 0 || b <= 0:
		return math.Inf(1)
	}
	return max(a/b, b/a)
}

// pValue returns the probability that two runs of equal speed differ this much. The rank test is
// preferred, because one stalled round does not mislead it. It needs five rounds to reach
// smallSignificance, however large the change is, so fewer rounds get a t-test. Noise multiplies a
// time or a rate, so that test compares logarithms.
func pValue(a, b []float64) float64 {
	switch {
	case min(len(a), len(b)) < roundsToRepeat:
		return 1
	case minP(len(a), len(b)) < smallSignificance:
		return stats.RankTest(a, b)
	case min(slices.Min(a), slices.Min(b)) <= 0:
		return stats.TTest(a, b)
	}
	return stats.TTest(logarithms(a), logarithms(b))
}

// couldHide reports whether the rounds would also be plausible if one run were hiddenFactor times the other.
func couldHide(a, b []float64) bool {
	if slices.Max(a) <= 0 && slices.Max(b) <= 0 { // No factor changes a count of zero.
		return false
	}
	return pValue(multiplied(a, hiddenFactor), b) >= largeSignificance || pValue(a, multiplied(b, hiddenFactor)) >= largeSignificance
}

func logarithms(samples []float64) []float64 {
	result := make([]float64, len(samples))
	for i, v := range samples {
		result[i] = math.Log(v)
	}
	return result
}

func multiplied(samples []float64, factor float64) []float64 {
	result := make([]float64, len(samples))
	for i, v := range samples {
		result[i] = v * factor
	}
	return result
}

// minP returns the smallest p that the rank test can give n and m samples: 2 of all ways to choose n
// of them.
func minP(n, m int) float64 {
	ways := 1.0
	for i := 1; i <= n; i++ {
		ways = ways * float64(m+i) / float64(i)
	}
	return 2 / ways
}

// A shared machine can be driftFactor times as fast in one run as in the next, with steady rounds in
// both. oncelog then changes up to driftPower times as much as a reference program, in logarithms,
// because it uses more processors.
const (
	driftFactor = 1.4
	driftPower  = 3
)

// discountDrift makes the verdicts unknown that a change of the machine's own speed explains. The
// reference programs show that change, because they contain no code of oncelog.
func discountDrift(differences []Difference) {
	references := map[string]Difference{} // the main figure of each workload's first reference
	for _, d := range slices.Backward(differences) {
		if d.ofReference() {
			references[d.Name] = d
		}
	}
	for i := range differences {
		d := &differences[i]
		reference, found := references[d.Name]
		timed := d.Metric.dependsOnOthers() || d.Metric == MetricP99
		if !found || !timed || d.Verdict != reference.direction() {
			continue
		}
		explained := math.Pow(factorBetween(reference.A.Median, reference.B.Median), driftPower)
		if factorBetween(d.A.Median, d.B.Median) < min(explained, driftFactor) {
			d.Verdict, d.Reason = Unknown, drifted
		}
	}
}

// ofReference reports whether a difference is that of a reference program that did the same work in both runs.
func (d *Difference) ofReference() bool {
	_, isReference := limitTexts[d.Side]
	return isReference && len(d.Options) == 0
}

// countedChange is the largest relative change of a counted cost that background work explains.
const countedChange = 0.1

// judgeCounted compares a cost that is counted, for each of so many operations. Such a cost is nearly
// the same in every round, so one round is enough. Only the calls of the file system vary more between
// equal runs, so a small change of them needs several rounds.
func judgeCounted(m Metric, a, b []float64, operations int64) Difference {
	d := changeOf(m, a, b)
	total := math.Abs(d.B.Median-d.A.Median) * float64(operations)
	small := d.A.Median != 0 && math.Abs(d.Change) <= countedChange
	few := min(len(a), len(b)) < roundsToRepeat
	switch {
	case total <= negligible[m] || small:
		d.Verdict = Same
	case m == costCalls && few && factorBetween(d.A.Median, d.B.Median) < largeFactor:
		d.Verdict, d.Reason = Unknown, tooFewRounds
	default:
		d.Verdict, d.P = d.direction(), 0
	}
	return d
}
