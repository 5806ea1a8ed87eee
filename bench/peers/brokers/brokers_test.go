package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/bench/peers/internal/report"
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
	s := settings{dir: t.TempDir(), source: "../../..", without: []string{"kafka"}, rounds: 1, length: 50 * time.Millisecond, partitions: 3, rate: 200, records: 1000, progress: func(string) {}}
	got, err := run(t.Context(), &s)
	if err != nil {
		t.Fatal(err)
	}
	const figures = 34
	for _, r := range got.Results {
		for _, b := range got.brokers {
			if b.forgets && strings.Contains(r.Name, "start") || r.Name == "memory then" || b.name != "os" && strings.Contains(r.Name, " keys, ") {
				continue
			}
			if one := got.result(r.Name, b); one == nil || len(one.Samples) != 1 || one.Samples[0] <= 0 {
				t.Errorf("%s with %s: %+v", r.Name, b.title, one)
			}
		}
	}
	var out strings.Builder
	got.write(&out)
	if lines := strings.Count(out.String(), "\n"); lines != 1+figures {
		t.Errorf("%d lines:\n%s", lines, out.String())
	}
}

func TestRun_Cluster(t *testing.T) {
	s := settings{dir: t.TempDir(), source: "../../..", cluster: true, without: []string{"kafka", "synced"}, only: []string{"lean"},
		rounds: 1, length: 50 * time.Millisecond, partitions: 3, rate: 1, progress: func(string) {}}
	got, err := run(t.Context(), &s)
	if err != nil {
		t.Fatal(err)
	}
	if r := got.result(producedPlain, got.brokers[0]); len(got.brokers[0].nodes) != 3 || r == nil || r.Samples[0] <= 0 {
		t.Errorf("%d nodes: %+v", len(got.brokers[0].nodes), r)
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
	a, b := &broker{title: "a"}, &broker{title: "b", name: "kafka"}
	got := table{brokers: []*broker{a, b}}
	for _, x := range [][2]float64{{3, 1}, {4, 2}, {10, 2}} { // ratios 3, 2 and 5
		got.add(a, []figure{{"in n/s", x[0], bench.MetricOps}, {"time", x[1], bench.MetricSeconds}})
		got.add(b, []figure{{"in n/s", x[1], bench.MetricOps}, {"time", x[0], bench.MetricSeconds}})
	}
	const want = `          a    b  than b
in n/s    4    2      3×
time    2 s  4 s      3×
`
	var out strings.Builder
	if got.write(&out); out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
	name := filepath.Join(t.TempDir(), "page.html")
	if err := report.Save(&bench.Page{Report: got.report()}, "", name); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"beside b", "<td>in n/s</td><td>a</td>", `"ratio">3.00<`, `"ratio">0.33<`, "4.00 s"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %s", want)
		}
	}
	if strings.Contains(string(page), "goals reached") {
		t.Error("the page counts goals, and there are none")
	}
}
