package measure

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// benchProfiles are the sizes of a suite.
var benchProfiles = []bench.Profile{bench.Quick, bench.Standard, bench.NVMe}

func newBenchSuiteCommand() *cobra.Command {
	r, s := &benchRun{}, &bench.SuiteConfig{}
	limits := true
	cmd := &cobra.Command{
		Use:     "suite [quick|standard|nvme]",
		Short:   "Measure the main operations and minimal reference programs",
		Long:    benchSuiteHelp,
		Example: benchSuiteExamples,
		Args:    ui.Usage(cobra.MaximumNArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			s.Profile = bench.Quick
			if len(args) > 0 {
				s.Profile = bench.Profile(args[0])
			}
			if !slices.Contains(benchProfiles, s.Profile) {
				return ui.UsageError(cmd, fmt.Errorf("suite size %q is unknown, want quick, standard or nvme", args[0]))
			}
			s.Bare, s.Base = !limits, r.config
			estimate, err := s.Estimate()
			if err != nil {
				return ui.UsageError(cmd, trimPackage(err))
			}
			return r.run(cmd, estimate, func(ctx context.Context, space *bench.Workspace) (*bench.Report, error) {
				progress := r.prepare(cmd)
				defer progress.Done()
				s.Base = r.config
				showSuiteProgress(s, progress, cmd.ErrOrStderr())
				return bench.Suite(ctx, space, *s)
			})
		},
	}
	r.flags(cmd)
	cmd.Flags().StringSliceVar(&s.Only, "only", nil, "groups to measure, such as burst,read (default all)")
	cmd.Flags().BoolVar(&r.page.goals, "goals", false, "also show the project's performance goals and the ids of the rows")
	cmd.Flags().BoolVar(&limits, "limits", true, "also run the reference programs")
	return cmd
}

// showSuiteProgress makes a suite say which group it measures. A terminal gets one line that is updated
// with every round, and a log gets a line for each group.
func showSuiteProgress(s *bench.SuiteConfig, progress *ui.Progress, stderr io.Writer) {
	step := ""
	s.Begin = func(p bench.Promise, number, total int) {
		step = fmt.Sprintf("%d of %d: %s", number, total, p.What)
		if progress.Silent() {
			fmt.Fprintln(stderr, step)
		}
	}
	s.Base.Progress = func(string) {
		progress.Text(fmt.Sprintf("%v, %s", time.Since(progress.Started).Round(time.Second), step))
	}
}
