// Package benchmain has what the small benchmark programs share: the flags -dir and -o, the workspace, and
// the report.
package benchmain

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/stats"
)

// Program is one benchmark. Its own flags are parsed before its functions are called.
type Program struct {
	Name    string // of the command
	Profile string // of its report

	// Validate returns an error if the program's own flags are wrong.
	Validate func() error
	// SpaceBytes returns how much free space the program needs. It may be nil.
	SpaceBytes func() int64
	// Measure adds its results to a report, and keeps its files in dir.
	Measure func(ctx context.Context, dir string, r *bench.Report) error
	// WriteText prints the report as a table.
	WriteText func(io.Writer, *bench.Report) error
}

// Main parses the flags, and runs the program until it ends or is interrupted. It exits after an error.
func (p Program) Main() {
	dir := flag.String("dir", ".", "create oncelog-bench in this directory, whose disk is measured")
	format := flag.String("o", "text", "format: text or json")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := p.Run(ctx, *dir, *format, os.Stdout); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", p.Name, err)
		os.Exit(1)
	}
}

// Run measures in a workspace below dir, removes the workspace, and prints the report.
func (p Program) Run(ctx context.Context, dir, format string, out io.Writer) error {
	if format != "text" && format != "json" {
		return fmt.Errorf("-o is %q: want text or json", format)
	}
	if err := p.Validate(); err != nil {
		return err
	}
	r, err := p.measure(ctx, dir)
	if err != nil {
		return err
	}
	if format == "json" {
		return r.WriteJSON(out)
	}
	return p.WriteText(out, r)
}

func (p Program) measure(ctx context.Context, dir string) (r *bench.Report, err error) {
	space, err := bench.OpenWorkspace(filepath.Join(dir, "oncelog-bench"))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, space.Close(false)) }()
	if p.SpaceBytes != nil {
		if err := space.Check(p.SpaceBytes()); err != nil {
			return nil, err
		}
	}
	r = &bench.Report{Started: time.Now(), Profile: p.Profile}
	if r.Machine, err = bench.ThisMachine(ctx, space); err != nil {
		return nil, err
	}
	return r, p.Measure(ctx, space.Dir(), r)
}

// Result returns one side's result for a figure. It needs at least one sample, and takes one for each round.
func Result(name, side string, m bench.Metric, samples ...float64) bench.Result {
	return bench.Result{Name: name, Side: side, Metric: m, Rounds: len(samples), Samples: samples,
		Measured: bench.Spread{Median: stats.Median(samples), Min: slices.Min(samples), Max: slices.Max(samples)}}
}
