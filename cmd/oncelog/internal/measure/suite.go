package measure

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// benchProfiles are the profiles of a suite.
var benchProfiles = []bench.Profile{bench.Quick, bench.Standard, bench.NVMe}

func newBenchSuiteCommand() *cobra.Command {
	r, s := &benchRun{}, &bench.SuiteConfig{}
	limits := true
	cmd := &cobra.Command{
		Use:     "suite [quick|standard|nvme]",
		Short:   "Measure the main operations against their performance goals",
		Long:    benchSuiteHelp,
		Example: benchSuiteExamples,
		Args:    ui.Usage(cobra.MaximumNArgs(1)),
		RunE: func(cmd *cobra.Command, args []string) error {
			s.Profile = bench.Quick
			if len(args) > 0 {
				s.Profile = bench.Profile(args[0])
			}
			if !slices.Contains(benchProfiles, s.Profile) {
				return ui.UsageError(cmd, fmt.Errorf("profile %q is unknown, want quick, standard or nvme", args[0]))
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
				return bench.Suite(ctx, space, *s)
			})
		},
	}
	r.flags(cmd)
	cmd.Flags().StringSliceVar(&s.Only, "only", nil, "goals to measure, by name or id, such as burst or P1 (default all)")
	cmd.Flags().BoolVar(&limits, "limits", true, "run the reference programs, which most goals are relative to")
	return cmd
}
