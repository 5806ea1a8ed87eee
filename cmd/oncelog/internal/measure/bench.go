package measure

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/pprof"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/measure/workload"
	"github.com/oncelog/oncelog/internal/vfs"
)

// exitStopped is the exit code of a bench that Ctrl-C stopped. It has printed the results of
// the completed rounds.
const exitStopped = 3

var errStopped = &ui.ExitError{Code: exitStopped, Err: errors.New("stopped; the figures are of the completed rounds")}

// defaultLength is the length of a round without --length.
const defaultLength = time.Second

// benchDirName is the directory that a bench creates for its files.
const benchDirName = "oncelog-bench"

// NewCommand returns the command bench.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "bench",
		Short:   "Benchmark the engine on this machine, or a running broker",
		Example: benchExamples,
		Args:    ui.UnknownCommand,
	}
	for _, w := range benchWorkloads {
		cmd.AddCommand(newBenchWorkloadCommand(w))
	}
	cmd.AddCommand(newBenchSuiteCommand(), newBenchScaleCommand(), newBenchCompareCommand(), newBenchCrashCommand())
	for _, local := range cmd.Commands() {
		pointToServerLoad(local)
	}
	cmd.AddCommand(newBenchFilesCommand())
	addServerLoads(cmd)
	return cmd
}

// benchRun has the options that all measuring commands share.
type benchRun struct {
	dir, format, profile string
	page                 benchPage
	keep                 bool
	config               bench.Config
	series               []seriesRow // set by the measurement, if it is a series
	runSeries            []seriesRow // the same for RunPipeline
	files                []*fileRuns // set by the measurement of workload files
}

// commonFlags adds the flags that all measuring commands share.
func (r *benchRun) commonFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&r.dir, "dir", ".", "create "+benchDirName+" in this directory, whose disk is measured")
	f.BoolVar(&r.keep, "keep", false, "keep the files until the next benchmark in the same directory")
	f.StringVarP(&r.format, "output", "o", ui.FormatText, formatHelp)
	r.page.flags(cmd)
	f.StringVar(&r.profile, "profile", "",
		"write pprof profiles (CPU, heap, mutex, block) and a trace to this `directory`, which slows the benchmark; it does not name a connection")
}

// flags adds the flags that all commands with rounds of a given length share.
func (r *benchRun) flags(cmd *cobra.Command) {
	r.commonFlags(cmd)
	f := cmd.Flags()
	f.BoolVar(&r.config.Direct, "direct", false, "open the store without the write buffer and the journal")
	parallel := f.String("parallel-journal", "", "`on|off`: write the journal from several cores (default on from eight cores)")
	ui.CompleteChoices(cmd, "parallel-journal", "on", "off")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		choices := map[string]*bool{"": nil, "on": new(true), "true": new(true), "off": new(false), "false": new(false)}
		var known bool
		if r.config.ParallelJournal, known = choices[*parallel]; !known {
			return ui.UsageError(cmd, fmt.Errorf("--parallel-journal is %q, want on or off", *parallel))
		}
		return nil
	}
	f.IntVar(&r.config.Rounds, "rounds", 0, "number of rounds (default 5, or as the suite chooses)")
	f.DurationVar(&r.config.Length, "length", 0, "length of a round (default 1s, or as the suite chooses)")
	f.Var(ui.SizeFlag{Size: &r.config.Bytes}, "bytes", "maximum bytes per round; for read, aborted and recovery, "+
		"the size of the data (default 256MiB, or as the suite chooses)")
}

// run creates the workspace, measures and prints.
func (r *benchRun) run(cmd *cobra.Command, estimate bench.Estimate, measure func(context.Context, *bench.Workspace) (*bench.Report, error)) (err error) {
	out, err := newBenchOutput(cmd.OutOrStdout(), r.format)
	if err != nil {
		return ui.UsageError(cmd, err)
	}
	out.goals = r.page.goals
	if err := r.page.check(); err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}
	dir := filepath.Join(r.dir, benchDirName)
	if info, err := os.Stat(r.dir); err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: ui.Unreadable(r.dir, err)}
	} else if !info.IsDir() {
		return &ui.ExitError{Code: ui.ExitFailed, Err: fmt.Errorf("%s is not a directory", r.dir)}
	}
	ctx, stop := ui.Interruptible(cmd.Context())
	defer stop()
	fmt.Fprintf(cmd.ErrOrStderr(), "%s in %s: %s\n", cmd.CommandPath(), dir, estimate)
	w, err := bench.OpenWorkspace(dir)
	if err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: trimPackage(err)}
	}
	defer func() { err = errors.Join(err, w.Close(r.keep)) }()
	if err := w.Check(estimate.Disk); err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: trimPackage(err)}
	}
	report, err := r.measure(ctx, cmd, w, measure)
	return r.conclude(ctx, cmd, out, report, err)
}

// conclude prints what was measured, and returns the error of the measurement with its exit code.
func (r *benchRun) conclude(ctx context.Context, cmd *cobra.Command, out *benchOutput, report *bench.Report, err error) error {
	if report != nil && (err == nil || len(report.Results)+len(report.Rows) > 0) {
		report.Engine = ui.Version()
		out.series = r.series
		out.runSeries = r.runSeries
		out.files = r.files
		if warning := report.Machine.Warning(); warning != "" {
			ui.Note(cmd.ErrOrStderr(), "%s Name a directory on a disk with --dir.", warning)
		}
		if err := errors.Join(out.report(report), r.page.write(cmd, report, nil)); err != nil {
			return err
		}
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, workload.ErrViolation):
		return &ui.ExitError{Code: ui.ExitDamaged, Err: err}
	case ctx.Err() != nil && errors.Is(err, ctx.Err()) && !errors.Is(err, workload.ErrTopicsLeft):
		if r.files != nil {
			return &ui.ExitError{Code: exitStopped, Err: errors.New("stopped; the figures are of the time until then")}
		}
		return errStopped
	case errors.Is(err, bench.ErrInvalidConfig):
		return ui.UsageError(cmd, err)
	}
	return &ui.ExitError{Code: ui.ExitFailed, Err: err}
}

// measure runs a measurement, and writes profiles if requested.
func (r *benchRun) measure(ctx context.Context, cmd *cobra.Command, w *bench.Workspace, measure func(context.Context, *bench.Workspace) (*bench.Report, error)) (_ *bench.Report, err error) {
	if r.profile != "" {
		profiles, err := bench.StartProfiles(r.profile)
		if err != nil {
			if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrPermission) {
				return nil, fmt.Errorf("--profile: %w", err)
			}
			return nil, err
		}
		defer func() {
			if e := profiles.Stop(); e != nil {
				err = errors.Join(err, e)
				return
			}
			fmt.Fprintf(cmd.ErrOrStderr(), "profiles are in %s; do not use figures measured with them\n", r.profile)
		}()
	}
	var report *bench.Report
	// The workloads replace the label where they measure.
	pprof.Do(ctx, pprof.Labels("stage", "harness"), func(ctx context.Context) { report, err = measure(ctx, w) })
	return report, err
}

// prepare sets the options that have no flag.
func (r *benchRun) prepare(cmd *cobra.Command) *ui.Progress {
	p := ui.NewProgress(cmd.ErrOrStderr())
	r.config.Progress = p.Text
	r.config.EachSecond = showSecond(cmd.ErrOrStderr(), p, operationNames[r.config.Workload])
	r.config.Crash = crashChild
	r.config.AfterPowerLoss = anotherBoot{vfs.Wrapper{FS: vfs.Machine()}}
	return p
}
