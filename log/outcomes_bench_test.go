package log

import (
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/segment"
)

// transactionsOf fills a log with committed transactions until its segment has at least size
// bytes, and opens it again.
func transactionsOf(b *testing.B, size, txnBytes, batchBytes int) *bed {
	t := diskBed(b, Config{Durability: DurabilityOS, SegmentBytes: 1 << 30})
	p, sequence := batch.Producer{ID: 7}, int32(0)
	o := batch.Plain
	o.Producer, o.Transactional = p, true
	v := build(o, 1, strings.Repeat("x", batchBytes-70))
	for written := 0; written < size; {
		for n := 0; n < txnBytes; n += len(v) {
			batch.Retarget(v, p, sequence)
			t.append(v)
			sequence++
			written += len(v)
		}
		t.mark(p, true)
	}
	t.reopen()
	return t
}

// BenchmarkReadReopened reads a reopened log in results of 1 MiB, or only the last of them,
// with and without the check that its indexes have every aborted transaction. Other programs
// can only make a measurement slower, so the fastest time of each result counts: checked-µs and
// plain-µs are the means of these, and more-% is the difference.
func BenchmarkReadReopened(b *testing.B) {
	for _, c := range []struct {
		name             string
		size, txn, batch int
		last             bool // only the result that begins in the last transaction
	}{
		{"sequential/txn=1KiB", 64 << 20, 1 << 10, 1 << 10, false},
		{"sequential/txn=10MiB/batch=1KiB", 64 << 20, 10 << 20, 1 << 10, false},
		{"sequential/txn=10MiB/batch=16KiB", 64 << 20, 10 << 20, 16 << 10, false},
		{"last/txn=1KiB", 1000 << 20, 1 << 10, 1 << 10, true},
		{"last/txn=10MiB/batch=16KiB", 1000 << 20, 10 << 20, 16 << 10, true},
	} {
		b.Run(c.name, func(b *testing.B) {
			t := transactionsOf(b, c.size, c.txn, c.batch)
			from := int64(0)
			if c.last {
				from = t.l.Frontiers().LastStable - int64(c.txn/c.batch) - 1
			}
			var fastest [2][]time.Duration
			for b.Loop() {
				for i, outcomes := range []*segment.Outcomes{nil, &unknownOutcomes} {
					t.l.markers = farMarkers{}
					for _, s := range t.l.view.Load().segments {
						s.Outcomes.Store(outcomes)
					}
					fastest[i] = readTimes(b, t.l, from, c.last, fastest[i])
				}
			}
			var mean [2]float64
			for i, times := range fastest {
				for _, d := range times {
					mean[i] += float64(d.Nanoseconds()) / 1000 / float64(len(times))
				}
			}
			b.ReportMetric(mean[0], "plain-µs")
			b.ReportMetric(mean[1], "checked-µs")
			b.ReportMetric(100*(mean[1]/mean[0]-1), "more-%")
		})
	}
}

// readTimes reads a log from an offset on, or only one result, and returns the fastest time of
// each result so far.
func readTimes(b *testing.B, l *Log, from int64, one bool, fastest []time.Duration) []time.Duration {
	for n := 0; from < l.Frontiers().LastStable && !(one && n > 0); n++ {
		start := time.Now()
		f, err := l.Read(from, ReadOptions{Isolation: ReadCommitted})
		took := time.Since(start)
		if err != nil {
			b.Fatal(err)
		}
		if n == len(fastest) {
			fastest = append(fastest, took)
		}
		fastest[n] = min(fastest[n], took)
		from = f.NextOffset()
		f.Close()
	}
	return fastest
}
