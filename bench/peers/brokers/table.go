package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

type unit int

const (
	count unit = iota
	seconds
	size // in bytes
)

// format formats a value with three digits.
func (u unit) format(v float64) string {
	switch u {
	case seconds:
		d := time.Duration(v * float64(time.Second))
		switch {
		case d >= 100*time.Second:
			return d.Round(time.Second).String()
		case d >= 999_500*time.Microsecond: // rounds to 1 s
			return fmt.Sprintf("%.3g s", d.Seconds())
		case d >= 999_500*time.Nanosecond:
			return fmt.Sprintf("%.3g ms", d.Seconds()*1e3)
		}
		return fmt.Sprintf("%.3g µs", d.Seconds()*1e6)
	case size:
		return fmt.Sprintf("%.0f MiB", v/(1<<20))
	}
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}

// table has the figures of all rounds.
type table struct {
	brokers []*broker
	rows    []row
}

type row struct {
	figure
	samples map[*broker][]float64
}

// add adds the figures of a round.
func (t *table) add(b *broker, figures []figure) {
	for _, f := range figures {
		i := slices.IndexFunc(t.rows, func(r row) bool { return r.what == f.what })
		if i < 0 {
			i = len(t.rows)
			t.rows = append(t.rows, row{f, map[*broker][]float64{}})
		}
		t.rows[i].samples[b] = append(t.rows[i].samples[b], f.value)
	}
}

// ratio returns how much better the first broker is than another one: the median of the rounds.
func (r *row) ratio(first, other *broker) string {
	a, b := r.samples[first], r.samples[other]
	var ratios []float64
	for i := range min(len(a), len(b)) {
		if r.less {
			ratios = append(ratios, b[i]/a[i])
		} else {
			ratios = append(ratios, a[i]/b[i])
		}
	}
	if len(ratios) == 0 {
		return ""
	}
	return count.format(median(ratios)) + "×"
}

func median(samples []float64) float64 {
	s := slices.Sorted(slices.Values(samples))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// write prints a line for each figure: the medians, and how much better the first broker is.
func (t *table) write(w io.Writer) {
	if len(t.rows) == 0 {
		return
	}
	lines := [][]string{{""}}
	for _, b := range t.brokers {
		lines[0] = append(lines[0], b.title)
	}
	for _, b := range t.brokers[1:] {
		lines[0] = append(lines[0], "than "+b.title)
	}
	for i := range t.rows {
		r := &t.rows[i]
		line := []string{r.what}
		for _, b := range t.brokers {
			text := ""
			if s := r.samples[b]; len(s) > 0 {
				text = r.unit.format(median(s))
			}
			line = append(line, text)
		}
		for _, b := range t.brokers[1:] {
			line = append(line, r.ratio(t.brokers[0], b))
		}
		lines = append(lines, line)
	}
	widths := make([]int, len(lines[0]))
	for _, line := range lines {
		for i, cell := range line {
			widths[i] = max(widths[i], len([]rune(cell)))
		}
	}
	for _, line := range lines {
		text := fmt.Sprintf("%-*s", widths[0], line[0])
		for i, cell := range line[1:] {
			text += fmt.Sprintf("  %*s", widths[i+1], cell)
		}
		fmt.Fprintln(w, strings.TrimRight(text, " "))
	}
}
