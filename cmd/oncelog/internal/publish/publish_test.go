//go:build unix

package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/bench"
)

const before = `{"columns": ["New"], "benchmarks": [
	{"name": "broken", "seconds": 1, "version": "1", "steps": [{"commands": ["show ours"]}, {"commands": ["show missing"]}]},
	{"name": "long", "seconds": 7200, "steps": [{"commands": ["show ours"]}]},
	{"name": "good", "seconds": 1, "version": "1", "steps": [
		{"commands": ["show brokers"]},
		{"label": "writers", "commands": ["A=1 show ours", "show theirs"], "rounds": 2},
		{"commands": ["go test -bench '.'"]}]}],
	"tables": [
	{"title": "Kept", "benchmark": "broken", "method": "m", "columns": ["New"],
		"sides": ["engine"], "rows": [{"name": "Rate", "figure": "append", "values": [5], "headline": "higher"}]},
	{"title": "Sides", "benchmark": "good", "method": "m", "ratios": ["Ratio"],
		"columns": ["New", "Old"], "sides": ["oncelog", "baseline"], "rows": [
		{"name": "Latency", "figure": "p50", "values": [1, 1], "ratios": [null]},
		{"name": "Stall", "figure": "Stall/by=a-b/max", "values": [1, 1], "ratios": [null]},
		{"name": "Gone", "figure": "gone", "values": [1, 1], "ratios": [[1, 1, 1]]}]},
	{"title": "Commands", "benchmark": "good", "method": "m", "columns": ["New", "Old"], "sides": ["command 1", "command 2"], "rows": [
		{"name": "Writers", "figure": "writers: engine", "values": [1, 1]},
		{"name": "Operations", "figure": "writers: engine/rate", "values": [1, 1]},
		{"name": "Tail", "figure": "writers: engine/p99", "values": [1, 1]}]}]}`

const goBenchmarks = `goos: linux
BenchmarkStall/by=a-b-2   	       1	  7.0 broker-cores	 2.000 max-baseline-ms	 4.000 max-oncelog-ms
BenchmarkStall/by=a-b-2   	       1	  7.0 broker-cores	 2.000 max-baseline-ms	 8.000 max-oncelog-ms
BenchmarkStall/by=a-b-2   	       1	  7.0 broker-cores	 2.000 max-baseline-ms	 6.000 max-oncelog-ms
PASS
`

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
		"ours": {Results: []bench.Result{result("append", "engine", bench.MetricOps, 123_456)}},
		"theirs": {Results: []bench.Result{{Name: "append", Side: "engine", Metric: bench.MetricOps, Samples: []float64{100_000},
			Ops: []int64{30}, Seconds: []float64{2}, P99: []float64{4000}}}},
	} {
		var text bytes.Buffer
		if err := r.WriteJSON(&text); err != nil {
			t.Fatal(err)
		}
		write(name, text.Bytes())
	}
	write("show", []byte("#!/bin/sh\nexec cat \"${0%/*}/$1\"\n"))
	write("lines", []byte(goBenchmarks))
	write("go", []byte("#!/bin/sh\n[ \"$*\" = 'test -bench .' ] && exec cat \"$TMPDIR/../lines\"\n"))
	write("results", []byte(before))
	results := filepath.Join(dir, "results")
	machine := func(context.Context, string) (bench.Machine, error) {
		return bench.Machine{CPU: "Z80", Cores: 2, FileSystem: "ext4", FlushP50: 123}, nil
	}
	return &publisher{machine: machine, results: results, programs: dir, dir: dir, limit: time.Hour, version: "2", out: out}, out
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
	for _, want := range []string{"| Rate | 5 |", `
| Latency | 3 ms | 8 ms | 0.5× (0.25–1) |
| Stall | 6 ms | 2 ms | 3× (2–4) |
| Gone | – | – | – |
`, `
| Writers | 123,000/s | 100,000/s |
| Operations | – | 15/s |
| Tail | – | 4 ms |
`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("got %s\nwant %s", out, want)
		}
	}
	r, err := p.load()
	if err != nil {
		t.Fatal(err)
	}
	if b := r.Benchmark("good"); b.Version != "2" || b.Hardware != "Z80, 2 cores and ext4" || b.FlushMillis != 0.123 {
		t.Errorf("the benchmark that has finished is saved as %+v", b)
	}
	if b := r.Benchmark("broken"); b.Version != "1" {
		t.Errorf("the benchmark that has failed is saved as %+v", b)
	}
}

func TestRun_UnknownBenchmark(t *testing.T) {
	p, out := newPublisher(t)
	p.only = []string{"good", "god"}
	if err := p.run(t.Context()); err == nil || !strings.Contains(err.Error(), "broken,long,good") || out.Len() > 0 {
		t.Errorf("got %v, want the known names before anything runs\n%s", err, out)
	}
}

func TestRun_RevisesWhatItMeasures(t *testing.T) {
	const pending = `{"columns": ["Old"], "benchmarks": [
		{"name": "a", "seconds": 1, "steps": [{"commands": ["show missing"]}], "next_steps": [{"commands": ["show brokers"]}]}], "tables": [
		{"title": "A", "benchmark": "a", "method": "Old method", "columns": ["Old"], "sides": ["gone"], "notes": ["Old note"],
			"rows": [{"name": "Latency", "figure": "p50", "values": [1], "headline": "lower"}],
			"next": {"method": "New method", "columns": ["New", "Other"], "sides": ["oncelog", "baseline"], "notes": ["New note"],
				"rows": [{"name": "New row", "figure": "written"}, {"name": "Latency", "figure": "p50", "headline": "lower"}]}}]}`
	p, out := newPublisher(t)
	if err := os.WriteFile(p.results, []byte(pending), 0o644); err != nil {
		t.Fatal(err)
	}
	page := func() string {
		out.Reset()
		if err := p.printTables(t.Context()); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	if got := page(); strings.Contains(got, "New") || !strings.Contains(got, "show missing") {
		t.Errorf("the old values have the new description:\n%s", got)
	}
	if err := p.run(t.Context()); err != nil {
		t.Fatal(err, out)
	}
	got := page()
	for _, want := range []string{"New method", "|\n| New row | 1.15 | – |\n| Latency | 3 ms | 8 ms |\n\n", "New note", "show brokers"} {
		if !strings.Contains(got, want) || strings.Contains(got, "Old") {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
}
