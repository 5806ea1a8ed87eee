package bench

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// chartsText returns the title of each chart, and the names and points of its lines.
func chartsText(charts []chart) (texts []string) {
	for _, c := range charts {
		text := c.Title
		for _, l := range c.lines {
			text += "; " + l.name + ":"
			for _, p := range l.points {
				text += fmt.Sprintf(" %s=%s", c.xText(p.x), c.yText(p.y))
			}
		}
		texts = append(texts, text)
	}
	return texts
}

func TestSeriesCharts(t *testing.T) {
	for _, c := range []struct {
		configs []Config
		charts  int
		first   string
	}{
		{[]Config{{}}, 0, ""},
		// One writer has another main figure than several.
		{[]Config{{Writers: 16}, {Writers: 1}, {Writers: 4}}, 3, "Append: throughput by writers; oncelog: 1=1001/s 4=4001/s 16=16.0 k/s"},
		{[]Config{{Level: "os", RecordBytes: 1 << 10}, {Level: "os", RecordBytes: 100}}, 1, "Append: throughput by size; oncelog: 100B=0.17 MB/s 1KiB=1.09 MB/s"},
		{[]Config{{}, {Codec: "zstd"}, {Codec: "lz4"}}, 3, "Append: throughput by compression; oncelog: none=1001/s zstd=1001/s lz4=1001/s"},
		// Whether appends are timed follows from the durability.
		{[]Config{{Level: "os"}, {Level: "os", Writers: 2}, {}, {Writers: 2}}, 3, "Append: throughput by writers; os: 1=1001/s 2=2001/s; fsync: 1=1001/s 2=2001/s"},
	} {
		r := runOf(t, 1000, c.configs...)
		got := chartsText(seriesCharts(r))
		if len(got) != c.charts || (c.charts > 0 && got[0] != c.first) {
			t.Errorf("charts %q, want %d, beginning with %q", got, c.charts, c.first)
		}
		if n := strings.Count(string(pageOf(t, &Page{Report: r})), `role="img"`); n != c.charts+len(percentileCharts(r)) {
			t.Errorf("%s: the page has %d charts, want %d besides those of percentiles", c.first, n, c.charts)
		}
	}
}

// TestLogTicks_NarrowRange checks that an axis has a scale even if all figures are close.
func TestLogTicks_NarrowRange(t *testing.T) {
	if got := logTicks(610, 890); !slices.Equal(got, []float64{650, 700, 750, 800, 850}) {
		t.Errorf("ticks %v", got)
	}
}
