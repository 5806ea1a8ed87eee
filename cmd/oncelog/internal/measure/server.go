package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/client"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// serverRun has the options that all loads on a running broker share.
type serverRun struct {
	connection           client.Flags
	format, compression  string
	existing             string // --topic
	page                 benchPage
	series               ui.Series
	rounds               int
	length, warmup       time.Duration
	partitions, replicas int
}

// defaultWarmup is the warm-up of each load, unless its rounds are shorter.
const defaultWarmup = time.Second

// flags adds the shared flags. Call it after the command's own flags have been added.
func (s *serverRun) flags(cmd *cobra.Command) {
	s.connection.Add(cmd)
	s.page.htmlFlag(cmd)
	f := cmd.Flags()
	f.Lookup("profile").Usage += "; it does not write pprof profiles"
	f.StringVarP(&s.format, "output", "o", ui.FormatText, "text, json (one object per line) or go (for benchstat)")
	f.IntVar(&s.rounds, "rounds", 3, "number of rounds")
	f.DurationVar(&s.length, "length", 3*time.Second, "length of a round")
	f.DurationVar(&s.warmup, "warmup", 0, "run each load this long before its first round; 0 turns it off (default 1s, or --length if that is shorter)")
	f.IntVar(&s.partitions, "partitions", 6, "partitions of the topic")
	f.StringVar(&s.existing, "topic", "", "use this existing `topic`, which keeps all that is written (default: a new topic for each round)")
	f.IntVar(&s.replicas, "replicas", 0, "replication factor of the topic (default: that of the broker)")
	f.StringVar(&s.compression, "compression", "none", "none, gzip, snappy, lz4 or zstd")
	s.series.Allow(f, seriesFlags...)
}

// addServerLoads gives the command bench a subcommand for each load, and lets it run all loads itself.
func addServerLoads(parent *cobra.Command) {
	all := &serverRun{}
	size, writers := defaultRecordBytes, 1
	parent.Flags().Var(ui.IntSizeFlag{Size: &size}, "size", "size of a record's value")
	parent.Flags().IntVar(&writers, "writers", writers, "connections for each partition in produce, and producers in transactions")
	all.flags(parent)
	parent.Long = benchHelp + "\n\n" + seriesHelp(&all.series) + "\n\n" + benchExitHelp
	allLoads := func() []*serverLoad {
		loads := serverLoads()
		for _, l := range loads {
			l.size = size
			if l.hasWriters {
				l.writers = writers
			}
		}
		return loads
	}
	parent.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case all.connection.Given():
			return all.run(cmd, allLoads)
		case cmd.Flags().NFlag() > 0: // A default connection alone never starts a load.
			return ui.UsageError(cmd, errors.New("name a benchmark, such as 'oncelog bench suite', or a broker with --server"))
		}
		return cmd.Help()
	}
	for _, l := range serverLoads() {
		s := &serverRun{}
		cmd := &cobra.Command{
			Use:     l.name,
			Short:   l.short,
			Example: fmt.Sprintf("  oncelog bench %s --server localhost:9092\n%s", l.name, l.example),
			Args:    ui.Usage(cobra.NoArgs),
			RunE: func(cmd *cobra.Command, _ []string) error {
				return s.run(cmd, func() []*serverLoad { return []*serverLoad{new(*l)} })
			},
		}
		cmd.Flags().Var(ui.IntSizeFlag{Size: &l.size}, "size", "size of a record's value")
		l.flags(cmd.Flags(), l)
		s.flags(cmd)
		cmd.Long = l.long + "\n\n" + seriesHelp(&s.series) + "\n\n" + serverHelp
		parent.AddCommand(cmd)
	}
}

// pointToServerLoad makes a benchmark of the engine answer --server with the command that takes it.
func pointToServerLoad(cmd *cobra.Command) {
	load := cmp.Or(map[string]string{
		"append": "oncelog bench produce --server HOST:PORT",
		"read":   "oncelog bench consume --server HOST:PORT",
		"txn":    "oncelog bench transactions --server HOST:PORT",
	}[cmd.Name()], "oncelog bench --server HOST:PORT")
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if !strings.HasSuffix(err.Error(), "unknown flag: --server") {
			return cmd.Parent().FlagErrorFunc()(cmd, err)
		}
		return ui.UsageError(cmd, fmt.Errorf("this benchmark runs without a broker; to load one, use '%s'", load))
	})
}

// check returns what is wrong with the flags of a load.
func (s *serverRun) check(l *serverLoad) error {
	const batchMax = 768 << 10 // fits the default limit of a broker with the headers of the records
	for _, f := range []struct {
		name               string
		value, least, most int
	}{
		{"--rounds", s.rounds, 1, 1000},
		{"--partitions", l.partitions, 1, 1000},
		{"--replicas", s.replicas, 0, math.MaxInt16},
		{"--size", l.size, 8, batchMax},
		{"--batch", l.batch, 1, min(10_000, batchMax/max(l.size, 1))},
		{"--writers", l.writers, 1, 256},
		{"--readers", l.readers, 1, 256},
		{"--rate", l.rate, 1, 1_000_000},
	} {
		if err := inRange(f.name, f.value, f.least, f.most); err != nil {
			return err
		}
	}
	if s.length <= 0 || s.length > 24*time.Hour {
		return fmt.Errorf("--length is %v, want a time such as 3s, and at most 24h", s.length)
	}
	if s.warmup < 0 || s.warmup > time.Hour {
		return fmt.Errorf("--warmup is %v, want a time such as 30s, and at most 1h", s.warmup)
	}
	if _, known := codecNamed(l.compression); !known {
		return fmt.Errorf("--compression %q is unknown, want none, gzip, snappy, lz4 or zstd", l.compression)
	}
	if l.bytes <= 0 {
		return errors.New("--bytes is 0, want a size such as 512MiB")
	}
	return nil
}

// plan returns the loads to measure, each with a combination of the series. Those of one kind are
// neighbours. The function current returns new loads with the values that the flags' variables have.
func (s *serverRun) plan(cmd *cobra.Command, current func() []*serverLoad) ([]*serverLoad, error) {
	if !cmd.Flags().Changed("warmup") {
		s.warmup = min(defaultWarmup, s.length)
	}
	for _, name := range []string{"partitions", "replicas"} {
		if s.existing != "" && cmd.Flags().Changed(name) {
			return nil, fmt.Errorf("--%s is for new topics, so leave it out with --topic", name)
		}
	}
	byKind := make([][]*serverLoad, len(current()))
	err := s.series.Each(func(point []ui.Choice) error {
		for kind, l := range current() {
			l.partitions, l.compression, l.length = s.partitions, s.compression, s.length
			l.point = slices.DeleteFunc(slices.Clone(point), func(c ui.Choice) bool { return c.Flag == "writers" && !l.hasWriters })
			if !cmd.Flags().Changed("batch") { // Large records must not make the default invalid.
				l.batch = max(1, min(l.batch, defaultBatchBytes/max(l.size, 1)))
			}
			if err := s.check(l); err != nil {
				return err
			}
			if !slices.ContainsFunc(byKind[kind], func(planned *serverLoad) bool { return slices.Equal(planned.point, l.point) }) {
				byKind[kind] = append(byKind[kind], l)
			}
		}
		return nil
	})
	return slices.Concat(byKind...), err
}

// run measures the loads, and prints the results of all completed rounds.
func (s *serverRun) run(cmd *cobra.Command, current func() []*serverLoad) error {
	out, err := newBenchOutput(cmd.OutOrStdout(), s.format)
	if err != nil {
		return ui.UsageError(cmd, err)
	}
	if s.format == ui.FormatWide {
		return ui.UsageError(cmd, errors.New("a load on a broker has no wide table: use text, json or go"))
	}
	loads, err := s.plan(cmd, current)
	if err != nil {
		return ui.UsageError(cmd, err)
	}
	if err := s.page.check(); err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}
	ctx, stop := ui.Interruptible(cmd.Context())
	defer stop()
	target, err := newTarget(ctx, s)
	if err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}
	defer target.admin.Close()
	s.connection.Announce()
	if err := target.prepare(ctx, loads, cmd.ErrOrStderr()); err != nil {
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}

	report := &bench.Report{Started: time.Now(), Profile: bench.ServerProfile, Engine: ui.Version(), Machine: clientMachine()}
	progress := ui.NewProgress(cmd.ErrOrStderr())
	for i := 0; i < len(loads) && err == nil; i++ {
		var rounds []serverRound
		var seconds []bench.Second
		show := showSecond(cmd.ErrOrStderr(), progress, loads[i].operations())
		meter := timeline.New(time.Duration(s.rounds)*s.length, func(second timeline.Second) {
			seconds = append(seconds, bench.Second(second))
			show(bench.Second(second))
		})
		if rounds, err = target.measure(ctx, loads[i], meter, progress); len(rounds) > 0 {
			result := s.result(loads[i], rounds, err != nil)
			result.Timeline = seconds
			report.Results = append(report.Results, result)
		}
	}
	progress.Done()
	report.Interrupted = ctx.Err() != nil
	if len(report.Results) > 0 {
		report.Broker = brokerOf(target.admin, target.layout.Replicas)
		err = errors.Join(err, out.serverReport(report, target.describe(loads), loads), s.page.write(cmd, report, nil))
	}
	switch {
	case target.leftBehind != nil:
		return &ui.ExitError{Code: ui.ExitFailed, Err: errors.Join(err, target.leftBehind)}
	case report.Interrupted && errors.Is(err, context.Canceled):
		return errStopped
	case err != nil:
		return &ui.ExitError{Code: ui.ExitFailed, Err: err}
	}
	return nil
}

// clientMachine describes this machine for a report on a broker.
func clientMachine() bench.Machine {
	return bench.Machine{Cores: runtime.NumCPU(), GOMAXPROCS: runtime.GOMAXPROCS(0), Arch: runtime.GOARCH, OS: runtime.GOOS, Go: runtime.Version()}
}

// brokerOf describes the broker of a client for a report.
func brokerOf(c *kgo.Client, replicas int) *bench.Broker {
	seeds, _ := c.OptValue(kgo.SeedBrokers).([]string)
	return &bench.Broker{Address: strings.Join(seeds, ","), Replicas: replicas}
}
