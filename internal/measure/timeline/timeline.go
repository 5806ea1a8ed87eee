// Package timeline measures the rate and the latency in each second of a long benchmark.
package timeline

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// LongRun is the planned time of all rounds from which a benchmark has a timeline.
const LongRun = 10 * time.Second

// Second is bench.Second.
type Second struct {
	Number               int
	Rate, MBps, P99, Max float64
	P50                  float64
	Backlog              int64
	Cores                float64
}

// SecondOf returns the figures of a second that took so long. The histogram has latencies in ns.
func SecondOf(number int, took time.Duration, ops, bytes int64, latencies *hdrhistogram.Histogram) Second {
	s := Second{
		Number: number,
		Rate:   float64(ops) / took.Seconds(),
		MBps:   float64(bytes) / 1e6 / took.Seconds(),
	}
	if latencies.TotalCount() > 0 {
		s.P50 = float64(latencies.ValueAtPercentile(50)) / 1e3
		s.P99 = float64(latencies.ValueAtPercentile(99)) / 1e3
		s.Max = float64(latencies.Max()) / 1e3
	}
	return s
}

// shards is how many workers can count without waiting for each other.
const shards = 16

const latencyMax = time.Hour

// Meter counts operations while During runs. A nil Meter counts nothing.
type Meter struct {
	report func(Second)
	shards [shards]shard

	// Only During and its goroutine use these.
	seconds int
	begun   time.Duration // the part of the next second that earlier calls of During have taken
	merged  *hdrhistogram.Histogram
}

type shard struct {
	mu         sync.Mutex // guards all below
	ops, bytes int64
	latencies  *hdrhistogram.Histogram
	_          [96]byte // keeps other shards out of its cache lines
}

func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, int64(latencyMax), 2) }

// New returns a Meter that calls report after each second. It returns nil if the planned time
// of the benchmark is less than LongRun.
func New(planned time.Duration, report func(Second)) *Meter {
	if planned < LongRun {
		return nil
	}
	m := &Meter{report: report, merged: newHistogram()}
	for i := range m.shards {
		m.shards[i].latencies = newHistogram()
	}
	return m
}

// Add counts operations of a worker, and one latency unless that is 0. It is safe for concurrent use.
func (m *Meter) Add(worker int, ops, bytes int64, latency time.Duration) {
	if m == nil {
		return
	}
	s := &m.shards[worker%shards]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ops += ops
	s.bytes += bytes
	if latency > 0 {
		_ = s.latencies.RecordValue(int64(min(latency, latencyMax))) // It cannot be out of range.
	}
}

// During lets the time run until work returns. A timer ends each second, so a stall shows while it lasts.
func (m *Meter) During(work func()) {
	if m == nil {
		work()
		return
	}
	done := make(chan struct{})
	var ticking sync.WaitGroup
	began := time.Now().Add(-m.begun)
	ticking.Go(func() {
		for {
			select {
			case <-done:
				m.begun = time.Since(began)
				return
			case <-time.After(time.Second - time.Since(began)):
				now := time.Now()
				m.endSecond(now.Sub(began))
				began = now
			}
		}
	})
	work()
	close(done)
	ticking.Wait()
}

func (m *Meter) endSecond(length time.Duration) {
	m.seconds++
	var ops, bytes int64
	m.merged.Reset()
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		ops += s.ops
		bytes += s.bytes
		m.merged.Merge(s.latencies)
		s.ops, s.bytes = 0, 0
		s.latencies.Reset()
		s.mu.Unlock()
	}
	m.report(SecondOf(m.seconds, length, ops, bytes, m.merged))
}
