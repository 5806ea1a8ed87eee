package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/test/servermodel/nvme"
)

// settings are the flags.
type settings struct {
	cores   int
	gbps    float64
	rows    string
	rounds  int
	timeout time.Duration
	engine  string
	format  string
	check   bool
}

var errMissed = errors.New("these rows miss their required share")

func main() {
	var s settings
	flag.IntVar(&s.cores, "cores", 32, "the cores from which the store takes its settings; each goroutine still has its own")
	flag.Float64Var(&s.gbps, "drive", standardGBps, "the drive's bandwidth in GB/s")
	flag.StringVar(&s.rows, "rows", "", "rows such as 16384/256/512, txn10/16/256, or 262144/4/64+small with small appends beside it, separated by commas (default the standard rows)")
	flag.IntVar(&s.rounds, "rounds", 1, "rounds of each row, of which the median counts")
	flag.DurationVar(&s.timeout, "timeout", 2*time.Minute, "the real time after which a round fails")
	flag.StringVar(&s.engine, "engine", besideProgram("modelround"), "the build of modelround that has the engine to measure")
	flag.StringVar(&s.format, "o", "text", "format: text or json")
	flag.BoolVar(&s.check, "check", true, "exit with status 1 if a row misses its required share")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := s.validate(flag.Args())
	if err == nil {
		err = s.run(ctx, os.Stdout)
	}
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "servermodel:", err)
	if errors.Is(err, errMissed) {
		os.Exit(1)
	}
	os.Exit(2)
}

// besideProgram returns the path of a file in this program's directory. If that is unknown, it returns the
// name, which is then searched in PATH.
func besideProgram(name string) string {
	self, err := os.Executable()
	if err != nil {
		return name
	}
	return filepath.Join(filepath.Dir(self), name)
}

func (s *settings) validate(arguments []string) error {
	switch {
	case len(arguments) > 0:
		return fmt.Errorf("%q is not a flag: choose rows with -rows", arguments[0])
	case s.cores < 1 || s.cores > 1024:
		return fmt.Errorf("-cores is %d: want 1 to 1024", s.cores)
	case !(s.gbps >= 0.01 && s.gbps <= 1000):
		return fmt.Errorf("-drive is %g: want 0.01 to 1000", s.gbps)
	case s.rounds < 1 || s.timeout <= 0:
		return errors.New("want positive -rounds and -timeout")
	case s.format != "text" && s.format != "json":
		return fmt.Errorf("-o is %q: want text or json", s.format)
	}
	return nil
}

// hasRequirements reports whether the required shares apply to the chosen server.
func (s *settings) hasRequirements() bool { return s.cores >= coresMin && s.gbps == standardGBps }

// run measures the chosen rows. As text, it prints each row as soon as it is measured.
func (s *settings) run(ctx context.Context, out io.Writer) error {
	rows, err := chooseRows(s.rows)
	if err != nil {
		return err
	}
	table := out
	if s.format == "json" {
		table = io.Discard
	}
	s.writeHead(table)
	var outcomes []outcome
	var missed []string
	for _, r := range rows {
		o, err := s.measure(ctx, r)
		if err != nil {
			return fmt.Errorf("row %s: %w", r.work, err)
		}
		o.writeLine(table)
		outcomes = append(outcomes, o)
		if o.isMissed() {
			missed = append(missed, r.work.String())
		}
	}
	if s.format == "json" {
		if err := s.report(outcomes).WriteJSON(out); err != nil {
			return err
		}
	}
	if s.check && len(missed) > 0 {
		return fmt.Errorf("%w: %s", errMissed, strings.Join(missed, ", "))
	}
	return nil
}

// measure runs the rounds of a row.
func (s *settings) measure(ctx context.Context, r row) (outcome, error) {
	costs := nvme.Server(s.gbps)
	o := outcome{row: r, bare: r.work.BareRate(&costs)}
	if !s.hasRequirements() {
		o.required = 0
	}
	for range s.rounds {
		result, err := s.runRound(ctx, r.work)
		if err != nil {
			return o, err
		}
		o.rates = append(o.rates, result.Rate)
		o.p99s = append(o.p99s, float64(result.P99)/float64(time.Microsecond))
		o.smallP50s = append(o.smallP50s, float64(result.SmallP50)/float64(time.Microsecond))
	}
	return o, nil
}
