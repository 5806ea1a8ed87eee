package measure

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// reportColumns is the width of the text of a comparison.
const reportColumns = 100

// differenceRow lays out a line of a comparison, whose first column is sideColumns wide.
const (
	differenceRow = "%-24s %-12s %9s %6s %9s %6s %8s %6s  %s\n"
	sideColumns   = 24
)

const differencesLegend = `A and B are the medians of the rounds. RANGE is half the distance between the lowest and the highest
round. P is the probability that noise alone gives such a change. VERDICT says how B compares.`

// showComparison prints a comparison for people: the options that differ, the figures of each workload,
// and a count of the verdicts.
func showComparison(w io.Writer, c *bench.Comparison, a, b string) {
	writeWrapped(w, "", "A is "+a+", and B is "+b+".", " ")
	for _, o := range c.Machines {
		writeWrapped(w, "", "The machines differ in "+o.String()+".", " ")
	}
	for _, o := range c.Options {
		writeWrapped(w, "", "The runs differ in --"+o.String()+".", " ")
	}
	fmt.Fprintf(w, "\n"+differenceRow, "  SIDE", "UNIT", "A", "RANGE", "B", "RANGE", "CHANGE", "P", "VERDICT")
	name := ""
	for _, d := range c.Differences {
		if d.Name != name {
			name = d.Name
			fmt.Fprintln(w)
			writeWrapped(w, "", sharedName(&d), "/")
		}
		side := "  " + ui.InertLine(d.Side)
		if ui.WidthOf(side) > sideColumns {
			writeWrapped(w, "  ", d.Side, " ")
			side = ""
		}
		fmt.Fprintf(w, differenceRow, side, ui.InertLine(string(d.Metric)), narrowText(d.A.Median), rangeText(d.A),
			narrowText(d.B.Median), rangeText(d.B), changeText(&d), pText(&d), d.Verdict)
	}
	fmt.Fprintf(w, "\n%s\n", differencesLegend)
	if slices.ContainsFunc(c.Differences, func(d bench.Difference) bool { return d.Side == "flusher" }) {
		fmt.Fprintln(w, "The row flusher is the processor time of each operation that cannot run in parallel.")
	}
	fmt.Fprintln(w)
	showVerdicts(w, c)
}

// shortName returns the name of a result without two long defaults, so that most names fit a line.
func shortName(name string) string {
	return strings.NewReplacer("/producer=idempotent", "", "/files=written", "").Replace(name)
}

// sharedName returns the name of a difference without the options in which the runs differ.
func sharedName(d *bench.Difference) string {
	parts := slices.DeleteFunc(strings.Split(shortName(d.Name), "/"), func(part string) bool {
		if part == "timed" { // Other options switch it on, so it may apply to one run only.
			return len(d.Options) > 0
		}
		return slices.ContainsFunc(d.Options, func(o bench.OptionChange) bool { return part == o.Name || part == o.Name+"="+o.A })
	})
	return strings.Join(parts, "/")
}

// showVerdicts prints how many figures have each verdict, and what to do about the unknown ones.
func showVerdicts(w io.Writer, c *bench.Comparison) {
	counts := map[bench.Verdict]int{}
	var reasons []string
	for _, d := range c.Differences {
		counts[d.Verdict]++
		if d.Verdict == bench.Unknown && !slices.Contains(reasons, d.Reason) {
			reasons = append(reasons, d.Reason)
		}
	}
	fmt.Fprintf(w, "%d better, %d worse, %d within the noise (~), %d unknown (?).\n",
		counts[bench.Better], counts[bench.Worse], counts[bench.Same], counts[bench.Unknown])
	if len(reasons) > 0 {
		writeWrapped(w, "", "The unknown figures may or may not differ: "+strings.Join(reasons, "; ")+
			". Measure both runs again with --rounds 9, on an idle machine.", " ")
	}
	if n := len(c.OnlyA) + len(c.OnlyB); n > 0 {
		fmt.Fprintf(w, "Not compared, because only one of the runs has them: %s.\n", counted(n, "result"))
	}
}

// writeWrapped prints a text from a file in lines of at most reportColumns. The first line
// follows a prefix, and the others are indented as far.
func writeWrapped(w io.Writer, prefix, text, separator string) {
	for _, line := range wrap(ui.InertLine(text), separator, reportColumns-len(prefix)) {
		fmt.Fprintln(w, prefix+line)
		prefix = strings.Repeat(" ", len(prefix))
	}
}

// narrowText returns a number in at most nine columns.
func narrowText(v float64) string {
	if math.Abs(v) >= 1e8 {
		return strconv.FormatFloat(v, 'e', 2, 64)
	}
	return decimalText(v)
}

// rangeText returns half the distance between the lowest and the highest round, relative to the median.
func rangeText(s bench.Spread) string {
	percent := 50 * (s.Max - s.Min) / s.Median
	switch {
	case s.Max == s.Min || s.Median <= 0:
		return "-"
	case percent > 999:
		return ">999%"
	}
	return fmt.Sprintf("±%.0f%%", percent)
}

// pText returns the p-value, or a dash if the rounds were too few for a test.
func pText(d *bench.Difference) string {
	tested := d.P < 1 || d.Verdict == bench.Same || d.Reason == "too noisy"
	if !tested {
		return "-"
	}
	return fmt.Sprintf("%.3f", d.P)
}

// fromZero reports whether a change has no relative size.
func fromZero(d *bench.Difference) bool { return d.A.Median == 0 && d.B.Median != 0 }

// changeText returns a relative change in at most eight columns.
func changeText(d *bench.Difference) string {
	switch {
	case fromZero(d):
		return "from 0"
	case d.Change >= 99:
		return fmt.Sprintf("×%.3g", d.Change+1)
	}
	return fmt.Sprintf("%+.1f%%", 100*d.Change)
}

// showDifferences prints a row with all fields for each difference, as JSON or as a wide table.
func showDifferences(out *ui.Output, c *bench.Comparison) {
	for _, d := range c.Differences {
		out.Begin("difference")
		out.String("name", d.Name)
		out.String("side", d.Side)
		out.String("unit", string(d.Metric))
		addSpread(out, "a", d.A)
		addSpread(out, "b", d.B)
		if out.JSON {
			out.Object("options", append([]bench.OptionChange{}, d.Options...))
			out.String("reason", d.Reason)
		}
		change := &d.Change
		if fromZero(&d) {
			change = nil
		}
		addDecimal(out, "change", change, changeText(&d))
		addDecimal(out, "p", &d.P, fmt.Sprintf("%.3f", d.P))
		out.String("verdict", string(d.Verdict))
		out.End()
	}
}

// addSpread adds the median and the range of several rounds.
func addSpread(o *ui.Output, name string, s bench.Spread) {
	if o.JSON {
		o.Object(name, s)
		return
	}
	o.Cell(name, decimalText(s.Median), true)
	o.Cell("range", fmt.Sprintf("%s … %s", decimalText(s.Min), decimalText(s.Max)), false)
}

// addDecimal adds a fraction: with full precision in JSON, as text in a table.
func addDecimal(o *ui.Output, name string, v *float64, text string) {
	if o.JSON {
		o.Object(name, v)
		return
	}
	o.Cell(name, text, true)
}
