package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/bench/peers/internal/report"
	"github.com/oncelog/oncelog/internal/measure/loadgen"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestMain lets this program be a server, as main does.
func TestMain(m *testing.M) {
	serveIfAsked()
	os.Exit(m.Run())
}

// TestRun measures everything for a short time, without Kafka, which needs Java.
func TestRun(t *testing.T) {
	s := settings{dir: t.TempDir(), source: "../../..", without: []string{"kafka", "bare"}, rounds: 1, length: 50 * time.Millisecond, partitions: 3, rate: 200, records: 1000, progress: func(string) {}}
	s.only = slices.DeleteFunc(workNames(works), func(name string) bool { return name == coldWork }) // It has its own test.
	got, err := run(t.Context(), &s)
	if err != nil {
		t.Fatal(err)
	}
	figures := 52
	if _, err := bytesWritten(s.dir); err == nil {
		figures++
		if r := got.result(writtenWide, got.brokers[0]); r == nil || r.Samples[0] < 1 {
			t.Errorf("every acknowledged byte must reach the disk: %+v", r)
		}
	}
	for _, r := range got.Results {
		for _, b := range got.brokers {
			if b.forgets && (strings.Contains(r.Name, "start") || strings.Contains(r.Name, "TLS") || r.Name == writtenWide) || r.Name == "memory then" || b.name != "os" && strings.Contains(r.Name, " keys, ") {
				continue
			}
			if one := got.result(r.Name, b); one == nil || len(one.Samples) != 1 || one.Samples[0] <= 0 {
				t.Errorf("%s with %s: %+v", r.Name, b.title, one)
			}
		}
	}
	var out strings.Builder
	got.write(&out)
	if lines := strings.Count(out.String(), "\n"); lines != 4+2*figures {
		t.Errorf("%d lines:\n%s", lines, out.String())
	}
}

// TestRun_Bare checks that the bare servers do the unavoidable work. The consumer checks the offsets of what it gets.
func TestRun_Bare(t *testing.T) {
	s := settings{dir: t.TempDir(), source: "../../..", without: []string{"kafka", "kfake", "os"}, only: []string{"lean-wide", "lean-1m", "lean-small", tlsWork, "transactions"},
		rounds: 1, length: 50 * time.Millisecond, partitions: 1, rate: 1, progress: func(string) {}}
	got, err := run(t.Context(), &s)
	if err != nil {
		t.Fatal(err)
	}
	flushing, caching, ring := got.brokers[1], got.brokers[2], got.brokers[3]
	for what, b := range map[string]*broker{producedWide: flushing, producedFull: flushing, lateWide: caching, lateFull: caching,
		"consumed by 1 over TLS, MB/s": caching, "transactions/s, clients: 1": ring, "transactions/s, clients: 64": ring} {
		if r := got.result(what, b); r == nil || r.Samples[0] <= 0 {
			t.Errorf("%s with %s: %+v", what, b.title, r)
		}
	}
	if _, err := bytesWritten(s.dir); err == nil {
		if r := got.result(writtenWide, flushing); r == nil || r.Samples[0] < 1 {
			t.Errorf("every acknowledged byte must reach the disk: %+v", r)
		}
	}
	if got.result(producedSmall, flushing) != nil {
		t.Error("a bare server ran a workload for which it is no reference")
	}
}

func TestRun_BareCluster(t *testing.T) {
	s := settings{dir: t.TempDir(), program: "unused", cluster: true, length: time.Millisecond, progress: func(string) {}}
	all, err := s.brokers(t.Context(), s.dir)
	if err != nil {
		t.Fatal(err)
	}
	b := all[len(all)-1]
	defer func() {
		if err := b.kill(); err != nil {
			t.Error(err)
		}
	}()
	if err := b.start(t.Context()); err != nil {
		t.Fatal(err)
	}
	figures, err := s.turn(t.Context(), b, &works[slices.Index(workNames(works), "lean-1m")], true, "")
	if err != nil {
		t.Fatal(err)
	}
	if got := figures[0].value; got <= 0 {
		t.Errorf("got %v MB/s", got)
	}
}

// startedBroker returns a measurement with a running oncelog that has fsync durability.
func startedBroker(t *testing.T) *measurement {
	s := &settings{dir: t.TempDir(), source: "../../..", rounds: 3, length: 10 * time.Millisecond, partitions: 3, progress: func(string) {}}
	all, err := s.brokers(t.Context(), s.dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := all[0].kill(); err != nil {
			t.Error(err)
		}
	})
	if err := all[0].start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return &measurement{settings: s, broker: all[0], topic: "measured"}
}

// The workload itself fails if the records do not come from the disk.
func TestLeanCold_ReadsFromDisk(t *testing.T) {
	sample.Slow(t)
	m := startedBroker(t)
	if _, err := bytesRead(m.dir); err != nil {
		t.Skip(err)
	}
	if err := m.leanCold(t.Context()); err != nil {
		t.Fatal(err)
	}
	if len(m.figures) != 1 || m.figures[0].value <= 0 {
		t.Errorf("got %v, want one rate", m.figures)
	}
}

func TestStarts_LastHasWrittenPartitions(t *testing.T) {
	sample.Slow(t)
	m := startedBroker(t)
	if err := m.starts(t.Context()); err != nil {
		t.Fatal(err)
	}
	c, err := m.broker.client()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ends, err := loadgen.AwaitEnds(t.Context(), c, m.topic, 3)
	if want := slices.Repeat([]int64{largeRecords}, 3); err != nil || !slices.Equal(ends, want) {
		t.Errorf("the partitions end at %v, want %v: %v", ends, want, err)
	}
}

func TestLeanPlain_WaitsForCheckpoint(t *testing.T) {
	sample.Slow(t)
	m := startedBroker(t)
	m.checkpointed = 1
	var got table
	got.brokers = []*broker{m.broker}
	plain := work{name: "lean-plain", run: func(m *measurement, ctx context.Context) error {
		if err := m.leanPlain(ctx); err != nil || m.warms {
			return err
		}
		c, err := m.broker.client()
		if err != nil {
			return err
		}
		defer c.Close()
		ends, err := loadgen.AwaitEnds(ctx, c, m.topic, partitions)
		if err != nil {
			return err
		}
		points, err := os.ReadFile(filepath.Join(m.broker.nodes[0].dir, checkpoint.RecoveryPointFile))
		for p, end := range ends {
			if line := fmt.Sprintln(m.topic, p, end); !strings.Contains(string(points), line) {
				t.Errorf("the recovery points lack %q:\n%s", line, points)
			}
		}
		return err
	}}
	if err := m.measure(t.Context(), &got, &plain); err != nil {
		t.Fatal(err)
	}
	if r := got.result("consumed by 1, MB/s", m.broker); r == nil || len(r.Samples) != m.checkpointed {
		t.Errorf("got %+v, want %d round", r, m.checkpointed)
	}
}

func TestSelected_JavaOnlyIfNamed(t *testing.T) {
	for only, want := range map[string]bool{"": false, "lean": false, javaWork: true} {
		s := settings{rounds: 1, length: 1, partitions: 1, rate: 1, only: report.Split(only)}
		if got, err := s.selected(); err != nil || slices.Contains(workNames(got), javaWork) != want {
			t.Errorf("-only %q selects %v: %v", only, workNames(got), err)
		}
	}
}

func TestRun_Cluster(t *testing.T) {
	s := settings{dir: t.TempDir(), source: "../../..", cluster: true, without: []string{"kafka"}, only: []string{"lean-plain", "latency"},
		rounds: 1, length: 50 * time.Millisecond, partitions: 3, rate: 100, progress: func(string) {}}
	got, err := run(t.Context(), &s)
	if err != nil {
		t.Fatal(err)
	}
	if r := got.result(producedPlain, got.brokers[0]); len(got.brokers[0].nodes) != 3 || r == nil || r.Samples[0] <= 0 {
		t.Errorf("%d nodes: %+v", len(got.brokers[0].nodes), r)
	}
	if r := got.result("end to end at 100/s, p50", got.brokers[0]); r == nil || r.Samples[0] <= 0 {
		t.Errorf("no latency was measured: %+v", r)
	}
}

// TestPairs_AreFair checks that an oncelog that does not flush is never compared with a broker that
// does, and that the headlines compare the default mode with the tuned Kafka.
func TestPairs_AreFair(t *testing.T) {
	got := table{brokers: (&settings{baseline: "old"}).lineup("new")}
	for _, b := range got.brokers {
		got.add(b, []figure{{producedPlain, 1, bench.MetricMBps}})
	}
	var rows []string
	for _, row := range got.report().Rows {
		if row.Headline {
			row.ID += " (headline)"
		}
		rows = append(rows, row.ID)
	}
	want := []string{
		"oncelog fsync compared with baseline fsync",
		"oncelog fsync compared with tuned Kafka (headline)",
		"oncelog fsync compared with synced Kafka",
		"oncelog fsync compared with default Kafka",
		"oncelog fsync compared with bare fsync",
		"oncelog fsync compared with bare cache",
		"oncelog fsync compared with bare ring",
		"oncelog os compared with baseline os",
		"oncelog os compared with tuned Kafka",
		"oncelog os compared with default Kafka",
		"oncelog os compared with kfake",
		"oncelog os compared with bare cache",
	}
	if !slices.Equal(rows, want) {
		t.Errorf("got %q\nwant %q", rows, want)
	}
}

func TestCompilerThreadTime(t *testing.T) {
	const rest = " S 7 7 7 0 -1 4194368 5200 0 0 0 250 12 3 4 20 0 90 0 1000\n"
	for name, want := range map[string]time.Duration{"C2 CompilerThre": 2620 * time.Millisecond, "GC Thread#0": 0} {
		if got := compilerThreadTime("9 (" + name + ")" + rest); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

// TestWarmUp_EndsWhenCompiled uses this process as a JVM, and a workload that reports its own compiling.
func TestWarmUp_EndsWhenCompiled(t *testing.T) {
	self := &node{process: &exec.Cmd{Process: &os.Process{Pid: os.Getpid()}}}
	brokers := []*broker{{nodes: []*node{self}}, {nodes: []*node{self}, compiles: true}}
	order := ""
	fake := func(name string, once bool, percents ...float64) work {
		return work{name, once, func(m *measurement, _ context.Context) error {
			m.add("compiling", percents[strings.Count(order, name)], metricPercent)
			order += name
			return nil
		}}
	}
	s := settings{warm: time.Hour, progress: func(string) {}}
	chosen := []work{fake("a", false, 50, 5, 50, 5, 5), fake("b", false, 5, 5), fake("c", true)}
	if err := s.warmUp(t.Context(), &table{brokers: brokers}, chosen); err != nil || order != "ababaaa" {
		t.Errorf("the workloads ran in the order %q: %v", order, err)
	}
}

func TestRun_Usage(t *testing.T) {
	for _, s := range []settings{
		{rounds: 0, length: 1, partitions: 1, rate: 1},
		{rounds: 1, length: 1, partitions: 1, rate: 1, only: []string{"nothing"}},
		{rounds: 1, length: 1, partitions: 1, rate: 1, without: []string{"os", "fsync"}, baseline: "old"},
		{rounds: 1, length: 1, partitions: 1, rate: 1, without: []string{"redis"}},
	} {
		if _, err := run(t.Context(), &s); err == nil {
			t.Errorf("%+v is accepted", s)
		}
	}
}

func TestTable(t *testing.T) {
	a, b := &broker{title: "a"}, &broker{title: "b", role: rival}
	got := table{brokers: []*broker{a, b}}
	for _, x := range [][2]float64{{3, 1}, {4, 2}, {10, 2}} { // ratios 3, 2 and 5
		got.add(a, []figure{{"in n/s", x[0], bench.MetricOps}, {"time", x[1], bench.MetricSeconds}})
		got.add(b, []figure{{"in n/s", x[1], bench.MetricOps}, {"time", x[0], bench.MetricSeconds}})
	}
	const want = `          a    b
in n/s    4    2
time    2 s  4 s

how many times better         a
                         than b
in n/s                 3× (2–5)
time                   3× (2–5)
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
	for _, want := range []string{"compared with b", "<td>in n/s</td><td>a</td>", `"ratio">3.00<`, `"ratio">0.33<`, "4.00 s"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %s", want)
		}
	}
	if strings.Contains(string(page), "goals reached") {
		t.Error("the page counts goals, and there are none")
	}
}
