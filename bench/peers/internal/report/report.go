// Package report has what the comparisons with other logs and with other brokers share: rows of
// ratios, text tables, and the files of a report.
package report

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// Spread returns the median and the range of samples, or zero if there are none.
func Spread(samples []float64) bench.Spread {
	if len(samples) == 0 {
		return bench.Spread{}
	}
	return bench.Spread{Median: stats.Median(samples), Min: slices.Min(samples), Max: slices.Max(samples)}
}

// Compare returns the row that compares oncelog's rounds with those of another program. Its ratio
// is the median of the ratios of each round, so that a slow minute of the machine affects both.
func Compare(what string, ours, theirs []float64, other string) bench.Row {
	ratios := Spread(stats.Ratios(ours, theirs))
	return bench.Row{
		What: what, Measured: new(stats.Median(ours)), Reference: new(stats.Median(theirs)), ReferenceKind: other,
		Ratio: &ratios.Median, Spread: &ratios,
	}
}

// Digits formats a number with three significant digits, or with all digits before the point.
func Digits(v float64) string {
	if v <= 0 {
		return "0"
	}
	rounded := math.Pow(10, 2-math.Floor(math.Log10(v)))
	digits := 2 - int(math.Floor(math.Log10(math.Round(v*rounded)/rounded)))
	return fmt.Sprintf("%.*f", min(max(digits, 0), 4), v)
}

// WriteAligned prints cells in columns. All columns but the first are aligned to the right.
func WriteAligned(out io.Writer, lines [][]string) {
	widths := make([]int, len(lines[0]))
	for _, line := range lines {
		for i, cell := range line {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	for _, line := range lines {
		text := fmt.Sprintf("%-*s", widths[0], line[0])
		for i, cell := range line[1:] {
			text += fmt.Sprintf("  %*s", widths[i+1], cell)
		}
		fmt.Fprintln(out, strings.TrimRight(text, " "))
	}
}

// ShowProgress replaces the current line of the terminal.
func ShowProgress(text string) { fmt.Fprintf(os.Stderr, "\r%-90s\r%s", "", text) }

// Split returns the items of a flag's comma-separated list.
func Split(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

// Load returns the report in a file, or nil if the name is empty.
func Load(name string) (*bench.Report, error) {
	if name == "" {
		return nil, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r, err := bench.ReadReport(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return r, nil
}

// Save writes the report of a page as JSON, and the page as HTML. An empty name skips that file.
func Save(page *bench.Page, jsonName, htmlName string) error {
	return errors.Join(writeFile(jsonName, page.Report.WriteJSON), writeFile(htmlName, page.WriteHTML))
}

func writeFile(name string, write func(io.Writer) error) error {
	if name == "" {
		return nil
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}
