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
		rate, latency := over, over
		rate.Title, rate.yText = "throughput: "+one.What(), func(v float64) string { return figureText(MetricOps, v) }
		latency.Title, latency.yText, latency.logY = "latency: "+one.What(), durationText, true
		for _, s := range one.Timeline {
			rate.addPoint(one.Who(), true, pointAt(float64(s.Number), s.Rate))
			if s.P99 > 0 {
				latency.addPoint("p99", true, pointAt(float64(s.Number), s.P99))
				latency.addPoint("longest", false, pointAt(float64(s.Number), max(s.Max, s.P99)))
			}
		}
		charts = append(charts, rate, latency)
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
