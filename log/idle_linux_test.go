package log_test

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/log"
)

// BenchmarkOpen_Idle reports the cost of an idle log, which docs/how-to/build-a-broker.md gives.
func BenchmarkOpen_Idle(b *testing.B) {
	const logs = 200
	usage := func() [3]float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // The second one empties the pools.
		runtime.ReadMemStats(&m)
		return [3]float64{float64(m.HeapAlloc + m.StackInuse), float64(runtime.NumGoroutine()), float64(len(must(os.ReadDir("/proc/self/fd"))))}
	}
	for b.Loop() {
		dir, before := b.TempDir(), usage()
		var all []*log.Log
		for i := range logs {
			l := must(log.Open(filepath.Join(dir, strconv.Itoa(i)), log.Options{}))
			must(l.AppendRecords(b.Context(), make([]batch.DraftRecord, 1), log.AppendOptions{}))
			all = append(all, l)
		}
		after := usage()
		for i, unit := range []string{"B/log", "goroutines/log", "descriptors/log"} {
			b.ReportMetric((after[i]-before[i])/logs, unit)
		}
		for _, l := range all {
			must(l.Close(b.Context()))
		}
	}
}
