// Command tierbench compares tiered storage with the bare S3 client, against a SeaweedFS that it starts
// on loopback. "make bench-tier" installs the server and runs it.
//
// Each round measures both sides of each figure, and the side that goes first alternates.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/stats"
	"github.com/oncelog/oncelog/internal/test/benchmain"
	"github.com/oncelog/oncelog/internal/test/s3test"
)

// settings are the flags.
type settings struct {
	only         string
	rounds       int
	segments     int
	segmentBytes int64
	appendTime   time.Duration
}

func main() {
	var s settings
	flag.StringVar(&s.only, "only", "transfer,append,memory", "the parts to run")
	flag.IntVar(&s.rounds, "rounds", 5, "rounds of each comparison")
	flag.IntVar(&s.segments, "segments", 4, "segments that a round moves")
	flag.Int64Var(&s.segmentBytes, "segment-bytes", 128<<20, "size of a segment")
	flag.DurationVar(&s.appendTime, "time", 4*time.Second, "how long a round of appends takes")
	s3test.Isolate()
	s.program().Main()
}

func (s *settings) program() benchmain.Program {
	return benchmain.Program{
		Name: "tierbench", Profile: "tier", Validate: s.validate, Measure: s.run, WriteText: writeText,
		SpaceBytes: func() int64 { return int64(3*s.rounds+3) * int64(s.segments) * s.segmentBytes }, // the server frees space late
	}
}

func (s *settings) validate() error {
	if s.rounds < 1 || s.segments < 1 || s.segmentBytes < 1<<20 || s.appendTime <= 0 {
		return errors.New("want positive -rounds, -segments and -time, and -segment-bytes of at least 1 MiB")
	}
	return nil
}

// run starts the server and runs the chosen parts.
func (s *settings) run(ctx context.Context, workspace string, r *bench.Report) (err error) {
	b := &benchmark{settings: s, report: r, work: filepath.Join(workspace, "trial-tier")}
	if b.server, err = startServer(filepath.Join(b.work, "server")); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.server.close(), os.RemoveAll(b.work)) }()
	if err := b.server.warm(ctx); err != nil {
		return err
	}
	parts := map[string]func(context.Context) error{"transfer": b.transfer, "append": b.appendLatency, "memory": b.memory}
	for name := range strings.SplitSeq(s.only, ",") {
		if parts[name] == nil {
			return fmt.Errorf("-only names %q: want transfer, append or memory", name)
		}
		for b.round = range s.rounds {
			if err := parts[name](ctx); err != nil {
				return fmt.Errorf("%s, round %d: %w", name, b.round+1, err)
			}
		}
	}
	return nil
}

// benchmark is the state of a run.
type benchmark struct {
	*settings
	work   string // the directory of all files
	server *server
	round  int
	report *bench.Report
}

// The sides of a figure.
const (
	ours      = "oncelog"
	reference = "reference"
)

// compare measures both sides of a figure for one round.
func (b *benchmark) compare(name string, m bench.Metric, ofOurs, ofReference func() (float64, error)) error {
	sides, measures := []string{ours, reference}, []func() (float64, error){ofOurs, ofReference}
	for turn := range sides {
		i := (turn + b.round) % 2
		if err := bench.PrepareRound(b.work, int64(b.segments)*b.segmentBytes); err != nil {
			return err
		}
		value, err := measures[i]()
		if err != nil {
			return fmt.Errorf("%s, %s: %w", name, sides[i], err)
		}
		b.add(name, sides[i], m, value)
	}
	return nil
}

// add adds the value of a round to the report.
func (b *benchmark) add(name, side string, m bench.Metric, value float64) {
	fmt.Fprintf(os.Stderr, "%s, %s: %.0f %s\n", name, side, value, m)
	if r := find(b.report, name, side); r != nil {
		*r = benchmain.Result(name, side, m, append(r.Samples, value)...)
	} else {
		b.report.Results = append(b.report.Results, benchmain.Result(name, side, m, value))
	}
}

func find(r *bench.Report, name, side string) *bench.Result {
	if i := slices.IndexFunc(r.Results, func(one bench.Result) bool { return one.Name == name && one.Side == side }); i >= 0 {
		return &r.Results[i]
	}
	return nil
}

// writeText prints a report.
func writeText(out io.Writer, r *bench.Report) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\tunit\t%s\t%s\tratio\n", ours, reference)
	for _, one := range r.Results {
		if one.Side != ours {
			continue
		}
		fmt.Fprintf(w, "%s\t%s\t%.0f\t", one.Name, one.Metric, one.Measured.Median)
		if other := find(r, one.Name, reference); other != nil {
			ratios := stats.Ratios(one.Samples, other.Samples)
			fmt.Fprintf(w, "%.0f\t%.2f (%.2f to %.2f)", other.Measured.Median, stats.Median(ratios), slices.Min(ratios), slices.Max(ratios))
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}

// throughput calls move, which returns how many bytes it has moved, and returns their rate in MB/s.
func throughput(move func() (int64, error)) (float64, error) {
	began := time.Now()
	bytes, err := move()
	return float64(bytes) / 1e6 / time.Since(began).Seconds(), err
}
