package bench

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name   string
		metric Metric
		a, b   []float64
		want   Verdict
		reason string
	}{
		{"three rounds, tenfold", MetricMBps, []float64{100, 101, 102}, []float64{1000, 1001, 1002}, Better, ""},
		{"three rounds, a tenth more latency", MetricP99, []float64{100, 101, 102}, []float64{110, 111, 112}, Worse, ""},
		{"three rounds, of which one stalled", MetricMBps, []float64{100, 101, 102}, []float64{1000, 200, 1002}, Better, ""},
		{"three and seven rounds", MetricMBps, []float64{100, 101, 102}, []float64{50, 51, 52, 50, 51, 52, 53}, Worse, ""},
		{"steady and equal", MetricMBps, []float64{100, 104, 97}, []float64{103, 99, 101}, Same, ""},
		{"a drift of the machine", MetricMBps, []float64{100, 100.1, 100.2}, []float64{103, 103.1, 103.2}, Same, ""},
		{"equal medians of wild rounds", MetricMBps, []float64{30, 100, 200}, []float64{40, 100, 300}, Unknown, tooNoisy},
		{"tenfold, but the rounds overlap", MetricMBps, []float64{100, 101, 102, 103, 104}, []float64{90, 1000, 1001, 1002, 1003}, Unknown, tooNoisy},
		{"one round, tenfold", unitEach, []float64{10}, []float64{100}, Worse, ""},
		{"one round, twofold", unitEach, []float64{10}, []float64{20}, Unknown, tooFewRounds},
		{"two equal rounds", MetricMBps, []float64{10, 10}, []float64{10, 10}, Unknown, tooFewRounds},
		{"no rounds", MetricMBps, nil, []float64{1, 2, 3}, Unknown, tooFewRounds},
		{"from zero", unitAllocs, []float64{0, 0, 0}, []float64{1, 1, 1}, Worse, ""},
		{"allocations of background work", unitAllocs, []float64{0, 0, 0}, []float64{0.001, 0.002, 0.001}, Same, ""},
		{"always zero", unitCount, []float64{0, 0, 0}, []float64{0, 0, 0}, Same, ""},
	} {
		if d := judge(c.metric, c.a, c.b); d.Verdict != c.want || d.Reason != c.reason || !(d.P >= 0 && d.P <= 1) {
			t.Errorf("%s: %+v, want %s %s", c.name, d, c.want, c.reason)
		}
	}
}

func TestJudgeCounted(t *testing.T) {
	for _, c := range []struct {
		a, b []float64
		want Verdict
	}{
		{[]float64{100}, []float64{105}, Same},
		{[]float64{100}, []float64{88}, Unknown},
		{[]float64{100, 100, 100}, []float64{88, 88, 88}, Better},
		{[]float64{100}, []float64{200}, Worse},
		{[]float64{0}, []float64{1}, Worse},
	} {
		if d := judgeCounted(costCalls, c.a, c.b, 1000); d.Verdict != c.want {
			t.Errorf("%+v, want %s", d, c.want)
		}
	}
}

// noiseModel describes a machine. Each run is faster or slower as a whole, and so is each of its rounds.
// Both factors are log-normal. In addition, a share of the rounds stalls, and loses up to two thirds of its rate.
type noiseModel struct{ drift, spread, stalls float64 }

func (m noiseModel) run(random *rand.Rand, rate float64, rounds int) []float64 {
	rate *= math.Exp(m.drift * random.NormFloat64())
	samples := make([]float64, rounds)
	for i := range samples {
		samples[i] = rate * math.Exp(m.spread*random.NormFloat64())
		if random.Float64() < m.stalls {
			samples[i] /= 1 + 2*random.Float64()
		}
	}
	return samples
}

// verdicts counts the verdicts for 1,000 pairs of runs, of which the second is faster by a factor.
func (m noiseModel) verdicts(factor float64, rounds int) map[Verdict]int {
	random, counts := rand.New(rand.NewPCG(1, 2)), map[Verdict]int{}
	for range 1000 {
		d := judge(MetricMBps, m.run(random, 100, rounds), m.run(random, 100*factor, rounds))
		counts[d.Verdict]++
	}
	return counts
}

// TestJudge_ModelledNoise checks both errors for the default numbers of rounds: calling equal runs
// different, and calling different runs the same.
func TestJudge_ModelledNoise(t *testing.T) {
	for _, c := range []struct {
		name       string
		model      noiseModel
		falseAlarm int     // at most so many pairs of equal runs are called different
		same       int     // at least so many are called the same
		found      float64 // a factor that nine of ten comparisons find
	}{
		{"idle server", noiseModel{drift: 0.01, spread: 0.02}, 20, 900, 1.15},
		{"shared machine", noiseModel{drift: 0.02, spread: 0.07, stalls: 0.01}, 20, 700, 1.5},
		{"busy machine", noiseModel{drift: 0.03, spread: 0.2, stalls: 0.02}, 60, 0, 3},
	} {
		for _, rounds := range []int{3, 5} {
			equal, faster := c.model.verdicts(1, rounds), c.model.verdicts(c.found, rounds)
			t.Logf("%s, %d rounds: equal %v, %g times as fast %v", c.name, rounds, equal, c.found, faster)
			if equal[Better]+equal[Worse] > c.falseAlarm || equal[Same] < c.same {
				t.Errorf("%s, %d rounds: equal runs get %v", c.name, rounds, equal)
			}
			if faster[Better] < 900 || faster[Worse] > 0 {
				t.Errorf("%s, %d rounds: a run that is %g times as fast gets %v", c.name, rounds, c.found, faster)
			}
			// The test that rules out such a change may err in 2.5% of the pairs.
			if half := c.model.verdicts(1.5, rounds); half[Same] > 25 {
				t.Errorf("%s, %d rounds: a run that is faster by half gets %v", c.name, rounds, half)
			}
		}
	}
}
