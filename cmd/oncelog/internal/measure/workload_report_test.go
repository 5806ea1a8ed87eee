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
		{seconds: 0.5, ops: 500, bytes: 500}, // The rest of the time went into building batches.
	} {
		config := bench.Config{Workload: bench.Append, Writers: 1, Rate: c.rate, Length: time.Second, Bytes: 4096}
		result := bench.Result{Config: config, Ops: []int64{c.ops}, Bytes: []int64{c.bytes}, Seconds: []float64{c.seconds}}
		notes := workloadNotes(&bench.Report{Results: []bench.Result{result}})
		if strings.Contains(notes, "was missed") != c.missed || strings.Contains(notes, "ended early") != c.early {
			t.Errorf("%+v:\n%s", c, notes)
		}
	}
}
