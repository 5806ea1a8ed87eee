package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/reference"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// measurement has everything that the commands of a benchmark have reported.
type measurement struct {
	machine bench.Machine
	figures map[string]*figure // by name
}

// figure is the source of one row.
type figure struct {
	metric  bench.Metric
	samples map[string][]float64 // by side, one for each round
}

// add appends samples to a figure.
func (m *measurement) add(name, side string, metric bench.Metric, samples ...float64) {
	f := m.figures[name]
	if f == nil {
		f = &figure{metric: metric, samples: map[string][]float64{}}
		m.figures[name] = f
	}
	f.samples[side] = append(f.samples[side], samples...)
}

// addReport adds the figures that the command with this index in a step has reported.
func (m *measurement) addReport(step *reference.Step, command int, r *bench.Report) {
	for i := range r.Results {
		one := &r.Results[i]
		name, side := strings.TrimSpace(one.Name), one.Side
		if step.Label != "" { // Each command is a column, so its own sides are rows.
			name = step.Label + ": " + one.Side
			side = fmt.Sprint("command ", command+1)
		}
		m.add(name, side, one.Metric, one.Samples...)
		m.add(name+"/p99", side, bench.MetricP99, one.P99...)
		m.add(name+"/p99.9", side, bench.MetricP999, one.P999...)
		for round := range min(len(one.Ops), len(one.Seconds)) {
			m.add(name+"/rate", side, bench.MetricOps, float64(one.Ops[round])/one.Seconds[round])
		}
	}
}

// fill replaces all values of a table.
func (m *measurement) fill(t *reference.Table) {
	for i := range t.Rows {
		row := &t.Rows[i]
		row.Values = make([]*float64, len(t.Columns))
		row.Ratios = make([]*reference.Ratio, len(t.Ratios))
		if f := m.figures[row.Figure]; f != nil {
			f.fill(t, row)
		}
	}
}

// fill sets the unit, the values and the ratios of a row.
func (f *figure) fill(t *reference.Table, row *reference.Row) {
	columns := make([][]float64, len(t.Sides))
	for i, side := range t.Sides {
		columns[i] = f.samples[side]
	}
	var factor float64
	for i, samples := range columns {
		if len(samples) == 0 {
			continue
		}
		median := stats.Median(samples)
		if factor == 0 {
			row.Unit, factor = chooseUnit(f.metric, median)
		}
		row.Values[i] = new(round(median * factor))
	}
	for i := range t.Ratios {
		row.Ratios[i] = ratioOf(columns[2*i], columns[2*i+1])
	}
}

// ratioOf divides two series of samples round by round. It returns nil if they cannot be compared.
func ratioOf(ours, theirs []float64) *reference.Ratio {
	if len(ours) == 0 || len(ours) != len(theirs) || slices.Contains(theirs, 0) {
		return nil
	}
	ratios := stats.Ratios(ours, theirs)
	return &reference.Ratio{round(stats.Median(ratios)), round(slices.Min(ratios)), round(slices.Max(ratios))}
}

// chooseUnit returns the unit in which the page shows a value, and the factor that converts to it.
func chooseUnit(m bench.Metric, value float64) (unit string, factor float64) {
	switch {
	case m == bench.MetricOps, m == bench.MetricRecords:
		return "/s", 1
	case m == bench.MetricSeconds:
		factor = 1
	case m == "ms":
		factor = 1e-3
	case strings.Contains(string(m), "µs"):
		factor = 1e-6
	case slices.Contains([]bench.Metric{bench.MetricMBps, "MB/cpu-s", "MiB", "KiB", "B", "%"}, m):
		return string(m), 1
	default: // The name of the row says what is counted.
		return "", 1
	}
	switch seconds := value * factor; {
	case seconds >= 1:
		return "s", factor
	case seconds >= 1e-3:
		return "ms", factor * 1e3
	}
	return "µs", factor * 1e6
}

// round keeps three significant digits.
func round(v float64) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', 3, 64), 64) // It parses its own format.
	return rounded
}
