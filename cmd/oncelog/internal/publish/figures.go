package main

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/reference"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// measurement has everything that the commands of a benchmark have reported.
type measurement struct {
	hardware    string
	flushMillis float64
	figures     []*figure // in the order in which they were reported
}

// figure is the source of one row.
type figure struct {
	name    string
	metric  bench.Metric
	samples map[string][]float64 // by side, one for each round
	ratio   *bench.Spread        // set if the benchmark has computed it
}

// add appends samples to a figure, and returns it.
func (m *measurement) add(label, name, side string, metric bench.Metric, samples ...float64) *figure {
	if name = strings.TrimSpace(name); label != "" {
		name = label + ": " + name
	}
	f := m.find(name)
	if f == nil {
		f = &figure{name: name, metric: metric, samples: map[string][]float64{}}
		m.figures = append(m.figures, f)
	}
	f.samples[side] = append(f.samples[side], samples...)
	return f
}

func (m *measurement) find(name string) *figure {
	if i := slices.IndexFunc(m.figures, func(f *figure) bool { return f.name == name }); i >= 0 {
		return m.figures[i]
	}
	return nil
}

// addReport adds the figures that the command with this index in a step has reported.
func (m *measurement) addReport(step *reference.Step, command int, r *bench.Report) {
	if h := &r.Machine; m.hardware == "" {
		m.hardware = fmt.Sprintf("%s, %d cores and %s", h.CPU, h.Cores, h.FileSystem)
		m.flushMillis = round(h.FlushP50 / 1e3)
	}
	if slices.Contains([]bench.Profile{bench.Quick, bench.Standard, bench.NVMe}, bench.Profile(r.Profile)) {
		m.addSuite(step.Label, r.Rows)
		return
	}
	sizes := map[string]int{}
	for i := range r.Results {
		one := &r.Results[i]
		name, side := one.Name, one.Side
		switch {
		case len(step.Commands) > 1: // Each command is a column, so its own sides are rows.
			name, side = one.Side, fmt.Sprint("command ", command+1)
		case r.Profile == bench.ScaleProfile: // The last part of a name is the size.
			name = path.Dir(name)
			sizes[name]++
			side = fmt.Sprint("size ", sizes[name])
		case r.Profile == "peers" && one.P999 != nil:
			m.add(step.Label, name+"/p99.9", side, bench.MetricP999, one.P999...)
		}
		if shares := one.Costs["% unwritten"]; shares != nil {
			m.add(step.Label, name+"/unwritten", side, "%", shares...)
		}
		m.add(step.Label, name, side, one.Metric, one.Samples...)
	}
}

// addSuite adds the rows of a suite, which compare the engine with a reference.
func (m *measurement) addSuite(label string, rows []bench.Row) {
	for i := range rows {
		row := &rows[i]
		if row.Measured != nil {
			m.add(label, row.ID, "engine", row.Metric, *row.Measured)
		}
		if row.Reference != nil {
			m.add(label, row.ID, "reference", row.Metric, *row.Reference).ratio = row.Spread
		}
	}
}

// fill replaces all values of the tables. A figure that none of them has becomes a new row of the
// last table, so that nothing that was measured is left out.
func (m *measurement) fill(tables []*reference.Table) {
	shown := map[string]bool{}
	for _, t := range tables {
		for _, row := range t.Rows {
			shown[row.Figure] = true
		}
	}
	last := tables[len(tables)-1]
	for _, f := range m.figures {
		if !shown[f.name] {
			last.Rows = append(last.Rows, reference.Row{Name: f.name, Figure: f.name})
		}
	}
	for _, t := range tables {
		for i := range t.Rows {
			row := &t.Rows[i]
			row.Values, row.Ratio = make([]*float64, len(t.Columns)), nil
			if f := m.find(row.Figure); f != nil {
				f.fill(t, row)
			}
		}
	}
}

// fill sets the unit, the values and the ratio of a row.
func (f *figure) fill(t *reference.Table, row *reference.Row) {
	columns := make([][]float64, len(t.Sides))
	for i, sides := range t.Sides {
		for side := range strings.SplitSeq(sides, "|") {
			columns[i] = append(columns[i], f.samples[side]...)
		}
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
	switch {
	case t.Ratio == "":
	case f.ratio != nil:
		row.Ratio = roundRatio(f.ratio.Median, f.ratio.Min, f.ratio.Max)
	case len(columns[0]) > 0 && len(columns[0]) == len(columns[1]) && !slices.Contains(columns[1], 0):
		ratios := stats.Ratios(columns[0], columns[1])
		row.Ratio = roundRatio(stats.Median(ratios), slices.Min(ratios), slices.Max(ratios))
	}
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

// roundRatio returns a ratio for a row, without its range if there was only one round.
func roundRatio(median, least, most float64) []float64 {
	if least == most {
		return []float64{round(median)}
	}
	return []float64{round(median), round(least), round(most)}
}

// round keeps three significant digits.
func round(v float64) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', 3, 64), 64) // It parses its own format.
	return rounded
}
