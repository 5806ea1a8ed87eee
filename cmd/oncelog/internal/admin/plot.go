package admin

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// plot is a chart of the history, in a box of plotWidth and plotHeight.
type plot struct {
	Title string
	Top   string // the value at the upper edge; "": there are no values
	Lines []plotLine
}

type plotLine struct {
	Name, Now string
	Path      string // for SVG
}

const (
	plotWidth  = 600
	plotHeight = 100
)

// curve is a line of a plot before it is drawn.
type curve struct {
	name string
	of   measure
}

// plots returns the plots of the page.
func (h *history) plots(now time.Time) []plot {
	rate := func(name string, counter func(*sample) int64) curve { return curve{name, perSecond(counter)} }
	latency := func(of func(*sample) *broker.RequestMetrics) []curve {
		return []curve{{"median", percentile(0.5, of)}, {"p99", percentile(0.99, of)}}
	}
	bytes := func(v float64) string { return ui.SizeText(int64(v)) + "/s" }
	number := func(v float64) string { return figureText(v) + "/s" }
	return []plot{
		h.plot(now, "Network", bytes, rate("in", func(s *sample) int64 { return s.received }), rate("out", func(s *sample) int64 { return s.sent })),
		h.plot(now, "Requests", number, rate("all", func(s *sample) int64 { return s.requests }), rate("error codes", func(s *sample) int64 { return s.errors })),
		h.plot(now, "Transactions", number, rate("committed", func(s *sample) int64 { return s.committed }), rate("aborted", func(s *sample) int64 { return s.aborted })),
		h.plot(now, "Produce latency", secondsText, latency(func(s *sample) *broker.RequestMetrics { return &s.produce })...),
		h.plot(now, "Commit and abort latency", secondsText, latency(func(s *sample) *broker.RequestMetrics { return &s.endTxn })...),
	}
}

func (h *history) plot(now time.Time, title string, text func(float64) string, curves ...curve) plot {
	p, top := plot{Title: title}, 0.0
	var all [][]point
	for _, c := range curves {
		points := h.points(c.of)
		for _, one := range points {
			if one.value > top {
				top = one.value
			}
		}
		all = append(all, points)
	}
	if top > 0 {
		p.Top = text(top)
	}
	for i, points := range all {
		line := plotLine{Name: curves[i].name, Now: "–", Path: pathOf(points, now, top)}
		if n := len(points); n > 0 && !math.IsNaN(points[n-1].value) {
			line.Now = text(points[n-1].value)
		}
		p.Lines = append(p.Lines, line)
	}
	return p
}

// pathOf draws each value as a step over the time that it stands for, and leaves a gap where there is none.
func pathOf(points []point, now time.Time, top float64) string {
	var path strings.Builder
	x := func(at time.Time) float64 { return max(plotWidth*(1-float64(now.Sub(at))/float64(historyLength)), 0) }
	joined := false
	for _, p := range points {
		if math.IsNaN(p.value) {
			joined = false
			continue
		}
		y := float64(plotHeight)
		if top > 0 {
			y *= 1 - p.value/top
		}
		if joined {
			fmt.Fprintf(&path, "V%.1f", y)
		} else {
			fmt.Fprintf(&path, "M%.1f %.1f", x(p.at.Add(-historyStep)), y)
		}
		fmt.Fprintf(&path, "H%.1f", x(p.at))
		joined = true
	}
	return path.String()
}
