// Package latency keeps the average time of recent operations, for metrics.
package latency

import (
	"sync/atomic"
	"time"
)

const (
	// span is roughly how many operations make up the average.
	span = 8
	// ageMax is how long an operation says something about the next one.
	ageMax = 2 * time.Minute
)

// Average is an exponential moving average. The zero value has seen no operation. It is safe for concurrent use and
// takes no lock, so one of two concurrent calls of Add may be lost.
type Average struct {
	value   atomic.Int64 // ns
	addedAt atomic.Int64 // ns since 1970
}

// Add records an operation that has just ended.
func (a *Average) Add(took time.Duration) {
	now := time.Now()
	if old := a.at(now); old > 0 {
		took = old + (took-old)/span
	}
	a.value.Store(int64(took))
	a.addedAt.Store(now.UnixNano())
}

// Recent returns the average, or 0 if no operation has ended for two minutes.
func (a *Average) Recent() time.Duration { return a.at(time.Now()) }

func (a *Average) at(now time.Time) time.Duration {
	if age := time.Duration(now.UnixNano() - a.addedAt.Load()); age.Abs() > ageMax {
		return 0
	}
	return time.Duration(a.value.Load())
}
