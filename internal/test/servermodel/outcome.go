package main

import (
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// outcome has the figures of a row, with one value for each round.
type outcome struct {
	row
	bare  float64   // operations in a second
	rates []float64 // operations in a second
	p99s  []float64 // µs
	// smallP50s has the median time of the small appends beside the row, in µs.
	smallP50s []float64
}

func (o *outcome) rate() float64 { return stats.Median(o.rates) }

func (o *outcome) share() float64 { return o.rate() / o.bare }

func (o *outcome) isMissed() bool { return o.share() < o.required }

// megabytes converts operations to the megabytes of their values.
func (o *outcome) megabytes(ops float64) float64 { return ops * float64(o.work.Bytes()) / 1e6 }
