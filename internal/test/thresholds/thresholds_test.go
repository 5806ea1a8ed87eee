package thresholds

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/measure/stats"
)

// dimension is the property of a load that a threshold limits.
type dimension string

const (
	callers    dimension = "callers"
	bytes      dimension = "bytes"
	partitions dimension = "partitions"
	inFlight   dimension = "inflight"
)

// threshold is a constant of the engine, with a load on each side of it.
type threshold struct {
	constant     string // its name in the source
	load         load
	varies       dimension
	below, above int
}

const (
	kib = 1 << 10
	mib = 1 << 20
)

var thresholds = []threshold{
	{"isAlone", load{call: appends}, callers, 1, 2},
	{"crowd", load{call: appends, partitions: 4}, callers, 250, 300},
	{"crowd", load{call: sends, partitions: 4}, callers, 250, 300},
	{"crowd", load{call: produces, partitions: 4}, callers, 250, 300},
	{"gatherBufferBytes", load{call: appends, partitions: 4}, callers, 500, 1024},
	{"defaultBatchBytes", load{call: sends}, callers, 56, 72},
	{"transactCallsMax", load{call: transacts, partitions: 4}, callers, 60, 70},
	{"transactCallsMax", load{call: transacts, partitions: 4}, callers, 64, 1024},
	{"OvertakesMax", load{call: appends, os: true, bytes: 300 * kib}, callers, 1, 8},

	{"stagedBytesMin", load{call: appends}, bytes, 7 * kib, 9 * kib},
	{"portionBytesDefault", load{call: appends}, bytes, 240 * kib, 272 * kib},
	{"portionBytesDefault", load{call: appends, callers: 16, partitions: 4}, bytes, 56 * kib, 72 * kib},
	{"portionBatchesMax", load{call: appends, callers: 200}, bytes, 3584, 4608},
	{"earlyStartBytesMin", load{call: appends}, bytes, 368 * kib, 400 * kib},
	{"entryBytesMax", load{call: appends, callers: 8}, bytes, mib - 32*kib, mib + 32*kib},
	{"PieceBytes", load{call: appends, os: true, callers: 4}, bytes, 240 * kib, 272 * kib},
	{"defaultBatchBytes", load{call: sends, callers: 16}, bytes, 60 * kib, 68 * kib},
	{"defaultBatchBytes", load{call: transacts, callers: 16, partitions: 4}, bytes, 60 * kib, 68 * kib},
	{"freeBytes", load{call: produces, callers: 8, partitions: 4, inFlight: 5}, bytes, 14 * kib, 18 * kib},
	{"gatherRequestBytes", load{call: produces, callers: 4, partitions: 4, inFlight: 5}, bytes, 240 * kib, 272 * kib},
	{"WindowReadMin", load{call: fetches}, bytes, 28 * kib, 36 * kib},
	{"lateBytesMin", load{call: consumes}, bytes, 112 * kib, 144 * kib},
	{"sendFileMin", load{call: consumes}, bytes, 176 * kib, 208 * kib},

	{"portionWritersMax", load{call: appends, callers: 18, bytes: 272 * kib}, partitions, 16, 18},
	{"loweredPortionBytes", load{call: appends, callers: 72, bytes: 128 * kib}, partitions, 56, 72},
	{"dividedBytesMin", load{call: appends, os: true, callers: 4}, partitions, 200, 300},
	{"insertsMax", load{call: transactsWidely, callers: 8}, partitions, 15, 18},

	{"freeRequests", load{call: produces, callers: 4, partitions: 4}, inFlight, 5, 6},
	{"groupMax", load{call: produces, callers: 4, partitions: 4}, inFlight, 15, 18},
	{"queuedsMax", load{call: produces}, inFlight, 900, 1200},
	{"FlushBytes", load{call: appends, partitions: 4}, inFlight, 850, 1100},
}

// with returns the load of one side.
func (t *threshold) with(n int) load {
	l := t.load
	switch t.varies {
	case callers:
		l.callers = n
	case bytes:
		l.bytes = n
	case partitions:
		l.partitions = n
	case inFlight:
		l.inFlight = n
	}
	return l.withDefaults()
}

func BenchmarkThresholds(b *testing.B) {
	for _, t := range thresholds {
		for _, processors := range []int{1, 2} {
			name := fmt.Sprintf("call=%s/constant=%s/%s=%d,%d/processors=%d", t.load.call.name, t.constant, t.varies, t.below, t.above, processors)
			b.Run(name, func(b *testing.B) {
				defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(processors))
				compare(b, t.with(t.below), t.with(t.above))
			})
		}
	}
}

// compare alternates between rounds of two loads, and reports their rates.
func compare(b *testing.B, below, above load) {
	sides := [2]*side{open(b, below), open(b, above)}
	var rates [2][]float64
	var ratios []float64
	for n := 0; b.Loop(); n++ {
		for _, i := range []int{n % 2, 1 - n%2} {
			rates[i] = append(rates[i], sides[i].round(b))
		}
		ratios = append(ratios, rates[1][n]/rates[0][n])
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(stats.Median(rates[0])/1e6, "below-MB/s")
	b.ReportMetric(stats.Median(rates[1])/1e6, "above-MB/s")
	b.ReportMetric(stats.Median(ratios), "ratio")
	b.ReportMetric(slices.Min(ratios), "lowest")
	b.ReportMetric(slices.Max(ratios), "highest")
}
