package measure

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// seriesHelp returns the paragraph of a command's help that lists the flags that take a series.
func seriesHelp(s *ui.Series) string {
	text := "These flags take a series of values with commas: --" + strings.Join(s.Names(), ", --") +
		". The benchmark then runs once for each combination, and --html plots the results."
	if len(s.Names()) == 1 {
		text = "--" + s.Names()[0] + " takes a series of values with commas. The benchmark then runs once for each, and --html plots the results."
	}
	return strings.Join(wrap(text, " ", ui.HelpColumns), "\n")
}

// wrap breaks a text after separators, into lines that are at most so wide unless one word is wider.
func wrap(text, separator string, columns int) (lines []string) {
	line := ""
	for word := range strings.SplitAfterSeq(text, separator) {
		if line != "" && ui.WidthOf(strings.TrimRight(line+word, " ")) > columns {
			lines, line = append(lines, strings.TrimRight(line, " ")), ""
		}
		line += word
	}
	return append(lines, line)
}

// seriesRow is the main result for one combination of a series.
type seriesRow struct {
	point  []ui.Choice
	result bench.Result
}

// pointText returns a combination as its flags.
func pointText(point []ui.Choice) string {
	var flags []string
	for _, c := range point {
		flags = append(flags, "--"+c.Flag+" "+c.Value)
	}
	return strings.Join(flags, " ")
}

// showSeries prints a table with a line for each combination. The operations are what the results count,
// such as records. It prints nothing unless there is a series.
func showSeries(w io.Writer, title, operations string, rows []seriesRow) error {
	if len(rows) == 0 || len(rows[0].point) == 0 {
		return nil
	}
	out, err := ui.NewOutput(w, ui.FormatText)
	if err != nil {
		return err
	}
	fmt.Fprintf(out.Writer(), "\n%s\n", title)
	compressed := slices.ContainsFunc(rows, func(row seriesRow) bool { return row.result.Compressed != nil })
	for i := range rows {
		r := &rows[i].result
		out.Begin("point")
		for _, c := range rows[i].point {
			out.Cell(c.Flag, c.Value, true)
		}
		if r.Metric == bench.MetricSeconds {
			out.Cell("seconds", decimalText(r.Measured.Median), true)
			out.End()
			continue
		}
		out.Cell(operations+"/s", decimalText(medianRate(r.Ops, r.Seconds)), true)
		megabytes := medianRate(r.Bytes, r.Seconds) / 1e6
		out.Cell("MB/s", optionalText(megabytes, megabytes > 0), true)
		if compressed {
			out.Cell("compressed", compressedText(r), true)
		}
		if r.Latency == nil {
			out.Cell("p50_us", "-", true)
			out.Cell("p99_us", "-", true)
		} else {
			out.Cell("p50_us", decimalText(r.Latency.P50), true)
			out.Cell("p99_us", decimalText(r.Latency.P99), true)
		}
		out.End()
	}
	return out.Flush()
}

// rates returns the rounds' counts per second.
func rates(counts []int64, seconds []float64) (all []float64) {
	for i, n := range counts {
		if seconds[i] > 0 {
			all = append(all, float64(n)/seconds[i])
		}
	}
	return all
}

func medianRate(counts []int64, seconds []float64) float64 {
	return stats.Median(rates(counts, seconds))
}

// compressedText returns the size of the compressed batches, as a share of their size before.
func compressedText(r *bench.Result) string {
	if r.Compressed == nil {
		return "-"
	}
	var before, after int64
	for i := range r.Compressed {
		before += r.Bytes[i]
		after += r.Compressed[i]
	}
	return fmt.Sprintf("%.0f%%", 100*float64(after)/float64(before))
}
