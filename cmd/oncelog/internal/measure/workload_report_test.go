package measure

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/bench"
)

func TestWorkloadNotes_RateAndLength(t *testing.T) {
	for _, c := range []struct {
		rate, seconds float64
		ops, bytes    int64
		missed, early bool
	}{
		{rate: 1000, seconds: 1, ops: 1000, bytes: 1000},
		{rate: 1000, seconds: 1, ops: 500, bytes: 500, missed: true},
		{rate: 1000, seconds: 0.5, ops: 500, bytes: 4096, early: true},
		{rate: 1.9, seconds: 1, ops: 1, bytes: 1},
		{seconds: 0.5, ops: 500, bytes: 500}, // The rest of the time went into the pauses between bursts.
	} {
		config := bench.Config{Workload: bench.Append, Writers: 1, Rate: c.rate, Length: time.Second, Bytes: 4096}
		result := bench.Result{Config: config, Ops: []int64{c.ops}, Bytes: []int64{c.bytes}, Seconds: []float64{c.seconds}}
		notes := workloadNotes(&bench.Report{Results: []bench.Result{result}})
		if strings.Contains(notes, "was missed") != c.missed || strings.Contains(notes, "ended early") != c.early {
			t.Errorf("%+v:\n%s", c, notes)
		}
	}
}

func TestShowWorkload_ProcessorTimeOfPipelines(t *testing.T) {
	result := func(name, side string, ops int64, processor float64) bench.Result {
		return bench.Result{Name: name, Side: side, Config: bench.Config{Workload: bench.Pipeline, Level: "os", RecordBytes: 100},
			Metric: bench.MetricRecords, Samples: []float64{1000}, Ops: []int64{ops}, Bytes: []int64{100_000}, Seconds: []float64{1},
			Costs: map[bench.Metric][]float64{costProcessor: {processor}}}
	}
	var out strings.Builder
	showWorkload(&out, &bench.Report{Results: []bench.Result{
		result("pipeline/run/durability=os", runPipelineSide, 2, 1e6), result("pipeline/durability=os", "engine", 10, 300e3),
	}})
	run, loop, _ := strings.Cut(out.String(), "\n\n")
	if !strings.HasPrefix(run, "RunPipeline ") || !strings.HasSuffix(run, "2.00 µs per record, 1.00 ms per transaction") ||
		!strings.HasPrefix(loop, "Pipeline ") || !strings.Contains(loop, "3.00 µs per record, 300 µs per transaction") {
		t.Error(out.String())
	}
}
