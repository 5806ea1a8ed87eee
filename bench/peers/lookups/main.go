// Command lookups measures state by key: a table of oncelog, and Pebble and bbolt with a changelog.
//
//	go run ./lookups -dir /mnt/nvme -keys 10000000
//
// Each side gets a compacted topic with the same records, and starts from it. It then looks up random keys, counts
// the keys of an input in a pipeline, and starts again with the files that it has left. All sides write each change to the
// topic, in the pipeline's transaction. The databases follow the topic, and store their position with the records.
//
// Times and rates count the processor time of the whole process, because Pebble does much of its work in the background.
// The files are cached, and the cleaner is off. It needs Linux, which counts the bytes that a process writes.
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

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/bench/peers/internal/report"
	"github.com/oncelog/oncelog/internal/test/benchmain"
)

// settings are the flags.
type settings struct {
	keys, operations, rounds int
}

func main() {
	var s settings
	flag.IntVar(&s.keys, "keys", 1_000_000, "the number of keys, each with 16 bytes and a value of 100")
	flag.IntVar(&s.operations, "operations", 200_000, "the number of lookups and of updates in a round")
	flag.IntVar(&s.rounds, "rounds", 5, "rounds of each side")
	s.program().Main()
}

func (s *settings) program() benchmain.Program {
	return benchmain.Program{
		Name: "lookups", Profile: "lookups", Validate: s.validate, Measure: s.run, WriteText: writeText,
		SpaceBytes: func() int64 { return 1<<30 + 600*int64(s.keys+s.operations) },
	}
}

func (s *settings) validate() error {
	if min(s.keys, s.operations, s.rounds) < 1 {
		return errors.New("want -keys, -operations and -rounds of 1 or more")
	}
	return nil
}

// A figure is one row of the report.
type figure struct {
	name   string
	metric bench.Metric
}

const perProcessorSecond bench.Metric = "ops/cpu-s"

var (
	lookupRate   = figure{"lookups", perProcessorSecond}
	updateRate   = figure{"updates", perProcessorSecond}
	updateBytes  = figure{"written for an update", "B"}
	memoryTaken  = figure{"memory", "MiB"}
	diskTaken    = figure{"disk beside the topic", "MiB"}
	startFromLog = figure{"start from the topic", bench.MetricSeconds}
	startAgain   = figure{"start with its own files", bench.MetricSeconds}

	figures = []figure{lookupRate, updateRate, updateBytes, memoryTaken, diskTaken, startFromLog, startAgain}
)

// run lets the sides take turns, each in a new store.
func (s *settings) run(ctx context.Context, workspace string, r *bench.Report) error {
	samples := make([]map[figure][]float64, len(sides))
	for i := range samples {
		samples[i] = map[figure][]float64{}
	}
	dir := filepath.Join(workspace, "trial-lookups")
	for range s.rounds {
		for i, side := range sides {
			got, err := s.measure(ctx, dir, side)
			if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
				return fmt.Errorf("%s: %w", side.name, err)
			}
			for f, value := range got {
				samples[i][f] = append(samples[i][f], value)
			}
		}
	}
	for _, f := range figures {
		for i, side := range sides {
			if values := samples[i][f]; values != nil {
				r.Results = append(r.Results, benchmain.Result("state/"+f.name, side.name, f.metric, values...))
			}
		}
	}
	return nil
}

// writeText prints the medians of a report of run.
func writeText(out io.Writer, r *bench.Report) error {
	head := []string{""}
	for _, side := range sides {
		head = append(head, side.name)
	}
	lines := [][]string{append(head, "")}
	for _, f := range figures {
		line := []string{f.name}
		for _, side := range sides {
			cell := "–"
			isCell := func(one bench.Result) bool { return one.Name == "state/"+f.name && one.Side == side.name }
			if i := slices.IndexFunc(r.Results, isCell); i >= 0 {
				cell = report.Digits(r.Results[i].Measured.Median)
			}
			line = append(line, cell)
		}
		lines = append(lines, append(line, string(f.metric)))
	}
	report.WriteAligned(out, lines)
	return nil
}
