package bench

import (
	"slices"

	"github.com/oncelog/oncelog/internal/measure/stats"
)

// Spread summarises the figures of several rounds.
type Spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
}

// spreadOf returns the spread of samples, or zero if there are none.
func spreadOf(samples []float64) Spread {
	if len(samples) == 0 {
		return Spread{}
	}
	return Spread{Median: stats.Median(samples), Min: slices.Min(samples), Max: slices.Max(samples)}
}
