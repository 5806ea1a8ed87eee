package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/profile"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
	"github.com/oncelog/oncelog/internal/measure/workload"
	"github.com/oncelog/oncelog/internal/vfs"
)

// filesRun has the options of the command that runs workload files.
type filesRun struct {
	benchRun
	cmd        *cobra.Command
	connection client.Flags
	rates      ui.Series
	given      workload.Spec // has the values of the flags that replace those of the files

	compression       string
	rounds, replicas  int
	together, isCheck bool
	onBroker          bool
}

func newBenchFilesCommand() *cobra.Command {
	r := &filesRun{}
	r.cmd = &cobra.Command{
		Use:     "workload FILE...",
		Short:   "Run producers and consumers as a file describes them",
		Long:    filesHelp,
		Example: filesExamples,
		Args:    ui.Usage(cobra.MinimumNArgs(1)),
		RunE:    func(_ *cobra.Command, paths []string) error { return r.runFiles(paths) },
	}
	r.connection.Add(r.cmd)
	r.page.htmlFlag(r.cmd)
	f := r.cmd.Flags()
	f.Lookup("profile").Usage = "`name` of a saved connection; if there is none and no --server, a directory for pprof profiles"
	f.Lookup("timeout").Usage = "how long a step may make no progress"
	f.StringVarP(&r.format, "output", "o", ui.FormatText, formatHelp)
	f.StringVar(&r.dir, "dir", ".", "create "+benchDirName+" in this directory, whose disk is measured")
	durabilityFlag(r.cmd, &r.config)
	f.StringVar(&r.compression, "compression", "none", "none, gzip, snappy, lz4 or zstd")
	f.IntVar(&r.replicas, "replicas", 0, "replication factor of the topics (default: that of the broker)")
	f.IntVar(&r.rounds, "rounds", 1, "run each workload so many times, and report the medians")
	f.Float64Var(&r.given.Rate, "rate", 0, "records per second, in place of producerRate; 0 finds the highest rate")
	f.DurationVar(&r.given.Length, "length", 0, "time of the measurement, in place of testDurationMinutes")
	f.DurationVar(&r.given.Warmup, "warmup", 0, "time of the warm-up, in place of warmupDurationMinutes")
	f.Var(ui.SizeFlag{Size: &r.given.Backlog}, "backlog", "backlog from which the consumers catch up, in place of consumerBacklogSizeGB")
	f.IntVar(&r.given.Transaction, "transaction", 0, "commit a transaction after so many records of a producer (default: no transactions)")
	f.BoolVar(&r.together, "together", false, "run all files at once, until the longest one ends")
	f.BoolVar(&r.isCheck, "check", false, "print what the files need, and run nothing")
	r.rates.Allow(f, "rate")
	return r.cmd
}

func (r *filesRun) runFiles(paths []string) error {
	r.chooseTarget()
	out, err := newBenchOutput(r.cmd.OutOrStdout(), r.format)
	if err := cmp.Or(err, r.checkFlags()); err != nil {
		return ui.UsageError(r.cmd, err)
	}
	if _, err := os.Stat(r.dir); err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: ui.Unreadable(r.dir, err)}
	}
	steps, estimate, err := r.plan(paths)
	if err := cmp.Or(err, r.page.check(paths...)); err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}
	switch {
	case r.isCheck:
		return nil
	case r.onBroker:
		ctx, stop := ui.Interruptible(r.cmd.Context())
		defer stop()
		report, err := r.runOnBroker(ctx, steps, estimate)
		return r.conclude(ctx, r.cmd, out, report, err)
	}
	return r.run(r.cmd, estimate, func(ctx context.Context, w *bench.Workspace) (*bench.Report, error) {
		return r.runOnStore(ctx, w, steps)
	})
}

// chooseTarget decides whether the flags name a broker. A default connection alone never starts a load.
func (r *filesRun) chooseTarget() {
	f := r.cmd.Flags()
	name := f.Lookup("profile").Value.String()
	var saved []string
	if profiles, err := profile.Locate(); err == nil { // A user without a home directory has none.
		saved, _ = profiles.Names() // One that cannot be listed cannot be used either.
	}
	r.onBroker = f.Changed("server") || f.Changed("client-config") || slices.Contains(saved, name)
	if !r.onBroker {
		r.profile = name
		r.config.Level = cmp.Or(r.config.Level, "fsync")
	}
}

func (r *filesRun) checkFlags() error {
	f := r.cmd.Flags()
	_, isCodec := codecNamed(r.compression)
	switch {
	case r.onBroker && (f.Changed("dir") || f.Changed("durability")):
		return errors.New("--dir and --durability are for the engine in this process, and a broker has its own settings")
	case !r.onBroker && f.Changed("replicas"):
		return errors.New("--replicas is for a broker, so add --server")
	case !r.onBroker && r.config.Level != "os" && r.config.Level != "fsync":
		return fmt.Errorf("--durability %q is unknown, want os or fsync", r.config.Level)
	case r.isCheck && (f.Changed("output") || f.Changed("html")):
		return errors.New("--check prints only text, so leave out --output and --html")
	case !isCodec:
		return fmt.Errorf("--compression %q is unknown, want none, gzip, snappy, lz4 or zstd", r.compression)
	}
	return cmp.Or(
		inRange("--rounds", r.rounds, 1, 1000),
		inRange("--replicas", r.replicas, 0, math.MaxInt16),
		inRange("--transaction", r.given.Transaction, 0, workload.TransactionMax),
		inRange("--backlog", r.given.Backlog, 0, workload.BacklogMax),
		inRange("--warmup", r.given.Warmup, 0, workload.TimeMax),
		inRange("--timeout", r.connection.Timeout, time.Millisecond, workload.TimeMax),
	)
}

func inRange[T cmp.Ordered](flag string, value, least, most T) error {
	if value >= least && value <= most {
		return nil
	}
	return fmt.Errorf("%s is %v, want %v to %v", flag, value, least, most)
}

// plan reads and checks all files. It returns the steps of the run, each with the workloads that run together.
func (r *filesRun) plan(paths []string) (steps [][]*fileRuns, estimate bench.Estimate, err error) {
	together := 1
	if r.together {
		together = len(paths)
	}
	var mistakes error
	for some := range slices.Chunk(paths, together) {
		err := r.rates.Each(func(point []ui.Choice) error {
			step, needs, err := r.planStep(some, point)
			steps = append(steps, step)
			estimate.Disk = max(estimate.Disk, int64(needs.Disk))
			estimate.Time += time.Duration(r.rounds) * needs.Time
			return err
		})
		if err != nil {
			mistakes = errors.Join(mistakes, errors.New(ui.InertLine(err.Error())))
		}
	}
	return steps, estimate, mistakes
}

func (r *filesRun) planStep(paths []string, point []ui.Choice) (step []*fileRuns, needs workload.Needs, err error) {
	for _, path := range paths {
		spec, err := r.readSpec(path)
		if err != nil {
			return nil, needs, err
		}
		step = append(step, &fileRuns{run: r, path: path, spec: spec, point: point})
		needs = needs.Plus(spec.Needs(r.onBroker))
	}
	free := int64(-1)
	if !r.onBroker {
		free, _ = vfs.Space(vfs.Machine(), r.dir)
	}
	name := strings.TrimSpace(strings.Join(paths, " with ") + " " + pointText(point))
	if err := needs.Check(free); err != nil {
		return nil, needs, fmt.Errorf("%s: %w", name, err)
	}
	if r.isCheck {
		estimate := bench.Estimate{Disk: int64(needs.Disk), Time: time.Duration(r.rounds) * needs.Time}
		_, err = fmt.Fprintf(r.cmd.OutOrStdout(), "%s: %s\n", ui.InertLine(name), estimate)
	}
	return step, needs, err
}

// readSpec reads a file, and replaces its values with those of the flags.
func (r *filesRun) readSpec(path string) (workload.Spec, error) {
	s, err := workload.ReadFile(path)
	if err != nil {
		return s, err
	}
	f := r.cmd.Flags()
	s.Transaction = r.given.Transaction
	if f.Changed("rate") {
		s.Rate = r.given.Rate
	}
	if f.Changed("length") {
		s.Length = r.given.Length
	}
	if f.Changed("warmup") {
		s.Warmup = r.given.Warmup
	}
	if f.Changed("backlog") {
		s.Backlog = r.given.Backlog
	}
	err = cmp.Or(inRange("--rate", s.Rate, 0, workload.RateMax), inRange("--length", s.Length, time.Millisecond, workload.TimeMax), s.Check())
	if err != nil {
		return s, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}

// runOnStore runs each round on a new store.
func (r *filesRun) runOnStore(ctx context.Context, w *bench.Workspace, steps [][]*fileRuns) (*bench.Report, error) {
	machine, err := bench.ThisMachine(ctx, w)
	if err != nil {
		return nil, err
	}
	return r.runSteps(ctx, machine, steps, func(run func(workload.Target) error) error {
		dir, err := w.NewDir()
		if err != nil {
			return err
		}
		target := &workload.Store{}
		target.Codec, _ = codecNamed(r.compression) // checkFlags has refused an unknown one.
		durability := map[string]oncelog.Durability{"os": oncelog.DurabilityOS, "fsync": oncelog.DurabilityFsync}[r.config.Level]
		pprof.Do(ctx, pprof.Labels("stage", "engine"), func(context.Context) {
			target.Store, err = oncelog.Open(dir, oncelog.Options{Durability: durability})
		})
		if err != nil {
			return err
		}
		pprof.Do(ctx, pprof.Labels("stage", "workload"), func(context.Context) { err = run(target) })
		return errors.Join(err, target.Store.Close(context.WithoutCancel(ctx)), os.RemoveAll(dir))
	})
}

func (r *filesRun) runOnBroker(ctx context.Context, steps [][]*fileRuns, estimate bench.Estimate) (*bench.Report, error) {
	// This memory is never touched. It makes the garbage collector run rarely, although the clients allocate for each record.
	defer runtime.KeepAlive(make([]byte, 256<<20))
	admin, err := r.connection.Connect(ctx, kgo.ClientID(loadgen.ClientID))
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	r.connection.Announce()
	fmt.Fprintf(r.cmd.ErrOrStderr(), "%s, for each replica: %s\n", r.cmd.CommandPath(), estimate)
	target := &workload.Broker{Admin: admin, Replicas: r.replicas, Linger: time.Millisecond}
	target.Client = func(more ...kgo.Opt) (*kgo.Client, error) {
		return r.connection.Client(append(more, kgo.ClientID(loadgen.ClientID), kgo.ProducerBatchCompression(client.Compressions[r.compression]))...)
	}
	report, err := r.runSteps(ctx, clientMachine(), steps, func(run func(workload.Target) error) error { return run(target) })
	report.Broker = brokerOf(admin, target.Replicas)
	if errors.Is(err, workload.ErrStalled) {
		err = fmt.Errorf("%w\nCheck that the broker still runs, and that it allows four connections for each client", err)
	}
	return report, r.connection.Explain(err)
}

// runSteps runs the rounds of all steps. withTarget calls its function with the target for one round.
func (r *filesRun) runSteps(ctx context.Context, m bench.Machine, steps [][]*fileRuns, withTarget func(func(workload.Target) error) error) (_ *bench.Report, err error) {
	report := &bench.Report{Started: time.Now(), Profile: bench.FileProfile, Machine: m}
	progress := ui.NewProgress(r.cmd.ErrOrStderr())
	defer progress.Done()
	o := workload.Options{Timeout: r.connection.Timeout, Pauses: true, Progress: progress.Text}
	o.EachSecond = func(s *workload.Spec, result *workload.Result) {
		progress.Done()
		r.showSecond(s, result)
	}
	for _, step := range steps {
		var specs []workload.Spec
		for _, file := range step {
			specs = append(specs, file.spec)
		}
		for round := 0; round < r.rounds && err == nil; round++ {
			err = withTarget(func(target workload.Target) error {
				results, err := workload.Run(ctx, target, specs, o)
				for i, file := range step {
					file.add(results[i], err)
				}
				return err
			})
		}
		for _, file := range step {
			if len(file.rounds) > 0 {
				r.files = append(r.files, file)
				report.Results = append(report.Results, file.results()...)
			}
		}
	}
	report.Interrupted = err != nil
	return report, err
}
