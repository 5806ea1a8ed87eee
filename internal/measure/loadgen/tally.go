package loadgen

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/oncelog/oncelog/internal/measure/timeline"
)

// latencyMax is the largest latency in a Tally. Longer ones count as latencyMax.
const latencyMax = time.Hour

// Tally counts operations and their latencies. It is safe for concurrent use.
type Tally struct {
	// Meter also gets the records of each operation; may be nil. Set it before the first one.
	Meter *timeline.Meter
	whole bool // the Meter counts operations, and not their records

	mu             sync.Mutex // guards all below
	records, bytes int64
	latencies      *hdrhistogram.Histogram
}

// NewTally returns an empty Tally.
func NewTally() *Tally { return &Tally{latencies: hdrhistogram.New(1, int64(latencyMax), 3)} }

// add counts one operation. A nil Tally ignores it.
func (t *Tally) add(records, bytes int64, latency time.Duration) {
	if t == nil {
		return
	}
	counted := records
	if t.whole {
		counted = 1
	}
	t.Meter.Add(0, counted, bytes, latency)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.records, t.bytes = t.records+records, t.bytes+bytes
	_ = t.latencies.RecordValue(int64(min(max(latency, 1), latencyMax))) // It cannot be out of range.
}

// TallyOf returns a Tally with an operation for each record of a histogram, which has latencies in ns.
func TallyOf(latencies *hdrhistogram.Histogram, bytes int64) *Tally {
	return &Tally{latencies: latencies, records: latencies.TotalCount(), bytes: bytes}
}

// Latencies returns the histogram of a Tally that is no longer in use, with values in ns.
func (t *Tally) Latencies() *hdrhistogram.Histogram { return t.latencies }

// Totals returns the number of operations, and the records and bytes in them.
func (t *Tally) Totals() (operations, records, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.latencies.TotalCount(), t.records, t.bytes
}

// Percentile returns the latency that this percentage of the operations did not exceed.
func (t *Tally) Percentile(percent float64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Duration(t.latencies.ValueAtPercentile(percent))
}
