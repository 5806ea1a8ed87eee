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
	const want = "8 cores 900 MB/s in use: drive unknown, flusher 50%, processors 60% the bottleneck is unknown: why " +
		"64 cores 900 MB/s in use: drive 40%, flusher 93%, processors 10% the bottleneck is the flusher"
	if got := suiteText(r, false); !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
		t.Errorf("got\n%s\nwant %s", got, want)
	}
}
