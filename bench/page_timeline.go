package bench

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// timeCharts returns the charts of the rate and the latency over time, for each result of a long run.
func timeCharts(r *Report) (charts []chart) {
	for i := range r.Results {
		one := &r.Results[i]
		over := chart{X: "seconds", linearX: true, xText: func(v float64) string { return fmt.Sprint(int(v)) }}
		what := one.What()
		if r.Profile == FileProfile {
			what = one.Who() + " of " + what
		}
		rate, latency, backlog, cores := over, over, over, over
		rate.Title, rate.yText = "throughput: "+what, func(v float64) string { return figureText(MetricOps, v) }
		latency.Title, latency.yText, latency.logY = "latency: "+what, durationText, true
		backlog.Title, backlog.yText = "backlog in records: "+one.What(), thousands
		cores.Title, cores.yText = "busy cores: "+one.What(), digits
		for _, s := range one.Timeline {
			x := float64(s.Number)
			rate.addPoint(one.Who(), true, pointAt(x, s.Rate))
			if s.P99 > 0 {
				latency.addPoint("p99", true, pointAt(x, s.P99))
				latency.addPoint("longest", false, pointAt(x, max(s.Max, s.P99)))
			}
			if s.P50 > 0 {
				latency.addPoint("p50", false, pointAt(x, s.P50))
			}
			if s.Cores > 0 {
				backlog.addPoint("backlog", true, pointAt(x, float64(s.Backlog)))
				cores.addPoint("this process", true, pointAt(x, s.Cores))
			}
		}
		charts = append(charts, rate, latency, backlog, cores)
	}
	return finishCharts(charts)
}

// percentileCharts returns a chart of the latency by percentile for each kind of work. It returns none for a suite,
// which has too many.
func percentileCharts(r *Report) (charts []chart) {
	works, byWork := resultsByWork(r)
	for _, work := range works {
		results := byWork[work]
		varied := variedOptions(results)
		// The place of a percentile is the number of operations among which one is slower.
		c := chart{Title: strings.ReplaceAll(work, "/", ", ") + ": latency by percentile", X: "percentile", logY: true, yText: durationText,
			xText: func(x float64) string { return fmt.Sprintf("%.4g", 100-100/x) }, Note: seriesNote(MetricP50, varied, results)}
		for _, one := range results {
			line, isOwn := one.Who(), one.Side == mainSideOf(results)
			if len(varied) > 0 && !isOwn {
				continue
			}
			if len(varied) > 0 {
				line, isOwn = one.options.label(varied), false
			}
			for _, percent := range slices.Sorted(maps.Keys(one.Percentiles)) {
				c.addPoint(line, isOwn, pointAt(100/(100-percent), one.Percentiles[percent]))
			}
		}
		charts = append(charts, c)
	}
	return finishCharts(charts)
}
