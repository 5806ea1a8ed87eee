//go:build unix

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/reference"
)

const before = `{"columns": ["New"], "benchmarks": [
	{"name": "broken", "seconds": 1, "steps": [{"commands": ["show ours"]}, {"commands": ["show missing"]}]},
	{"name": "long", "seconds": 7200, "steps": [{"commands": ["show ours"]}]},
	{"name": "good", "seconds": 1, "steps": [
		{"label": "model", "commands": ["show brokers"]},
		{"label": "writers", "commands": ["A=1 show ours", "show theirs"], "rounds": 2},
		{"commands": ["show suite"]}]},
	{"name": "model", "seconds": 1, "modelled": true, "steps": [{"commands": ["diskless"]}]}],
	"tables": [
	{"title": "Kept", "benchmark": "broken", "version": "1", "hardware": "h", "method": "m", "columns": ["New"],
		"sides": ["engine"], "rows": [{"name": "Rate", "figure": "append", "values": [5], "headline": "higher"}]},
	{"title": "Modelled", "benchmark": "model", "version": "1", "hardware": "a model", "method": "m", "columns": ["New"],
		"sides": ["engine"], "rows": [{"name": "Rate", "figure": "append", "values": [5]}]},
	{"title": "Measured", "benchmark": "good", "version": "1", "hardware": "h", "method": "m", "ratio": "Ratio",
		"columns": ["New", "Old"], "sides": ["oncelog|command 1|engine", "baseline|command 2|reference"], "rows": [
		{"name": "Latency", "figure": "model: p50", "values": [1, 1]},
		{"name": "Writers", "figure": "writers: engine", "values": [1, 1]},
		{"name": "Flush", "figure": "P3", "values": [1, 1]},
		{"name": "Gone", "figure": "gone", "values": [1, 1], "ratio": [1]}]}]}`

// newPublisher returns a publisher whose program "show NAME" prints a prepared report.
func newPublisher(t *testing.T) (*publisher, *strings.Builder) {
	t.Helper()
	dir, out := t.TempDir(), &strings.Builder{}
	write := func(name string, content []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	result := func(name, side string, m bench.Metric, samples ...float64) bench.Result {
		return bench.Result{Name: name, Side: side, Metric: m, Samples: samples}
	}
	for name, r := range map[string]bench.Report{
		"brokers": {Results: []bench.Result{
			result("p50", "oncelog", bench.MetricSeconds, 0.002, 0.003, 0.008),
			result("p50", "baseline", bench.MetricSeconds, 0.004, 0.012, 0.008),
			result("  written", "oncelog", "B/B", 1.1549)}},
		"ours":   {Results: []bench.Result{result("append", "engine", bench.MetricOps, 123_456)}},
		"theirs": {Results: []bench.Result{result("append", "engine", bench.MetricOps, 100_000)}},
		"suite": {Profile: "quick", Rows: []bench.Row{{ID: "P3", Metric: bench.MetricP50,
			Measured: new(90.0), Reference: new(80.0), Spread: &bench.Spread{Median: 1.1, Min: 1, Max: 1.2}}}},
	} {
		var text bytes.Buffer
		r.Machine = bench.Machine{CPU: "Z80", Cores: 2, FileSystem: "ext4", FlushP50: 123}
		if err := r.WriteJSON(&text); err != nil {
			t.Fatal(err)
		}
		write(name, text.Bytes())
	}
	write("show", []byte("#!/bin/sh\nexec cat \"${0%/*}/$1\"\n"))
	write("diskless", []byte("#!/bin/sh\n[ \"$*\" = '-o json' ] && exec show ours\n"))
	write("results", []byte(before))
	results := filepath.Join(dir, "results")
	return &publisher{results: results, programs: dir, dir: dir, limit: time.Hour, version: "2", out: out}, out
}

func TestRun_WritesFinishedTablesOnly(t *testing.T) {
	p, out := newPublisher(t)
	if err := p.run(t.Context()); err == nil || err.Error() != "broken failed, so its tables are unchanged" {
		t.Errorf("got %v, want only the failure of the first benchmark\n%s", err, out)
	}
	if !strings.Contains(out.String(), "long: skipped") {
		t.Errorf("the benchmark that exceeds the limit has run:\n%s", out)
	}
	out.Reset()
	if err := p.printTables(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`
| Rate | 5 |

These values are from 1, on h.
`, `
| Latency | 3 ms | 8 ms | 0.5× (0.25–1) |
| Writers | 123,000/s | 100,000/s | 1.23× |
| Flush | 90 µs | 80 µs | 1.1× (1–1.2) |
| Gone | – | – | – |
| model: written | 1.15 | – | – |

These values are from 2, on Z80, 2 cores and ext4, with flushes of 0.12 ms.

- Command: ` + "`show brokers`"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("got %s\nwant %s", out, want)
		}
	}
}

func TestRun_ModelledTableKeepsItsHardware(t *testing.T) {
	p, out := newPublisher(t)
	p.only = []string{"model"}
	if err := p.run(t.Context()); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	out.Reset()
	if err := p.printTables(t.Context()); err != nil {
		t.Fatal(err)
	}
	const want = "| Rate | 123,000/s |\n\nThese values are from 2, on a model.\n"
	if !strings.Contains(out.String(), want) || strings.Count(out.String(), "## ") != 1 {
		t.Errorf("got %s\nwant only the table with %s", out, want)
	}
}

func TestRun_UnknownBenchmark(t *testing.T) {
	p, out := newPublisher(t)
	p.only = []string{"good", "god"}
	if err := p.run(t.Context()); err == nil || !strings.Contains(err.Error(), "broken,long,good") || out.Len() > 0 {
		t.Errorf("got %v, want the known names before anything runs\n%s", err, out)
	}
}

func TestAddReport_SizesAndTails(t *testing.T) {
	var m measurement
	step := &reference.Step{Commands: []string{"run"}}
	m.addReport(step, 0, &bench.Report{Profile: bench.ScaleProfile, Results: []bench.Result{
		{Name: "scale/open/partitions=10", Samples: []float64{1}},
		{Name: "scale/open/partitions=30", Samples: []float64{2}}}})
	m.addReport(step, 0, &bench.Report{Profile: "peers", Results: []bench.Result{
		{Name: "peers/flush", Side: "size 1", Metric: bench.MetricOps, Samples: []float64{3}, P999: []float64{4000}}}})
	table := &reference.Table{Columns: []string{"A", "B"}, Sides: []string{"size 1", "size 2"}}
	m.fill([]*reference.Table{table})
	const want = "| scale/open | 1 | 2 |\n| peers/flush/p99.9 | 4 ms | – |\n| peers/flush | 3/s | – |\n"
	if got := table.Markdown(); !strings.HasSuffix(got, want) {
		t.Errorf("got %s\nwant %s", got, want)
	}
}
