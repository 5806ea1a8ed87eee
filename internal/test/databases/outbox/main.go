// Command outbox compares package sqltx with an outbox table and a polling relay, on one PostgreSQL server.
//
//	go run ./outbox -dir /mnt/nvme
//
// Each change inserts one row and publishes one event. The latency runs from the start of the change
// until a reader at ReadCommitted has the event. The sides run in alternating rounds, and each round
// gets new tables and a new store with fsync durability.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/internal/measure/stats"
	"github.com/oncelog/oncelog/internal/test/benchmain"
	"github.com/oncelog/oncelog/internal/test/databases/postgres"
)

// settings are the flags.
type settings struct {
	length time.Duration
	rounds int
}

// sides has what is compared. The ratios divide the first side by each other side.
var sides = []side{
	{"sqltx", openTwoPhase},
	{"outbox 10ms", outboxEvery(10 * time.Millisecond)},
	{"outbox 1ms", outboxEvery(time.Millisecond)},
}

var writerCounts = []int{1, 16}

func main() {
	var s settings
	flag.DurationVar(&s.length, "time", time.Second, "how long each round is measured")
	flag.IntVar(&s.rounds, "rounds", 5, "how many rounds each side runs")
	s.program().Main()
}

func (s *settings) program() benchmain.Program {
	return benchmain.Program{
		Name: "outbox", Profile: "outbox", Validate: s.validate, Measure: s.run, WriteText: writeText,
	}
}

func (s *settings) validate() error {
	if s.length <= 0 || s.rounds <= 0 {
		return errors.New("want a positive -time and positive -rounds")
	}
	return nil
}

// run gives each figure of the report one result for each side, in the order of the sides.
func (s *settings) run(ctx context.Context, workspace string, r *bench.Report) (err error) {
	server, err := postgres.Start(workspace)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	db, err := sql.Open("postgres", postgres.DataSource(server.Sockets))
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxIdleConns(2 * slices.Max(writerCounts))
	for _, writers := range writerCounts {
		outcomes := make([][]outcome, len(sides))
		for number := range s.rounds {
			for turn := range sides {
				i := (number + turn) % len(sides) // No side is always the first.
				one := round{db: db, dir: filepath.Join(workspace, "trial-store"), writers: writers, length: s.length}
				o, err := one.measure(ctx, sides[i])
				if err != nil {
					return fmt.Errorf("%s with %d writers: %w", sides[i].name, writers, err)
				}
				outcomes[i] = append(outcomes[i], o)
			}
		}
		r.Results = append(r.Results, results(writers, outcomes)...)
	}
	return nil
}

// results converts the outcomes of each side's rounds.
func results(writers int, outcomes [][]outcome) (all []bench.Result) {
	for _, figure := range []struct {
		name   string
		metric bench.Metric
		value  func(outcome) float64
	}{
		{"throughput", bench.MetricOps, func(o outcome) float64 { return o.rate }},
		{"latency p50", "µs", func(o outcome) float64 { return percentile(o.visible, 50) }},
		{"latency p99", "µs", func(o outcome) float64 { return percentile(o.visible, 99) }},
		{"call p50", "µs", func(o outcome) float64 { return percentile(o.calls, 50) }},
	} {
		for i, rounds := range outcomes {
			var samples []float64
			for _, o := range rounds {
				samples = append(samples, figure.value(o))
			}
			all = append(all, benchmain.Result(fmt.Sprintf("%s, writers: %d", figure.name, writers), sides[i].name, figure.metric, samples...))
		}
	}
	return all
}

// percentile returns a percentile of times in microseconds.
func percentile(times []time.Duration, percent int) float64 {
	slices.Sort(times)
	return float64(times[len(times)*percent/100]) / float64(time.Microsecond)
}

func writeText(out io.Writer, r *bench.Report) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\t%s", sides[0].name)
	for _, other := range sides[1:] {
		fmt.Fprintf(w, "\t%s\tratio", other.name)
	}
	for figure := range slices.Chunk(r.Results, len(sides)) {
		ours := figure[0]
		fmt.Fprintf(w, "\n%s\t%.0f %s", ours.Name, ours.Measured.Median, ours.Metric)
		for _, other := range figure[1:] {
			fmt.Fprintf(w, "\t%.0f %s\t%.2f", other.Measured.Median, other.Metric, stats.Median(stats.Ratios(ours.Samples, other.Samples)))
		}
	}
	fmt.Fprintln(w)
	return w.Flush()
}
