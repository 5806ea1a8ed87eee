package load

import (
	"slices"
	"sync"
	"time"
)

// Result has the figures of a round.
type Result struct {
	Rate float64       // operations in a second
	P99  time.Duration // of one operation
	// SmallP50 is the median time of a small append beside the work, if it has those.
	SmallP50 time.Duration
}

// phase is a part of a round. It ends after so many operations or so much time, whichever comes first.
type phase struct {
	ops    int
	length time.Duration
}

// meter measures the operations that end after a warm-up. The writers do not pause between the two phases,
// so that the measurement begins with full buffers.
type meter struct {
	warmUp, measured phase

	mu        sync.Mutex
	began     time.Time       // of the current phase
	latencies []time.Duration // of the current phase
	warm      bool
	result    *Result // set when the round is over
}

// add records an operation that has just ended, and reports whether the round goes on.
func (m *meter) add(latency time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.result != nil {
		return false
	}
	m.latencies = append(m.latencies, latency)
	current := m.warmUp
	if m.warm {
		current = m.measured
	}
	ops := len(m.latencies)
	elapsed := time.Since(m.began)
	if ops < current.ops && elapsed < current.length {
		return true
	}
	if !m.warm {
		m.warm = true
		m.began = time.Now()
		m.latencies = m.latencies[:0]
		return true
	}
	slices.Sort(m.latencies)
	m.result = &Result{Rate: float64(ops) / elapsed.Seconds(), P99: m.latencies[ops*99/100]}
	return false
}

// isMeasuring reports whether the warm-up is over, and the round is not.
func (m *meter) isMeasuring() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.warm && m.result == nil
}
