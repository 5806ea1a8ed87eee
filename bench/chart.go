package bench

import (
	"cmp"
	"fmt"
	"html"
	"html/template"
	"math"
	"slices"
	"strings"
)

// chart is a line chart. Each line has its name at its end, and markers
// and dashes of its own, so that it needs no colours.
type chart struct {
	Title   string
	Note    string
	X       string // label of the axis
	xText   func(float64) string
	yText   func(float64) string
	logY    bool // for latencies; otherwise the axis is linear, and begins at 0
	linearX bool // for time, with lines that have too many points for markers; otherwise the axis is logarithmic
	lines   []chartLine
	xs      []float64 // marked places of the x axis
	yRange  [2]float64
}

// chartLine is a line of a chart. The first of oncelog's own lines is drawn thicker.
type chartLine struct {
	name   string
	own    bool
	points []chartPoint
}

type chartPoint struct{ x, y, low, high float64 }

func pointAt(x, y float64) chartPoint { return chartPoint{x: x, y: y, low: y, high: y} }

// addPoint adds a point to the line with this name, unless the line has one at that place.
func (c *chart) addPoint(line string, own bool, p chartPoint) {
	n := slices.IndexFunc(c.lines, func(l chartLine) bool { return l.name == line })
	if n < 0 {
		c.lines = append(c.lines, chartLine{name: line, own: own})
		n = len(c.lines) - 1
	}
	if l := &c.lines[n]; c.linearX || !slices.ContainsFunc(l.points, func(o chartPoint) bool { return o.x == p.x }) {
		l.points = append(l.points, p)
	}
}

// Places in the drawing, in its own units.
const (
	chartWidth, chartHeight = 640.0, 320.0
	chartLeft, chartRight   = 100.0, 430.0
	chartTop, chartBottom   = 14.0, 276.0
	labelHeight             = 15.0
	letterWidth             = 9.0
	markerSize              = 4.5
	ticksMax                = 8
	rowHeight, rowWidth     = 18.0, 260.0
	dashes                  = 5
)

// linearPlace returns where a value is between two places.
func linearPlace(v, low, high, from, to float64) float64 {
	if high <= low {
		return (from + to) / 2
	}
	return from + (to-from)*(v-low)/(high-low)
}

// logPlace is linearPlace on a logarithmic scale.
func logPlace(v, low, high, from, to float64) float64 {
	return linearPlace(math.Log(v), math.Log(low), math.Log(high), from, to)
}

// SVG returns the drawing.
func (c *chart) SVG() template.HTML {
	c.findRange()
	var b strings.Builder
	fmt.Fprintf(&b, `<svg viewBox="0 0 %g %g" role="img" aria-label="%s">`, chartWidth, chartHeight, html.EscapeString(c.Title))
	ticks, xTicks := evenTicks, c.xs
	if c.logY {
		ticks = logTicks
	}
	if c.linearX {
		xTicks = slices.DeleteFunc(evenTicks(c.xs[0], c.xs[len(c.xs)-1]), func(x float64) bool { return x != math.Trunc(x) })
	}
	for _, y := range ticks(c.yRange[0], c.yRange[1]) {
		at := c.y(y)
		fmt.Fprintf(&b, `<line class="grid" x1="%g" x2="%g" y1="%.1f" y2="%.1f"/><text class="end" x="%g" y="%.1f">%s</text>`,
			chartLeft, chartRight, at, at, chartLeft-8, at+4, html.EscapeString(c.yText(y)))
	}
	taken := 0.0 // the right edge of the last label
	for _, x := range xTicks {
		half := float64(len(c.xText(x))) * letterWidth / 2
		if c.x(x)-half < taken+letterWidth/2 {
			continue
		}
		taken = c.x(x) + half
		fmt.Fprintf(&b, `<text class="middle" x="%.1f" y="%g">%s</text>`, c.x(x), chartBottom+18, html.EscapeString(c.xText(x)))
	}
	fmt.Fprintf(&b, `<text class="middle" x="%g" y="%g">%s</text>`, (chartLeft+chartRight)/2, chartBottom+36, html.EscapeString(c.X))
	labels := c.labelPlaces()
	for i := range slices.Backward(c.lines) { // our own lines are on top
		c.drawLine(&b, i, labels[i])
	}
	b.WriteString(`</svg>`)
	return template.HTML(b.String()) // all text in it is escaped
}

// Legend returns the names of the lines, from top to bottom, for screens that are too narrow for
// them beside the lines.
func (c *chart) Legend() template.HTML {
	labels, order := c.labelPlaces(), make([]int, len(c.lines))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(labels[a], labels[b]) })
	var b strings.Builder
	for _, i := range order {
		fmt.Fprintf(&b, `<li class="%s"><svg viewBox="0 0 14 14" aria-hidden="true"><path class="marker" d="%s"/></svg>%s</li>`,
			c.lines[i].class(i), marker(i, 7, 7), html.EscapeString(c.lines[i].name))
	}
	return template.HTML(b.String())
}

func (c *chart) findRange() {
	c.xs, c.yRange = nil, [2]float64{math.Inf(1), 0}
	for _, l := range c.lines {
		for _, p := range l.points {
			c.xs = append(c.xs, p.x)
			c.yRange[0], c.yRange[1] = min(c.yRange[0], p.low), max(c.yRange[1], p.high)
		}
	}
	slices.Sort(c.xs)
	c.xs = slices.Compact(c.xs)
	c.yRange[0], c.yRange[1] = c.yRange[0]/1.15, c.yRange[1]*1.15
	if !c.logY {
		c.yRange = [2]float64{0, cmp.Or(c.yRange[1], 1)}
	}
}

func (c *chart) x(v float64) float64 {
	place := logPlace
	if c.linearX {
		place = linearPlace
	}
	return place(v, c.xs[0], c.xs[len(c.xs)-1], chartLeft+16, chartRight-16)
}

func (c *chart) y(v float64) float64 {
	place := linearPlace
	if c.logY {
		place = logPlace
	}
	return place(v, c.yRange[0], c.yRange[1], chartBottom, chartTop)
}

// logTicks returns round numbers between two others, at most ticksMax.
func logTicks(low, high float64) (ticks []float64) {
	for _, steps := range [][]float64{{1, 2, 5}, {1, 3}, {1}} {
		ticks = ticks[:0]
		for power := math.Floor(math.Log10(low)); power <= math.Log10(high); power++ {
			for _, s := range steps {
				if v := s * math.Pow(10, power); v >= low && v <= high {
					ticks = append(ticks, v)
				}
			}
		}
		if len(ticks) <= ticksMax {
			break
		}
	}
	if len(ticks) < 3 {
		return evenTicks(low, high)
	}
	return ticks
}

// evenTicks returns round numbers at equal distances.
func evenTicks(low, high float64) (ticks []float64) {
	power := math.Pow(10, math.Floor(math.Log10((high-low)/ticksMax)))
	for _, multiple := range []float64{1, 2, 5, 10} {
		if step := multiple * power; (high-low)/step < ticksMax {
			for n := math.Ceil(low / step); n*step <= high; n++ {
				ticks = append(ticks, n*step)
			}
			break
		}
	}
	return ticks
}

// labelPlaces returns the height of the name of each line: beside its last point, or as near as
// the others allow.
func (c *chart) labelPlaces() []float64 {
	places, order := make([]float64, len(c.lines)), make([]int, len(c.lines))
	for i, l := range c.lines {
		places[i], order[i] = c.y(l.points[len(l.points)-1].y), i
	}
	slices.SortStableFunc(order, func(a, b int) int { return int(math.Copysign(1, places[a]-places[b])) })
	for n := 1; n < len(order); n++ {
		places[order[n]] = max(places[order[n]], places[order[n-1]]+labelHeight)
	}
	bottom := chartBottom + labelHeight
	for _, i := range slices.Backward(order) { // move those up that are now too low
		places[i] = min(places[i], bottom)
		bottom = places[i] - labelHeight
	}
	return places
}

// class returns the classes of line number i.
func (l *chartLine) class(i int) string {
	if l.own {
		return fmt.Sprintf("line own d%d", i%dashes)
	}
	return fmt.Sprintf("line c%d d%d", i%10, i%dashes)
}

func (c *chart) drawLine(b *strings.Builder, i int, label float64) {
	l := &c.lines[i]
	fmt.Fprintf(b, `<g class="%s"><polyline points="`, l.class(i))
	for _, p := range l.points {
		fmt.Fprintf(b, "%.1f,%.1f ", c.x(p.x), c.y(p.y))
	}
	b.WriteString(`"/>`)
	for _, p := range l.points {
		if c.linearX {
			break
		}
		x := c.x(p.x)
		fmt.Fprintf(b, `<line class="spread" x1="%.1f" x2="%.1f" y1="%.1f" y2="%.1f"/>`, x, x, c.y(p.low), c.y(p.high))
		fmt.Fprintf(b, `<path class="marker" d="%s"><title>%s, %s: %s</title></path>`, marker(i, x, c.y(p.y)),
			html.EscapeString(l.name), html.EscapeString(c.xText(p.x)), c.pointText(p))
	}
	last := l.points[len(l.points)-1]
	fmt.Fprintf(b, `<polyline class="lead" points="%.1f,%.1f %g,%.1f"/>`, c.x(last.x)+markerSize+2, c.y(last.y), chartRight+8, label)
	fmt.Fprintf(b, `<path class="marker" d="%s"/><text x="%g" y="%.1f">%s</text></g>`, marker(i, chartRight+15, label), chartRight+25, label+4, html.EscapeString(l.name))
}

// pointText returns the value of a point, and its range if it has one.
func (c *chart) pointText(p chartPoint) string {
	if p.low == p.high {
		return c.yText(p.y)
	}
	return fmt.Sprintf("%s (%s to %s)", c.yText(p.y), c.yText(p.low), c.yText(p.high))
}

// marker returns the path of marker number n at a place.
func marker(n int, x, y float64) string {
	r := markerSize
	switch n % 6 {
	case 0: // disc
		return fmt.Sprintf("M%.1f %.1fa%g %g 0 1 0 %g 0a%g %g 0 1 0 %g 0", x-r, y, r, r, 2*r, r, r, -2*r)
	case 1: // square
		return fmt.Sprintf("M%.1f %.1fh%gv%gh%gz", x-r+0.5, y-r+0.5, 2*r-1, 2*r-1, 1-2*r)
	case 2: // triangle
		return fmt.Sprintf("M%.1f %.1fl%g %gh%gz", x, y-r, r, 2*r, -2*r)
	case 3: // diamond
		return fmt.Sprintf("M%.1f %.1fl%g %gl%g %gl%g %gz", x, y-r-1, r+1, r+1, -r-1, r+1, -r-1, -r-1)
	case 4: // triangle that stands on its tip
		return fmt.Sprintf("M%.1f %.1fl%g %gh%gz", x, y+r, r, -2*r, -2*r)
	}
	// bar
	return fmt.Sprintf("M%.1f %.1fh%gv%gh%gz", x-2, y-r-1, 4.0, 2*r+2, -4.0)
}

// percentiles draws the latencies of a result on a scale that all results of a group share.
func percentiles(l *Latency, low, high float64) template.HTML {
	at := func(v float64) float64 { return logPlace(max(v, low), low, high, 8, rowWidth-8) }
	var b strings.Builder
	fmt.Fprintf(&b, `<svg class="row" viewBox="0 0 %g %g" aria-hidden="true"><line class="spread" x1="%.1f" x2="%.1f" y1="9" y2="9"/>`, rowWidth, rowHeight, at(l.P50), at(l.Max))
	for i, v := range []float64{l.P50, l.P99, l.P999} {
		fmt.Fprintf(&b, `<path class="marker" d="%s"/>`, marker(i, at(v), 9))
	}
	fmt.Fprintf(&b, `<line class="spread" x1="%.1f" x2="%.1f" y1="4" y2="14"/></svg>`, at(l.Max), at(l.Max))
	return template.HTML(b.String())
}

// aheadMost is the factor at both ends of the scale of ahead.
const aheadMost = 32

// ahead draws how far something is ahead of its reference, to the right, or behind it.
func ahead(s Spread) template.HTML {
	at := func(v float64) float64 {
		return logPlace(min(max(v, 1.0/aheadMost), aheadMost), 1.0/aheadMost, aheadMost, 8, rowWidth-8)
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<svg class="row" viewBox="0 0 %g %g" aria-hidden="true"><line class="grid" x1="%g" x2="%g" y1="0" y2="18"/>`, rowWidth, rowHeight, rowWidth/2, rowWidth/2)
	fmt.Fprintf(&b, `<line class="bar" x1="%g" x2="%.1f" y1="9" y2="9"/><line class="spread" x1="%.1f" x2="%.1f" y1="9" y2="9"/>`, rowWidth/2, at(s.Median), at(s.Min), at(s.Max))
	fmt.Fprintf(&b, `<path class="marker" d="%s"/></svg>`, marker(0, at(s.Median), 9))
	return template.HTML(b.String())
}

// twoRanges draws the ranges of two results below each other: a hollow disc for the first one,
// and a square for the second.
func twoRanges(a, b Spread) template.HTML {
	low, high := min(a.Min, b.Min), max(a.Max, b.Max)
	if low <= 0 || high <= low {
		return ""
	}
	at := func(v float64) float64 { return logPlace(v, low, high, 8, rowWidth-8) }
	var s strings.Builder
	fmt.Fprintf(&s, `<svg class="row" viewBox="0 0 %g %g" aria-hidden="true">`, rowWidth, rowHeight+4)
	for i, r := range []Spread{a, b} {
		y := 6 + 10*float64(i)
		fmt.Fprintf(&s, `<line class="spread" x1="%.1f" x2="%.1f" y1="%g" y2="%g"/><path class="marker m%d" d="%s"/>`, at(r.Min), at(r.Max), y, y, i, marker(i, at(r.Median), y))
	}
	s.WriteString(`</svg>`)
	return template.HTML(s.String())
}
