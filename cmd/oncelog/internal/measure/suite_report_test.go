package measure

import (
	"strings"
	"testing"

	"github.com/oncelog/oncelog/bench"
)

func TestSuiteText_Bottlenecks(t *testing.T) {
	row := func(what string, b bench.Bottleneck) bench.Row {
		return bench.Row{ID: "cores/1KiB/n", What: what, Metric: bench.MetricMBps, Measured: new(900.0), Bottleneck: &b}
	}
	r := &bench.Report{Rows: []bench.Row{
		row("8 cores", bench.Bottleneck{Flusher: new(0.5), Processors: new(0.6), Limit: bench.ResourceUnknown, Reason: "why"}),
		row("64 cores", bench.Bottleneck{Drive: new(0.4), Flusher: new(0.93), Processors: new(0.1), Limit: bench.ResourceFlusher}),
	}}
	const want = "8 cores 900 MB/s in use: drive unknown, flusher 50%, processors 60% " +
		"64 cores 900 MB/s in use: drive 40%, flusher 93%, processors 10% the bottleneck is the flusher"
	if got := suiteText(r, false); !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
		t.Errorf("got\n%s\nwant %s", got, want)
	}
}

func TestSuiteText_EndsWithMainFigures(t *testing.T) {
	r := &bench.Report{Rows: []bench.Row{
		{ID: "P2/1KiB", Metric: bench.MetricMBps, Measured: new(1200.0)},
		{ID: "P2/16KiB", Metric: bench.MetricMBps, Measured: new(1500.0)},
		{ID: "P4/64x1", Metric: bench.MetricOps, Measured: new(90_000.0), Noisy: true},
		{ID: "P6/1KiB", Metric: bench.MetricMBps, Interrupted: true},
		{ID: "loop/run/os", Metric: bench.MetricRecords, Measured: new(4e6)},
	}}
	const want = `

On this machine:
  One writer appends 1,200 MB/s in records of 1 KiB with os durability.
  64 writers append records of 1 KiB at 90,000/s with fsync durability (noisy).
  A pipeline handles records of 100 B at 4,000,000/s with os durability.
`
	if got := suiteText(r, true); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s\nwant this end:%s", got, want)
	}
}

func TestSuiteText_BothReferences(t *testing.T) {
	row := func(id, baseline string, reference float64) bench.Row {
		return bench.Row{ID: id, What: "work", Metric: bench.MetricRecords, Measured: new(300.0), Reference: &reference,
			Share: new(300 / reference), Baseline: baseline}
	}
	r := &bench.Report{Rows: []bench.Row{row("loop/run/os", "one", 1000), row("loop/run/os/kept", "another", 600)}}
	const want = "work 300/s 1,000/s 30% with the second reference, which keeps its bytes 300/s 600/s 50% " +
		"The reference of RunPipeline is one. The second reference of RunPipeline is another."
	if got := suiteText(r, false); !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
		t.Errorf("got\n%s\nwant %s", got, want)
	}
}

func TestSuiteText_DriveAndRanges(t *testing.T) {
	r := &bench.Report{Rows: []bench.Row{{ID: "bulk/256KiB", Metric: bench.MetricMBps, Measured: new(900.0), Reference: new(1000.0), Share: new(0.9),
		Noisy: true, MeasuredRange: &bench.Spread{Min: 500, Max: 950}, ReferenceRange: &bench.Spread{Min: 990, Max: 1100}}}}
	got := suiteText(r, false)
	for _, want := range []string{
		"90% noisy rounds: oncelog 500 MB/s to 950 MB/s, reference 990 MB/s to 1,100 MB/s",
		"On this machine: Large batches are appended at 900 MB/s with fsync durability (noisy: 500 MB/s to 950 MB/s). " +
			"The drive itself writes and flushes 1,000 MB/s (noisy: 990 MB/s to 1,100 MB/s).",
	} {
		if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
			t.Errorf("got\n%s\nwant %s", got, want)
		}
	}
}
