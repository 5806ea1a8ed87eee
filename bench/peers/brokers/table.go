package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/bench"
)

const metricMiB bench.Metric = "MiB"

// format formats a value with three digits.
func format(m bench.Metric, v float64) string {
	switch {
	case m == metricMiB:
		return fmt.Sprintf("%.0f MiB", v)
	case m != bench.MetricSeconds && v >= 100:
		return fmt.Sprintf("%.0f", v)
	case m != bench.MetricSeconds:
		return fmt.Sprintf("%.3g", v)
	case v >= 100:
		return time.Duration(v * float64(time.Second)).Round(time.Second).String()
	case v >= 0.9995: // rounds to 1 s
		return fmt.Sprintf("%.3g s", v)
	case v >= 0.9995e-3:
		return fmt.Sprintf("%.3g ms", v*1e3)
	}
	return fmt.Sprintf("%.3g µs", v*1e6)
}

// table is a report with a result for each figure and broker.
type table struct {
	bench.Report
	brokers []*broker // the others are compared with the first
}

// result returns the rounds of a figure with a broker, or nil.
func (t *table) result(what string, b *broker) *bench.Result {
	if i := slices.IndexFunc(t.Results, func(r bench.Result) bool { return r.Name == what && r.Side == b.title }); i >= 0 {
		return &t.Results[i]
	}
	return nil
}

// add adds the figures of a round.
func (t *table) add(b *broker, figures []figure) {
	for _, f := range figures {
		if t.result(f.what, b) == nil {
			t.Results = append(t.Results, bench.Result{Name: f.what, Side: b.title, Metric: f.metric})
		}
		r := t.result(f.what, b)
		r.Rounds, r.Samples = r.Rounds+1, append(r.Samples, f.value)
		r.Measured = spread(r.Samples)
	}
}

// ratios returns the spread of a to b over the rounds that both have.
func ratios(a, b *bench.Result) bench.Spread {
	var all []float64
	for i := range min(a.Rounds, b.Rounds) {
		all = append(all, a.Samples[i]/b.Samples[i])
	}
	return spread(all)
}

func spread(samples []float64) bench.Spread {
	s := slices.Sorted(slices.Values(samples))
	return bench.Spread{Median: (s[(len(s)-1)/2] + s[len(s)/2]) / 2, Min: s[0], Max: s[len(s)-1]}
}

// writePage writes the results to a file as a web page, with a row for each comparison.
func (t *table) writePage(name string) error {
	r := t.Report
	for _, b := range t.brokers[1:] {
		for i := range r.Results {
			ours := &r.Results[i]
			if other := t.result(ours.Name, b); other != nil && ours.Side == t.brokers[0].title {
				s := ratios(ours, other)
				r.Rows = append(r.Rows, bench.Row{ID: "beside " + b.title, What: ours.Name, Metric: ours.Metric,
					Measured: &ours.Measured.Median, Reference: &other.Measured.Median, Ratio: &s.Median, Spread: &s})
			}
		}
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join((&bench.Page{Report: &r}).WriteHTML(f), f.Close())
}

// line returns the cells of a figure: the medians, and how much better the first broker is.
func (t *table) line(ours *bench.Result) []string {
	n := len(t.brokers)
	cells := make([]string, 2*n)
	cells[0] = ours.Name
	for i, b := range t.brokers {
		other := t.result(ours.Name, b)
		if other == nil {
			continue
		}
		cells[1+i] = format(other.Metric, other.Measured.Median)
		better := ratios(ours, other)
		if ours.Metric == bench.MetricSeconds || ours.Metric == metricMiB {
			better = ratios(other, ours)
		}
		if i > 0 {
			cells[n+i] = format("", better.Median) + "×"
		}
	}
	return cells
}

// write prints a line for each figure.
func (t *table) write(w io.Writer) {
	if len(t.Results) == 0 {
		return
	}
	lines := [][]string{{""}}
	for _, b := range t.brokers {
		lines[0] = append(lines[0], b.title)
	}
	for _, b := range t.brokers[1:] {
		lines[0] = append(lines[0], "than "+b.title)
	}
	for i := range t.Results {
		if r := &t.Results[i]; r.Side == t.brokers[0].title {
			lines = append(lines, t.line(r))
		}
	}
	widths := make([]int, len(lines[0]))
	for _, line := range lines {
		for i, cell := range line {
			widths[i] = max(widths[i], len([]rune(cell)))
		}
	}
	for _, line := range lines {
		text := fmt.Sprintf("%-*s", widths[0], line[0])
		for i, cell := range line[1:] {
			text += fmt.Sprintf("  %*s", widths[i+1], cell)
		}
		fmt.Fprintln(w, strings.TrimRight(text, " "))
	}
}
