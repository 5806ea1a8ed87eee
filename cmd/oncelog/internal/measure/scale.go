package measure

import (
	"context"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/vfs"
)

func newBenchScaleCommand() *cobra.Command {
	r, s := &benchRun{}, &bench.ScaleConfig{FS: vfs.Machine()}
	cmd := &cobra.Command{
		Use:     "scale",
		Short:   "Measure how costs grow with the size of the work",
		Long:    benchScaleHelp,
		Example: benchScaleExamples,
		Args:    ui.Usage(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			estimate, err := s.Estimate()
			if err != nil {
				return ui.UsageError(cmd, trimPackage(err))
			}
			return r.run(cmd, estimate, func(ctx context.Context, space *bench.Workspace) (*bench.Report, error) {
				progress := r.prepare(cmd)
				defer progress.Done()
				s.Progress = r.config.Progress
				return bench.Scale(ctx, space, *s)
			})
		},
	}
	r.commonFlags(cmd)
	f := cmd.Flags()
	f.StringSliceVar(&s.Only, "only", nil, "run only some of these workloads: "+strings.Join(bench.ScaleWorks(), ", "))
	f.IntVar(&s.Times, "times", 1, "multiply the sizes by this factor")
	f.IntVar(&s.Rounds, "rounds", 1, "number of rounds")
	return cmd
}

// scaledWork has what was measured of a work: a result for each size, and a row for each cost.
type scaledWork struct {
	name, unit string
	results    []*bench.Result
	rows       []bench.Row
}

func scaledWorks(r *bench.Report) (works []scaledWork) {
	each := len(bench.CostNames())
	for rows := r.Rows; len(rows) >= each; rows = rows[each:] {
		prefix := rows[0].ID[:strings.LastIndex(rows[0].ID, "/")+1]
		w := scaledWork{name: strings.Trim(strings.TrimPrefix(prefix, "scale"), "/"), rows: rows[:each]}
		for i := range r.Results {
			if rest, ok := strings.CutPrefix(r.Results[i].Name, prefix); ok {
				w.unit, _, _ = strings.Cut(rest, "=")
				w.results = append(w.results, &r.Results[i])
			}
		}
		if len(w.results) > 0 {
			works = append(works, w)
		}
	}
	return works
}

// size returns the number of units of a result.
func (w *scaledWork) size(i int) string {
	_, n, _ := strings.Cut(w.results[i].Name, "=")
	return n
}

// showScaled prints a table for each work: its costs at each size, and how they grow. Costs
// that the work does not have are left out. The last table has a line for each work.
func showScaled(out *ui.Output, r *bench.Report) {
	works, faster := scaledWorks(r), 0
	for i := range works {
		w := &works[i]
		out.File(fmt.Sprintf("%s: %s; costs for each of N %s", w.name, w.rows[0].What, w.unit))
		for n, cost := range bench.CostNames() {
			if costless(w.results, cost.Metric) {
				continue
			}
			row := &w.rows[n]
			out.Begin("cost")
			out.String("cost", cost.Name)
			for i, one := range w.results {
				out.Cell("N="+w.size(i), costText(cost.Metric, one.Cost(cost.Metric)), true)
			}
			growth := "-"
			if row.Measured != nil {
				growth = fmt.Sprintf("%s (%.1f)", row.Note, math.Abs(*row.Measured))
			}
			if row.Holds != nil && !*row.Holds {
				growth += ", wanted: " + row.Goal
				faster++
			}
			out.String("growth", growth)
			out.End()
		}
	}
	out.File("all: time for each, and what grows faster than it should")
	for i := range works {
		works[i].showVerdict(out)
	}
	out.File("")
	if !r.Interrupted {
		writeFaster(out.Writer(), faster)
	}
	if others := r.Others(); others > bench.BusyShare {
		fmt.Fprintf(out.Writer(), "Other programs used %.0f %% of the processors: the times are too long.\n", 100*others)
	}
}

// showVerdict prints the line of a work.
func (w *scaledWork) showVerdict(out *ui.Output) {
	time, last := bench.CostNames()[0].Metric, len(w.results)-1
	out.Begin("work")
	out.String("work", w.rows[0].What)
	out.Cell("from", costText(time, w.results[0].Cost(time)), true)
	out.Cell("to", costText(time, w.results[last].Cost(time)), true)
	out.String("for", fmt.Sprintf("%s to %s %s", w.size(0), w.size(last), w.unit))
	verdict, separator := "", ""
	for n, cost := range bench.CostNames() {
		if row := &w.rows[n]; row.Holds != nil && !*row.Holds {
			verdict += separator + cost.Name + ": " + row.Note
			separator = ", "
		}
	}
	switch {
	case w.rows[0].Measured == nil:
		verdict = "interrupted"
	case verdict == "":
		verdict = "as it should"
	}
	out.String("verdict", verdict)
	out.End()
}

func writeFaster(w io.Writer, n int) {
	switch n {
	case 0:
		fmt.Fprintln(w, "\nNo cost grows faster than it should.")
	case 1:
		fmt.Fprintln(w, "\nOne cost grows faster than it should.")
	default:
		fmt.Fprintf(w, "\n%d costs grow faster than they should.\n", n)
	}
}

// costless reports whether a work does not have a cost at any size.
func costless(of []*bench.Result, m bench.Metric) bool {
	for _, one := range of {
		if one.Cost(m) != 0 {
			return false
		}
	}
	return true
}

// costText returns a cost with its unit.
func costText(m bench.Metric, v float64) string {
	switch name := string(m); {
	case strings.HasSuffix(name, "ns/op"):
		for _, unit := range []string{"ns", "µs", "ms"} {
			if v < 999.5 {
				return decimalText(v) + " " + unit
			}
			v /= 1000
		}
		return decimalText(v) + " s"
	case strings.HasSuffix(name, "B/op") && v >= 1000:
		return ui.SizeText(int64(v))
	case strings.HasSuffix(name, "B/op"):
		return decimalText(v) + " B"
	}
	return decimalText(v)
}
