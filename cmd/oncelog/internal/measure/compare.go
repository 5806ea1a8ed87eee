package measure

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

func newBenchCompareCommand() *cobra.Command {
	var format string
	var page benchPage
	cmd := &cobra.Command{
		Use:     "compare A B",
		Short:   "Compare the results of two runs",
		Long:    benchCompareHelp,
		Example: benchCompareExamples,
		Args:    ui.Usage(cobra.ExactArgs(2)),
		RunE: func(cmd *cobra.Command, args []string) error {
			out, err := ui.NewOutput(cmd.OutOrStdout(), format)
			if err != nil {
				return ui.UsageError(cmd, err)
			}
			if page.goals && page.name == "" {
				return ui.UsageError(cmd, errors.New("--goals is for the web page: add --html"))
			}
			if err := page.check(args...); err != nil {
				return &ui.ExitError{Code: ui.ExitFailed, Err: err}
			}
			var reports [2]*bench.Report
			for i, name := range args {
				if reports[i], err = readReport(name); err != nil {
					return &ui.ExitError{Code: ui.ExitFailed, Err: err}
				}
			}
			c, err := bench.Compare(reports[0], reports[1])
			if err != nil {
				reason := shortName(trimPackage(err).Error()) // It can name workloads.
				return &ui.ExitError{Code: ui.ExitFailed, Err: errors.New(ui.InertLine(reason))}
			}
			showNotes(cmd.ErrOrStderr(), c, args[0], args[1], format != ui.FormatText)
			if format == ui.FormatText {
				showComparison(out.Writer(), c, args[0], args[1])
			} else {
				showDifferences(out, c)
			}
			return errors.Join(out.Flush(), page.write(cmd, reports[1], reports[0]))
		},
	}
	ui.OutputFlag(cmd, &format)
	page.flags(cmd)
	cmd.Flags().BoolVar(&page.goals, "goals", false, "also show the performance goals of a suite on the web page")
	return cmd
}

func readReport(name string) (*bench.Report, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, ui.Unreadable(name, err)
	}
	defer f.Close()
	r, err := bench.ReadReport(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; make one with: oncelog bench … -o json", name, trimPackage(err))
	}
	return r, nil
}

// showNotes prints what else differs between the runs. The text names the machines and the options itself.
func showNotes(stderr io.Writer, c *bench.Comparison, a, b string, withOptions bool) {
	const prefix = "oncelog: "
	if withOptions {
		for _, o := range c.Machines {
			writeWrapped(stderr, prefix, "the machines differ in "+o.String(), " ")
		}
		for _, o := range c.Options {
			writeWrapped(stderr, prefix, "the runs differ in --"+o.String(), " ")
		}
	}
	for _, note := range c.Notes {
		writeWrapped(stderr, prefix, note, " ")
	}
	for _, name := range c.OnlyA {
		writeWrapped(stderr, prefix, "only in "+a+", so not compared: "+shortName(name), "/")
	}
	for _, name := range c.OnlyB {
		writeWrapped(stderr, prefix, "only in "+b+", so not compared: "+shortName(name), "/")
	}
}
