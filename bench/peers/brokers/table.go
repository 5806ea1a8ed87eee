package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/bench/peers/internal/report"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

const (
	metricMiB          bench.Metric = "MiB"
	metricBytesPerByte bench.Metric = "B/B"
)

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
	brokers []*broker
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

// headlines are the figures with which a page opens. They compare oncelog's default mode with
// the tuned Kafka.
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
			row.ID, row.Metric = pair.ours.title+" compared with "+pair.other.title, ours.Metric
			row.Headline = pair.ours.flushes && pair.other.name == "tuned" && slices.Contains(headlines, ours.Name)
			r.Rows = append(r.Rows, row)
		}
	}
	return &r
}

// pair is a comparison.
type pair struct{ ours, other *broker }

// pairs returns all comparisons that are fair.
func (t *table) pairs() (all []pair) {
	for _, ours := range t.brokers {
		for _, other := range t.brokers {
			if ours.comparesWith(other) {
				all = append(all, pair{ours, other})
			}
		}
	}
	return all
}

// figures returns the names of the figures, in the order in which they were measured.
func (t *table) figures() (names []string) {
	for i := range t.Results {
		if name := t.Results[i].Name; !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// medians returns the cells of a table with a column for each broker.
func (t *table) medians() [][]string {
	lines := [][]string{{""}}
	for _, b := range t.brokers {
		lines[0] = append(lines[0], b.title)
	}
	for _, what := range t.figures() {
		cells := []string{what}
		for _, b := range t.brokers {
			cell := ""
			if r := t.result(what, b); r != nil {
				cell = format(r.Metric, r.Measured.Median)
			}
			cells = append(cells, cell)
		}
		lines = append(lines, cells)
	}
	return lines
}

// advantages returns the cells of a table that says how many times better oncelog is, with the
// range over the rounds.
func (t *table) advantages() [][]string {
	lines := [][]string{{"how many times better"}, {""}}
	for _, p := range t.pairs() {
		lines[0], lines[1] = append(lines[0], p.ours.title), append(lines[1], "than "+p.other.title)
	}
	for _, what := range t.figures() {
		cells := []string{what}
		for _, p := range t.pairs() {
			cells = append(cells, advantage(t.result(what, p.ours), t.result(what, p.other)))
		}
		lines = append(lines, cells)
	}
	return lines
}

// advantage formats the ratio of two results so that more is better. It is empty if one is nil.
func advantage(ours, other *bench.Result) string {
	if ours == nil || other == nil {
		return ""
	}
	if ours.Metric != bench.MetricOps && ours.Metric != bench.MetricMBps {
		ours, other = other, ours
	}
	s := report.Spread(stats.Ratios(ours.Samples, other.Samples))
	return fmt.Sprintf("%s× (%s–%s)", format("", s.Median), format("", s.Min), format("", s.Max))
}

// write prints the medians and then the ratios, with a line for each figure.
func (t *table) write(w io.Writer) {
	report.WriteAligned(w, t.medians())
	if len(t.pairs()) > 0 {
		fmt.Fprintln(w)
		report.WriteAligned(w, t.advantages())
	}
}
