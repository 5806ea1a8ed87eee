package admin

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// plot is a chart of the history, in a box of plotWidth and plotHeight.
type plot struct {
	Title string
	Top   string // the value at the upper edge; "": no value is above zero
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
	name   string
	points []point
}

func byteRateText(v float64) string { return ui.SizeText(int64(v)) + "/s" }

func rateText(v float64) string { return figureText(v) + "/s" }

// plots returns the plots of the front page.
func (h *history) plots(now time.Time) []plot {
	rate := func(name string, counter func(*sample) int64) curve { return curve{name, h.points(perSecond(counter))} }
	latency := func(title string, of func(*sample) *broker.RequestMetrics) plot {
		return drawPlot(now, title, secondsText,
			curve{"median", h.points(percentile(0.5, of))}, curve{"p99", h.points(percentile(0.99, of))})
	}
	return []plot{
		drawPlot(now, "Network", byteRateText, rate("in", func(s *sample) int64 { return s.received }),
			rate("out", func(s *sample) int64 { return s.sent })),
		drawPlot(now, "Requests", rateText, rate("all", func(s *sample) int64 { return s.requests }),
			rate("error codes", func(s *sample) int64 { return s.errors })),
		drawPlot(now, "Transactions", rateText, rate("committed", func(s *sample) int64 { return s.committed }),
			rate("aborted", func(s *sample) int64 { return s.aborted })),
		latency("Produce latency", func(s *sample) *broker.RequestMetrics { return &s.produce }),
		latency("Commit and abort latency", func(s *sample) *broker.RequestMetrics { return &s.endTxn }),
	}
}

// Blank reports whether the plot has no value, not even zero.
func (p plot) Blank() bool {
	return !slices.ContainsFunc(p.Lines, func(l plotLine) bool { return l.Path != "" })
}

func drawPlot(now time.Time, title string, text func(float64) string, curves ...curve) plot {
	p, top := plot{Title: title}, 0.0
	for _, c := range curves {
		for _, one := range c.points {
			if one.value > top {
				top = one.value
			}
		}
	}
	if top > 0 {
		p.Top = text(top)
	}
	for _, c := range curves {
		line := plotLine{Name: c.name, Now: "–", Path: pathOf(c.points, now, top)}
		if n := len(c.points); n > 0 && !math.IsNaN(c.points[n-1].value) {
			line.Now = text(c.points[n-1].value)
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
			fmt.Fprintf(&path, "M%.1f %.1f", x(p.from), y)
		}
		fmt.Fprintf(&path, "H%.1f", x(p.to))
		joined = true
	}
	return path.String()
}
