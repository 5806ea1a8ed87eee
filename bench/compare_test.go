package bench

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func reportOf(samples ...float64) *Report {
	n := len(samples)
	r := Result{Name: "append/durability=fsync", Side: "engine", Rounds: n, Metric: MetricMBps, Samples: samples, Measured: spreadOf(samples),
		Ops: make([]int64, n), Bytes: make([]int64, n), Seconds: make([]float64, n)}
	for i := range n {
		r.Ops[i], r.Bytes[i], r.Seconds[i] = 1000, 2_000_000, 0.5
	}
	return &Report{Results: []Result{r}, Machine: Machine{CPU: "X", Cores: 2, GOMAXPROCS: 2, Arch: "amd64", OS: "linux", FileSystem: "ext4", Device: "vda", FlushP50: 100}}
}

func TestCompare(t *testing.T) {
	low, high := []float64{10, 11, 12, 13, 14}, []float64{20, 21, 22, 23, 24}
	for _, c := range []struct {
		name   string
		a, b   []float64
		metric Metric
		want   Verdict
	}{
		{"faster", low, high, MetricMBps, Better},
		{"slower", high, low, MetricMBps, Worse},
		{"sooner", high, low, MetricP50, Better},
		{"later", low, high, MetricP50, Worse},
		{"the same", low, low, MetricMBps, Same},
		{"within the noise", low, []float64{9, 12.5, 11.5, 16, 13.5}, MetricMBps, Same},
		{"too few rounds", low[:2], high[:2], MetricMBps, Unknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := reportOf(c.a...), reportOf(c.b...)
			a.Results[0].Metric, b.Results[0].Metric = c.metric, c.metric
			got, err := Compare(a, b)
			if err != nil {
				t.Fatal(err)
			}
			if d := got.Differences[0]; d.Verdict != c.want {
				t.Errorf("%+v, want %s", d, c.want)
			}
			if len(got.Notes) != 0 {
				t.Errorf("notes %q", got.Notes)
			}
		})
	}
	d, err := Compare(reportOf(low...), reportOf(high...))
	if err != nil || math.Abs(d.Differences[0].Change-10.0/12) > 1e-9 || d.Differences[0].P != 2.0/252 {
		t.Errorf("%+v, %v", d, err)
	}
}

// TestCompare_P99 changes only the tail of the latencies. Earlier releases saved no p99 of single rounds.
func TestCompare_P99(t *testing.T) {
	steady, wild := []float64{5000, 5100, 5200}, []float64{2000, 5000, 90_000}
	run := func(p99 float64, ofRounds, p999 []float64) *Report {
		r := reportOf(100, 101, 102)
		r.Results[0].Latency, r.Results[0].P99, r.Results[0].P999 = &Latency{P99: p99}, ofRounds, p999
		return r
	}
	for name, c := range map[string]struct {
		a, b *Report
		want Verdict
	}{
		"doubled":                   {run(500, []float64{490, 500, 510}, wild), run(1000, []float64{990, 1000, 1010}, wild), Worse},
		"one bad round":             {run(500, []float64{490, 500, 510}, wild), run(9000, []float64{490, 500, 20_000}, wild), Unknown},
		"earlier release, halved":   {run(1000, nil, steady), run(500, []float64{490, 500, 510}, steady), Better},
		"earlier release, the same": {run(500, nil, steady), run(505, nil, steady), Same},
		"earlier release, noisy":    {run(500, nil, wild), run(3000, nil, wild), Unknown},
	} {
		got, err := Compare(c.a, c.b)
		if err != nil || len(got.Differences) != 2 {
			t.Fatalf("%s: %+v, %v", name, got, err)
		}
		if main, tail := got.Differences[0], got.Differences[1]; main.Verdict != Same || tail.Metric != MetricP99 || tail.Verdict != c.want {
			t.Errorf("%s: %+v, want %s", name, got.Differences, c.want)
		}
	}
}

// TestCompare_ReferenceChanged checks that a change of the machine's speed is not credited to oncelog.
func TestCompare_ReferenceChanged(t *testing.T) {
	run := func(engine, reference float64) *Report {
		r := reportOf(engine, engine+1, engine+2)
		r.Results = append(r.Results, reportOf(reference, reference+1, reference+2).Results...)
		r.Results[1].Side = "raw flush"
		return r
	}
	for _, c := range []struct {
		engine, reference float64 // in B; both are 100 in A
		want              Verdict
		notes             int
	}{
		{125, 100, Better, 0},
		{125, 103, Better, 0},
		{125, 115, Unknown, 0},
		{80, 88, Unknown, 0},
		{80, 115, Worse, 0},
		{300, 115, Better, 0},
		{300, 300, Better, 1},
	} {
		got, err := Compare(run(100, 100), run(c.engine, c.reference))
		if err != nil || got.Differences[0].Verdict != c.want || len(got.Notes) != c.notes {
			t.Errorf("%+v: %+v, %v", c, got, err)
		}
	}
}

func TestCompareRefuses(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(r *Report)
		want   string
	}{
		{"nothing in common", func(r *Report) { r.Results[0].Name = "read" }, "no workload is in both"},
		{"what each has", func(r *Report) { r.Results[0].Name = "read" }, "; B has read"},
		{"no results", func(r *Report) { r.Results = nil }, "; B has no results"},
		{"a series", func(r *Report) { r.Results = []Result{{Name: "read"}, {Name: "read"}, {Name: "txn"}} }, "; B has read and 1 more"},
		{"a broker", func(r *Report) { r.Profile, r.Machine = ServerProfile, Machine{} }, "only one of them measures a running broker"},
		{"another side", func(r *Report) { r.Results[0].Side = "floor" }, "no workload is in both"},
		{"another unit", func(r *Report) { r.Results[0].Metric = MetricOps }, "in MB/s and in ops/s"},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := reportOf(1, 2, 3), reportOf(1, 2, 3)
			c.change(b)
			_, err := Compare(a, b)
			if !errors.Is(err, ErrNotComparable) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("error %v, want %q", err, c.want)
			}
		})
	}
}

// On another machine the reference changes too, which must not hide the change of the engine.
func TestCompare_NamesTheMachines(t *testing.T) {
	a, b := reportOf(100, 101, 102, 103, 104), reportOf(130, 131, 132, 133, 134)
	for _, r := range []*Report{a, b} {
		r.Results = append(r.Results, r.Results[0])
		r.Results[1].Side = "raw flush"
	}
	b.Machine.CPU, b.Machine.Cores, b.Machine.FileSystem, b.Machine.Device = "", 64, "xfs", "nvme0n1"
	c, err := Compare(a, b)
	if err != nil {
		t.Fatal(err)
	}
	want := []OptionChange{{"CPU", "X", "unknown"}, {"cores", "2", "64"}, {"file system", "ext4", "xfs"}, {"device", "vda", "nvme0n1"}}
	if !slices.Equal(c.Machines, want) || c.Differences[0].Verdict != Better || len(c.Notes) > 0 {
		t.Errorf("got %+v", c)
	}
}

// TestCompareNotes: differences that do not prevent a comparison are listed.
func TestCompareNotes(t *testing.T) {
	a, b := reportOf(1, 2, 3), reportOf(1, 2, 3)
	b.Machine.Go, b.Machine.Kernel, b.Machine.FlushP50, b.Interrupted = "go1.27", "7.0", 200, true
	b.Results = append(b.Results, Result{Name: "read", Side: "engine"})
	c, err := Compare(a, b)
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Notes) != 4 || len(c.OnlyA) != 0 || len(c.OnlyB) != 1 || c.OnlyB[0] != "read engine" {
		t.Errorf("notes %q, only A %q, only B %q", c.Notes, c.OnlyA, c.OnlyB)
	}
}

func TestReportJSON(t *testing.T) {
	r := reportOf(1, 2, 3)
	r.Profile, r.Interrupted = "quick", true
	r.Broker = &Broker{Address: "localhost:9092", Replicas: 3}
	r.Rows = []Row{
		(&goal{id: "P1/1KiB", metric: MetricSeconds, reference: "raw", bound: atMost(2)}).row([]series{seriesOf("engine", 1), seriesOf("raw", 2)}, false),
		{ID: "P11/kill", Goal: "≤ 1 s", Interrupted: true},
	}
	var text bytes.Buffer
	if err := r.WriteJSON(&text); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(text.String()), "\n")
	var kinds []string
	for _, line := range lines {
		var o map[string]any
		if err := json.Unmarshal([]byte(line), &o); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		kinds = append(kinds, o["kind"].(string))
		if o["kind"] != "row" {
			continue
		}
		for _, name := range []string{"id", "measured", "reference", "ratio", "goal", "holds", "spread"} {
			if _, ok := o[name]; !ok {
				t.Errorf("row without %s: %s", name, line)
			}
		}
	}
	if got := strings.Join(kinds, " "); got != "run result row row" {
		t.Errorf("lines %s", got)
	}
	if want := `"id":"P1/1KiB","what":"","metric":"s","measured":1,"reference":2,"reference_kind":"raw","ratio":0.5,"goal":"≤ 2 × raw","holds":true,"spread":{"median":0.5,"min":0.5,"max":0.5}`; !strings.Contains(lines[2], want) {
		t.Errorf("row %s", lines[2])
	}
	for name, saved := range map[string]string{
		"as written":              text.String(),
		"by an editor on Windows": "\ufeff" + strings.ReplaceAll(text.String(), "\n", "\r\n") + "\r\n",
	} {
		back, err := ReadReport(strings.NewReader(saved))
		if err != nil || !reflect.DeepEqual(back, r) {
			t.Errorf("saved %s: %+v, %v", name, back, err)
		}
	}
}

func TestReadReportRefuses(t *testing.T) {
	for name, text := range map[string]string{
		"empty":        "",
		"text":         "hello\n",
		"no run":       `{"kind":"result"}` + "\n",
		"two runs":     `{"kind":"run","format":1}` + "\n" + `{"kind":"run","format":1}` + "\n",
		"newer":        `{"kind":"run","format":2}` + "\n",
		"unknown kind": `{"kind":"run","format":1}` + "\n" + `{"kind":"batch"}` + "\n",
		"wrong type":   `{"kind":"run","format":1}` + "\n" + `{"kind":"result","samples":"many"}` + "\n",
		"cut off":      `{"kind":"run","format":1}` + "\n" + `{"kind":"result","sam`,
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := ReadReport(strings.NewReader(text)); !errors.Is(err, ErrNoReport) {
				t.Errorf("error %v", err)
			}
		})
	}
}

// TestWriteGo: the format is that of Go's benchmarks: name, count, then pairs of value
// and unit.
func TestWriteGo(t *testing.T) {
	r := reportOf(1, 2)
	r.Results[0].P50, r.Results[0].P999 = []float64{1, 2}, []float64{3, 4}
	r.Results[0].Side = "raw flush"
	var text strings.Builder
	if err := r.WriteGo(&text); err != nil {
		t.Fatal(err)
	}
	want := `goos: linux
goarch: amd64
pkg: github.com/oncelog/oncelog/bench
cpu: X
BenchmarkAppend/durability=fsync/side=raw-flush-2	1000	500000 ns/op	4 MB/s	1000 p50-ns/op	3000 p99.9-ns/op
BenchmarkAppend/durability=fsync/side=raw-flush-2	1000	500000 ns/op	4 MB/s	2000 p50-ns/op	4000 p99.9-ns/op
`
	if text.String() != want {
		t.Errorf("got\n%s\nwant\n%s", text.String(), want)
	}
}

func TestCompare_NamesAnEarlierMethod(t *testing.T) {
	const result = `{"kind":"result","name":"append","side":"engine","metric":"MB/s","samples":[100]}`
	old, err := ReadReport(strings.NewReader(`{"kind":"run","format":1}` + "\n" + result))
	if err != nil {
		t.Fatal(err)
	}
	var saved strings.Builder
	if err := (&Report{Results: old.Results, method: methodVersion}).WriteJSON(&saved); err != nil {
		t.Fatal(err)
	}
	recent, err := ReadReport(strings.NewReader(saved.String()))
	if err != nil {
		t.Fatal(err)
	}
	if c, err := Compare(old, recent); err != nil || len(c.Notes) != 1 || !strings.HasPrefix(c.Notes[0], "A was measured with the method of an earlier") {
		t.Errorf("got %+v, %v", c, err)
	}
	if c, err := Compare(recent, recent); err != nil || len(c.Notes) > 0 {
		t.Errorf("with the same method: %+v, %v", c, err)
	}
}

func TestCompare_NamesDifferentReferences(t *testing.T) {
	report := func(method int, engine, drive float64) *Report {
		result := func(side string, rate float64) Result {
			return Result{Name: "bulk", Side: side, Metric: MetricMBps, Samples: []float64{rate, rate + 1, rate + 2, rate + 3, rate + 4}}
		}
		return &Report{method: method, Results: []Result{result("engine", engine), result(rawDriveSide, drive)}}
	}
	old, recent := report(methodWarmMemory, 700, 1600), report(methodVersion, 500, 900)
	for want, pair := range map[string][2]*Report{
		"overwrites its files in A and fills new files in B": {old, recent},
		"overwrites its files in B and fills new files in A": {recent, old},
	} {
		c, err := Compare(pair[0], pair[1])
		if err != nil || !strings.Contains(strings.Join(c.Notes, " "), want) {
			t.Fatalf("got %+v and %v, want the note %q", c, err, want)
		}
		if len(c.Differences) != 1 || c.Differences[0].Verdict == Unknown {
			t.Errorf("got %+v, want only a verdict for the engine, which the other reference does not explain", c.Differences)
		}
	}
	if c, err := Compare(recent, recent); err != nil || len(c.Notes) > 0 || len(c.Differences) != 2 {
		t.Errorf("with the same reference: %+v, %v", c, err)
	}
	old.Results, recent.Results = old.Results[:1], recent.Results[:1]
	if c, err := Compare(old, recent); err != nil || len(c.Notes) > 0 {
		t.Errorf("without that reference: %+v, %v", c, err)
	}
}
