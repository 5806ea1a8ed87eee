package bench

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
)

// seriesResult is a result of a series, with the options in its name.
type seriesResult struct {
	*Result
	options options
}

// seriesCharts returns the charts of a report in which one kind of work ran with several values of an option.
func seriesCharts(r *Report) (charts []chart) {
	works, byWork := resultsByWork(r)
	for _, work := range works {
		charts = append(charts, chartsOfWork(work, byWork[work])...)
	}
	return finishCharts(charts)
}

// resultsByWork returns the kinds of work in a report, and the results of each. It returns none for a suite, whose trials
// are no series.
func resultsByWork(r *Report) (works []string, byWork map[string][]seriesResult) {
	if r.Profile != "" && r.Profile != ServerProfile && r.Profile != FileProfile {
		return nil, nil
	}
	byWork = map[string][]seriesResult{}
	metrics := map[string]Metric{}
	for i := range r.Results {
		one := &r.Results[i]
		// The first side of a name is the main one. Sides in other units, such as flushes, are not plotted.
		metrics[one.Name] = cmp.Or(metrics[one.Name], one.Metric)
		if one.Metric != metrics[one.Name] {
			continue
		}
		work, found := splitName(one.Name)
		if byWork[work] == nil {
			works = append(works, work)
		}
		byWork[work] = append(byWork[work], seriesResult{one, found})
	}
	return works, byWork
}

// mainSideOf returns the side that the other ones are compared with.
func mainSideOf(results []seriesResult) string {
	if slices.ContainsFunc(results, func(r seriesResult) bool { return r.Side == "engine" }) {
		return "engine"
	}
	return results[0].Side
}

// chartsOfWork returns the charts for the throughput and the latencies of one kind of work.
func chartsOfWork(work string, results []seriesResult) (charts []chart) {
	varied := variedOptions(results)
	if len(varied) == 0 {
		return nil
	}
	plot := func(what string, figure func(r *Result) (Metric, []float64)) {
		c := seriesChart(results, varied, figure)
		c.Title = strings.ReplaceAll(work, "/", ", ") + ": " + what + " by " + varied[0]
		charts = append(charts, c)
	}
	main := func(r *Result) (Metric, []float64) { return r.Metric, r.Samples }
	first := results[0].Result
	oneMetric := !slices.ContainsFunc(results, func(r seriesResult) bool { return r.Metric != first.Metric })
	switch {
	case oneMetric && first.Metric == MetricSeconds:
		plot("time", main)
	case oneMetric && first.Metric == MetricMBps:
		plot("throughput", main)
	default:
		plot("throughput", (*Result).rates)
	}
	plot("median latency", func(r *Result) (Metric, []float64) { return MetricP50, r.P50 })
	plot("p99 latency", func(r *Result) (Metric, []float64) { return MetricP99, r.P99 })
	return charts
}

// variedOptions returns the options that a series varies, beginning with the best one for the x axis.
// It leaves out an option that only follows from the earlier ones, as the default batch follows from the size.
func variedOptions(results []seriesResult) (varied []string) {
	var lists []options
	for _, r := range results {
		lists = append(lists, r.options)
	}
	rank := func(name string) int {
		values := valuesOfOption(name, lists)
		if _, numeric := numbersOf(values); numeric {
			return len(lists) + len(values)
		}
		return len(values)
	}
	names := optionNames(lists...)
	slices.SortStableFunc(names, func(a, b string) int { return rank(b) - rank(a) })
	points := 1
	for _, name := range names {
		with := append(slices.Clone(varied), name)
		distinct := map[string]bool{}
		for _, list := range lists {
			distinct[list.label(with)] = true
		}
		if len(distinct) > points {
			varied, points = with, len(distinct)
		}
	}
	return varied
}

// label returns the values of some options.
func (o options) label(names []string) string {
	var values []string
	for _, name := range names {
		values = append(values, o.get(name))
	}
	return strings.Join(values, ", ")
}

// numbersOf returns the values as numbers, and whether all of them are positive numbers or sizes.
func numbersOf(values []string) (numbers []float64, ok bool) {
	units := map[string]float64{"": 1, "B": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30}
	for _, value := range values {
		text := strings.TrimRight(value, "KMGiB")
		number, err := strconv.ParseFloat(text, 64)
		number *= units[value[len(text):]]
		if err != nil || !(number > 0) || math.IsInf(number, 0) {
			return nil, false
		}
		numbers = append(numbers, number)
	}
	return numbers, true
}

// seriesChart plots a figure over the first varied option. If that is the only one, each side has a line.
// Otherwise, the main side has a line for each combination of the other options.
func seriesChart(results []seriesResult, varied []string, figure func(r *Result) (Metric, []float64)) chart {
	var lists []options
	for _, r := range results {
		lists = append(lists, r.options)
	}
	values := valuesOfOption(varied[0], lists)
	places, numeric := numbersOf(values)
	if !numeric {
		for i := range values { // These are evenly spaced on the logarithmic axis.
			places = append(places, math.Exp2(float64(i)))
		}
	}
	metric, _ := figure(results[0].Result)
	c := chart{X: varied[0], Note: seriesNote(metric, varied[1:], results), yText: func(v float64) string { return figureText(metric, v) },
		xText: func(x float64) string { return values[slices.Index(places, x)] }}
	if metric == MetricRecords {
		c.yText = func(v float64) string { return figureText(MetricOps, v) }
	}
	c.logY = !metric.moreIsBetter()
	mainSide := mainSideOf(results)
	for _, r := range results {
		_, samples := figure(r.Result)
		s, line := spreadOf(samples), r.Who()
		if len(varied) > 1 {
			line = r.options.label(varied[1:])
		}
		if s.Min <= 0 || (len(varied) > 1 && r.Side != mainSide) {
			continue
		}
		x := places[slices.Index(values, r.options.get(varied[0]))]
		c.addPoint(line, len(varied) == 1 && r.Side == mainSide, chartPoint{x: x, y: s.Median, low: s.Min, high: s.Max})
	}
	return c
}

// seriesNote explains the unit and the lines of a chart.
func seriesNote(m Metric, lines []string, results []seriesResult) string {
	note := "Lower is better."
	switch {
	case m == MetricRecords:
		note = "Records per second. Higher is better."
	case m == MetricOps:
		note = "Operations per second. Higher is better."
	case m == MetricMBps && slices.ContainsFunc(results, func(r seriesResult) bool { return r.Compressed != nil }):
		note = "Bytes are counted before compression. Higher is better."
	case m == MetricMBps:
		note = "Higher is better."
	}
	if len(lines) > 0 {
		note += " The lines differ in " + strings.Join(lines, " and ") + "."
	}
	return note
}
