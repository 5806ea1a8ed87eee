package bench

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/oncelog/oncelog/internal/measure/stats"
)

// latencyMax is the largest latency in a histogram. Longer ones count as latencyMax.
const latencyMax = 10 * time.Minute

// newHistogram returns a histogram of latencies in ns with a precision of three digits.
func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(latencyMax), 3)
}

// record adds one latency to h.
func record(h *hdrhistogram.Histogram, latency time.Duration) {
	_ = h.RecordValue(int64(min(max(latency, 1), latencyMax))) // cannot be out of range
}

// roundLatencies has the latencies of all workers of a round. A histogram takes 250 KiB, so one for each of a thousand
// workers would cost the measured loop a third of its rate.
type roundLatencies struct {
	mu        sync.Mutex
	histogram *hdrhistogram.Histogram
}

// recorder collects the latencies of one worker, so that workers rarely take the lock of their round.
type recorder struct {
	round   *roundLatencies
	n       int // of pending
	pending [128]time.Duration
}

func (r *recorder) add(latency time.Duration) {
	r.pending[r.n] = latency
	r.n++
	if r.n == len(r.pending) {
		r.flush()
	}
}

// flush moves the pending latencies to the histogram of the round.
func (r *recorder) flush() {
	r.round.mu.Lock()
	defer r.round.mu.Unlock()
	for _, latency := range r.pending[:r.n] {
		record(r.round.histogram, latency)
	}
	r.n = 0
}

// Latency summarises latencies, in microseconds. For several rounds, each percentile is the median of theirs, and
// Count and Max are those of all rounds.
type Latency struct {
	Count int64   `json:"count"`
	P50   float64 `json:"p50_us"`
	P99   float64 `json:"p99_us"`
	P999  float64 `json:"p999_us"`
	Max   float64 `json:"max_us"`
}

// latencyOf returns the summary of a histogram, or nil if it is empty.
func latencyOf(h *hdrhistogram.Histogram) *Latency {
	if h == nil || h.TotalCount() == 0 {
		return nil
	}
	at := func(percent float64) float64 { return float64(h.ValueAtPercentile(percent)) / 1e3 }
	return &Latency{Count: h.TotalCount(), P50: at(50), P99: at(99), P999: at(99.9), Max: float64(h.Max()) / 1e3}
}

// SetLatencies sets all latencies of a result from a histogram for each round, with values in ns. It sets none if the
// histograms are all nil or empty.
func (r *Result) SetLatencies(rounds []*hdrhistogram.Histogram) {
	var all Latency
	for _, h := range rounds {
		if one := latencyOf(h); one != nil {
			all.Count += one.Count
			all.Max = max(all.Max, one.Max)
		}
	}
	if all.Count == 0 {
		return
	}
	at := func(percent float64) []float64 {
		each := make([]float64, len(rounds))
		for i, h := range rounds {
			if h != nil {
				each[i] = float64(h.ValueAtPercentile(percent)) / 1e3
			}
		}
		return each
	}
	r.P50, r.P99, r.P999 = at(50), at(99), at(99.9)
	all.P50, all.P99, all.P999 = stats.Median(r.P50), stats.Median(r.P99), stats.Median(r.P999)
	r.Latency = &all
	r.Percentiles = map[float64]float64{}
	for _, percent := range []float64{50, 75, 90, 95, 99, 99.5, 99.9, 99.95, 99.99} {
		r.Percentiles[percent] = stats.Median(at(percent))
	}
}
