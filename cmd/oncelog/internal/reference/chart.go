package reference

import (
	"fmt"
	"html"
	"strings"
)

// barColors has a color for each column of the chart: blue for oncelog's, and grey for Kafka's.
var barColors = []string{"#0b5cad", "#57606a", "#6cb0f0", "#b9c0c7"}

// Sizes in the chart, in pixels.
const (
	chartMargin = 16
	panelWidth  = 400
	labelWidth  = 160
	barWidthMax = 150
	lineHeight  = 18
	pairGap     = 8 // between two pairs of bars
)

// Chart returns the README's chart as SVG. Each headline row is a panel with a scale of its own.
func (r *Results) Chart() string {
	columns, rows := r.headlines()
	panelHeight := (len(columns)+2)*lineHeight + len(columns)/2*pairGap
	width, height := 2*panelWidth+2*chartMargin, (len(rows)+1)/2*panelHeight+chartMargin
	var svg strings.Builder
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="12" fill="#1f2328">`+"\n", width, height)
	svg.WriteString("<title>oncelog compared with Apache Kafka</title>\n" + `<rect width="100%" height="100%" rx="6" fill="#fff"/>` + "\n")
	for i, row := range rows {
		x, y := chartMargin+i%2*panelWidth, chartMargin+lineHeight/2+i/2*panelHeight
		fmt.Fprintf(&svg, `<text x="%d" y="%d"><tspan font-weight="bold">%s</tspan> (%s is better)</text>`+"\n", x, y, html.EscapeString(row.Name), html.EscapeString(row.Headline))
		largest := 0.0
		for _, v := range row.Values {
			if v != nil {
				largest = max(largest, *v)
			}
		}
		for c, v := range row.Values {
			y, bar := y+(c+1)*lineHeight+c/2*pairGap, 0
			if v != nil && largest > 0 {
				bar = max(int(*v/largest*barWidthMax), 1)
			}
			fmt.Fprintf(&svg, `<text x="%d" y="%d">%s</text>`, x, y, html.EscapeString(strings.ReplaceAll(columns[c], "`", "")))
			fmt.Fprintf(&svg, `<rect x="%d" y="%d" width="%d" height="14" fill="%s"/>`, x+labelWidth, y-11, bar, barColors[c])
			fmt.Fprintf(&svg, `<text x="%d" y="%d">%s</text>`+"\n", x+labelWidth+bar+6, y, html.EscapeString(row.format(v)))
		}
	}
	return svg.String() + "</svg>\n"
}
