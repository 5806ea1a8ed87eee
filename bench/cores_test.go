package bench

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	cases "github.com/oncelog/oncelog/internal/test/sample"
)

func TestCoreCounts(t *testing.T) {
	for _, c := range []struct {
		all         int
		full, brief []int
	}{
		{1, []int{1}, []int{1}},
		{2, []int{1, 2}, []int{1, 2}},
		{4, []int{1, 2, 4}, []int{1, 2, 4}},
		{6, []int{1, 2, 4, 6}, []int{1, 2, 6}},
		{64, []int{1, 2, 4, 8, 16, 32, 64}, []int{1, 8, 64}},
	} {
		if full, brief := coreCounts(c.all, false), coreCounts(c.all, true); !slices.Equal(full, c.full) || !slices.Equal(brief, c.brief) {
			t.Errorf("%d cores: got %v and %v, want %v and %v", c.all, full, brief, c.full, c.brief)
		}
	}
}

func TestUsageCounters(t *testing.T) {
	before := usageCounters{processors{busy: time.Hour, own: time.Second, at: time.Now()}, 1e6, time.Second}
	after := usageCounters{processors{busy: time.Hour, own: 5 * time.Second, at: before.at.Add(2 * time.Second)}, 601e6, 1500 * time.Millisecond}
	if got, want := after.since(before, 4), (usage{written: 300, flusher: 0.25, processors: 0.5}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	after.busy += time.Duration(runtime.NumCPU()) * 1800 * time.Millisecond
	if got := after.since(before, 4).processors; math.Abs(got-0.9) > 1e-9 {
		t.Errorf("with a busy kernel, the processors have a share of %g, want 0.9", got)
	}
}

func TestSuite_Cores(t *testing.T) {
	cases.Slow(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	s := SuiteConfig{Only: []string{"cores"}, Base: Config{Rounds: 1, Length: time.Millisecond, Bytes: 1 << 20}}
	r, err := Suite(t.Context(), workspace(t), s)
	if err != nil {
		t.Fatal(err)
	}
	if got := runtime.GOMAXPROCS(0); got != 2 {
		t.Errorf("the suite has left GOMAXPROCS at %d", got)
	}
	var saved bytes.Buffer
	if err := r.WriteJSON(&saved); err != nil {
		t.Fatal(err)
	}
	if r, err = ReadReport(&saved); err != nil || len(r.Rows) != 2 {
		t.Fatalf("got %+v and %v, want two rows", r, err)
	}
	for i, row := range r.Rows {
		b := row.Bottleneck
		if b == nil || b.Cores != i+1 || b.Flusher == nil || b.Processors == nil || b.Limit == "" || row.Share == nil {
			t.Fatalf("row %s has the bottleneck %+v", row.ID, b)
		}
		if countsWrites := bytesWritten() > 0; countsWrites != (b.Drive != nil) {
			t.Errorf("row %s: %s", row.ID, b.Shares())
		}
	}
	r.Results[0].Config.Writers = 1 // With two numbers of writers, other appends would get a chart.
	if charts := chartsOf(r.Results); len(charts) > 0 {
		t.Errorf("the results are also in the chart %q", charts[0].Title)
	}
}

func TestParallelSides(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(7))
	isParallel := func(t trial) bool { return t.needsJournal }
	if trials := coreTrials(new(scales[Quick])); slices.ContainsFunc(trials, isParallel) {
		t.Error("seven cores compare the two journals")
	}
	runtime.GOMAXPROCS(8)
	trials, err := SuiteConfig{Only: []string{"cores"}, Base: Config{Rounds: 1, Length: time.Millisecond, Bytes: 1 << 20}}.trials()
	if err != nil {
		t.Fatal(err)
	}
	both := &trials[slices.IndexFunc(trials, isParallel)]
	both.config.Writers, both.config.Partitions, both.config.Warmup = 4, 1, 1
	sides, _ := both.sides(&both.config, t.TempDir())
	for i, want := range []bool{true, false} {
		if got := *sides[i].side.(*coreLoad).engine.config.ParallelJournal; got != want {
			t.Errorf("the side %q has %v", sides[i].name, got)
		}
	}
	var r Report
	if err := r.trial(t.Context(), workspace(t), both); err != nil || r.Rows[0].Reference == nil || !strings.Contains(r.Rows[0].Advice, "cannot show") {
		t.Errorf("got %+v and %v", r.Rows, err)
	}
	slow, fast := []float64{100, 101, 102}, []float64{150, 151.5, 153}
	for want, got := range map[string]string{
		"50% faster": adviseParallel(fast, slow), "33% slower": adviseParallel(slow, fast), "equally fast": adviseParallel(slow, slow),
		"cannot show": adviseParallel([]float64{10}, []float64{100}),
	} {
		if !strings.Contains(got, want) || !strings.Contains(got, "oncelog.journal.parallel=false") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// coreReport returns a made-up report of a server on which the flusher becomes the limit.
func coreReport() *Report {
	r := &Report{Profile: string(NVMe)}
	for _, cores := range coreCounts(64, false) {
		mbps := min(150*float64(cores), 1800)
		u := usage{written: 2 * mbps, flusher: mbps / 1900, processors: mbps / 150 / float64(cores)}
		r.Rows = append(r.Rows, Row{
			ID: fmt.Sprint("cores/1KiB/", cores), What: "1 KiB records, 1024 writers, " + counted(cores, "core"), Metric: MetricMBps,
			Measured: &mbps, Reference: new(5000.0), ReferenceKind: rawDriveSide,
			Bottleneck: findBottleneck(cores, []usage{u}, []float64{5000}, 0),
		})
	}
	return r
}

func TestPage_Cores(t *testing.T) {
	var page strings.Builder
	if err := (&Page{Report: coreReport()}).WriteHTML(&page); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"<h3>Throughput: 1 KiB records, 1024 writers</h3>",
		"With 64 cores, the bottleneck is the flusher.",
		"<title>oncelog, 8: 1,200 MB/s",
		"<title>raw drive, 8: 5,000 MB/s",
		"<title>processors, 16: 75.0 %",
		"the bottleneck is the processors (drive 6%, flusher 8%, processors 100%)",
	} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestPage_NamesNoBottleneckIfNothingIsSaturated(t *testing.T) {
	r := coreReport()
	for i := range r.Rows {
		r.Rows[i].Bottleneck = findBottleneck(1<<i, []usage{{written: 500, flusher: 0.2, processors: 0.3}}, []float64{5000}, 0)
	}
	page := string(pageOf(t, &Page{Report: r}))
	if strings.Contains(page, "the bottleneck is ") || !strings.Contains(page, "in use: drive 10%, flusher 20%, processors 30%") {
		t.Errorf("got %s", page)
	}
}

func TestRawDrive_OverwritesNothing(t *testing.T) {
	cases.Slow(t)
	dir := t.TempDir()
	d := &rawDrive{config: &Config{Bytes: 2 * driveWriters * drivePassBytes}, length: time.Hour, prefix: filepath.Join(dir, "drive")}
	if err := d.prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer d.close()
	if s, err := d.round(t.Context()); err != nil || s.bytes != d.config.Bytes {
		t.Errorf("a round has written %d bytes with %v, want it to end when its files have %d", s.bytes, err, d.config.Bytes)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the next round finds %v, %v", left, err)
	}
}
