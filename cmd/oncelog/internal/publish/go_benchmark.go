package main

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/bench"
)

var (
	// benchmarkLine matches a result of "go test -bench". Its groups are the name without the processors, and the metrics.
	benchmarkLine = regexp.MustCompile(`(?m)^Benchmark(\S+?)(?:-\d+)?[ \t]+\d+[ \t](.*)$`)
	// sidedMetric matches a metric such as "1.5 p99-alone-ms", which has a value, a figure, a side and a unit.
	sidedMetric = regexp.MustCompile(`(\S+) (\w+)-(\w+)-(\S+)`)
)

// readGoBenchmarks returns the metrics in the output of "go test -bench" that name a side. Each line is one round.
func readGoBenchmarks(output string) (*bench.Report, error) {
	r := &bench.Report{}
	for _, line := range benchmarkLine.FindAllStringSubmatch(output, -1) {
		for _, metric := range sidedMetric.FindAllStringSubmatch(line[2], -1) {
			value, err := strconv.ParseFloat(metric[1], 64)
			if err != nil {
				return nil, fmt.Errorf("read the result of %s: %w", line[1], err)
			}
			name := line[1] + "/" + metric[2]
			r.Results = append(r.Results, bench.Result{Name: name, Side: metric[3], Metric: bench.Metric(metric[4]), Samples: []float64{value}})
		}
	}
	if len(r.Results) == 0 {
		return nil, errors.New("no benchmark has reported a metric such as p99-alone-ms")
	}
	return r, nil
}

func isGoBenchmark(command string) bool { return strings.HasPrefix(command, "go test ") }
