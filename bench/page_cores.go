package bench

import (
	"fmt"
	"path"
	"strings"
)

// coreCharts returns two charts for each work that a report has measured on several numbers of cores: its
// throughput, and the use of each resource that can limit it.
func coreCharts(r *Report) (charts []chart) {
	var works []string
	byWork := map[string][]*Row{}
	for i := range r.Rows {
		row := &r.Rows[i]
		if row.Bottleneck == nil || row.Bottleneck.Cores < 1 || row.Measured == nil || *row.Measured <= 0 {
			continue
		}
		work := path.Dir(row.ID)
		if byWork[work] == nil {
			works = append(works, work)
		}
		byWork[work] = append(byWork[work], row)
	}
	for _, work := range works {
		charts = append(charts, throughputByCores(byWork[work]), useByCores(byWork[work]))
	}
	return finishCharts(charts)
}

// newCoreChart returns an empty chart for the work of some rows.
func newCoreChart(what string, rows []*Row, yText func(float64) string) chart {
	work := strings.TrimSuffix(viewOf(rows[0]).What, ", "+counted(rows[0].Bottleneck.Cores, "core"))
	return chart{Title: what + ": " + work, X: "cores", xText: func(v float64) string { return fmt.Sprint(int(v)) }, yText: yText}
}

func throughputByCores(rows []*Row) chart {
	c := newCoreChart("throughput", rows, MetricMBps.Text)
	for _, row := range rows {
		c.addPoint("oncelog", true, corePoint(row, *row.Measured))
		if row.Reference != nil && *row.Reference > 0 {
			c.addPoint(sideText(row.ReferenceKind), false, corePoint(row, *row.Reference))
		}
	}
	if last := rows[len(rows)-1].Bottleneck; last.Limit != ResourceUnknown {
		c.Note = fmt.Sprintf("With %s, %s.", counted(last.Cores, "core"), last)
	}
	return c
}

func useByCores(rows []*Row) chart {
	c := newCoreChart("resources in use", rows, func(v float64) string { return digits(100*v) + " %" })
	c.Note = fmt.Sprintf("The busiest resource is the bottleneck if it reaches %.0f %%. What was not measured has no point.", 100*saturated)
	for _, row := range rows {
		for _, use := range row.Bottleneck.uses() {
			if use.share != nil && *use.share > 0 {
				c.addPoint(string(use.resource), false, corePoint(row, *use.share))
			}
		}
	}
	return c
}

func corePoint(row *Row, y float64) chartPoint {
	return pointAt(float64(row.Bottleneck.Cores), y)
}
