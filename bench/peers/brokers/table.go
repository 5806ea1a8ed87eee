package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/bench/peers/internal/report"
	"github.com/oncelog/oncelog/internal/stats"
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
		r.Measured = report.Spread(r.Samples)
	}
}

// headlines are the figures with which a page opens, beside Kafka.
var headlines = []string{"transactions/s, clients: 1", "transactions/s, clients: 64", producedPlain, producedSmall, "consumed by 1, MB/s"}

// report returns the results with a row for each comparison.
func (t *table) report() *bench.Report {
	r := t.Report
	for _, pair := range t.pairs() {
		for i := range r.Results {
			ours := &r.Results[i]
			other := t.result(ours.Name, pair.other)
			if other == nil || ours.Side != pair.ours.title {
				continue
			}
			row := report.Compare(ours.Name, ours.Samples, other.Samples, pair.other.title)
			row.ID, row.Metric = pair.ours.title+" beside "+pair.other.title, ours.Metric
			row.Headline = pair.ours == t.brokers[0] && pair.other.name == "kafka" && slices.Contains(headlines, ours.Name)
			r.Rows = append(r.Rows, row)
		}
	}
	return &r
}

// pair is a comparison.
type pair struct{ ours, other *broker }

// pairs compares the first broker with all that are not oncelog, and oncelog's other settings with Kafka.
func (t *table) pairs() (all []pair) {
	for i, ours := range t.brokers {
		for _, other := range t.brokers[1:] {
			if !other.own && (i == 0 || ours.own && other.name == "kafka") {
				all = append(all, pair{ours, other})
			}
		}
	}
	return all
}

// line returns the cells of a figure: the medians, and how much better oncelog is.
func (t *table) line(what string) []string {
	cells := []string{what}
	for _, b := range t.brokers {
		cell := ""
		if r := t.result(what, b); r != nil {
			cell = format(r.Metric, r.Measured.Median)
		}
		cells = append(cells, cell)
	}
	for _, p := range t.pairs() {
		cell := ""
		if ours, other := t.result(what, p.ours), t.result(what, p.other); ours != nil && other != nil {
			if ours.Metric == bench.MetricSeconds || ours.Metric == metricMiB {
				ours, other = other, ours
			}
			cell = format("", stats.Median(stats.Ratios(ours.Samples, other.Samples))) + "×"
		}
		cells = append(cells, cell)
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
	for _, p := range t.pairs() {
		head := "than " + p.other.title
		if p.ours != t.brokers[0] {
			head = p.ours.title + " " + head
		}
		lines[0] = append(lines[0], head)
	}
	for i := range t.Results {
		if r := &t.Results[i]; r.Side == t.brokers[0].title {
			lines = append(lines, t.line(r.Name))
		}
	}
	report.WriteAligned(w, lines)
}
