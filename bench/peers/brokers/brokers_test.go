package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// TestMain lets this program serve kfake, as main does.
func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == kfakeArgument {
		if err := serveKfake(os.Args[2]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// TestRun measures everything for a short time, without Kafka, which needs Java.
func TestRun(t *testing.T) {
	s := settings{dir: t.TempDir(), source: "../../..", without: []string{"kafka"}, rounds: 1, length: 50 * time.Millisecond, partitions: 3, rate: 200, progress: func(string) {}}
	got, err := run(t.Context(), &s)
	if err != nil {
		t.Fatal(err)
	}
	const figures = 14
	if len(got.rows) != figures {
		t.Errorf("%d figures, want %d", len(got.rows), figures)
	}
	for _, r := range got.rows {
		for _, b := range got.brokers {
			samples := r.samples[b]
			if b.forgets && strings.Contains(r.what, "start") || r.what == "memory then" {
				continue
			}
			if len(samples) != 1 || samples[0] <= 0 {
				t.Errorf("%s with %s: %v", r.what, b.title, samples)
			}
		}
	}
	var out strings.Builder
	got.write(&out)
	if lines := strings.Count(out.String(), "\n"); lines != 1+figures {
		t.Errorf("%d lines:\n%s", lines, out.String())
	}
}

func TestRun_Usage(t *testing.T) {
	for _, s := range []settings{
		{rounds: 0, length: 1, partitions: 1, rate: 1},
		{rounds: 1, length: 1, partitions: 1, rate: 1, only: []string{"nothing"}},
		{rounds: 1, length: 1, partitions: 1, rate: 1, without: []string{"os"}},
	} {
		if _, err := run(t.Context(), &s); err == nil {
			t.Errorf("%+v is accepted", s)
		}
	}
}

func TestTable(t *testing.T) {
	a, b := &broker{title: "a"}, &broker{title: "b"}
	got := table{brokers: []*broker{a, b}}
	for _, x := range [][2]float64{{3, 1}, {4, 2}, {10, 2}} { // ratios 3, 2 and 5
		got.add(a, []figure{{"rate", x[0], count, false}, {"time", x[1], seconds, true}})
		got.add(b, []figure{{"rate", x[1], count, false}, {"time", x[0], seconds, true}})
	}
	const want = `        a    b  than b
rate    4    2      3×
time  2 s  4 s      3×
`
	var out strings.Builder
	if got.write(&out); out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}
