// Package bandwidth limits the bytes per second of background transfers.
package bandwidth

import (
	"math"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Limiter divides a rate among its users. It accepts transfers of any size, and leaves the waiting to its
// callers, some of which run on simulated time. It is safe for concurrent use.
type Limiter struct {
	now func() time.Time

	mu    sync.Mutex // keeps the calls of one Reserve together, and their times in order
	bytes *rate.Limiter
}

// New returns a limiter for a positive rate.
func New(bytesPerSecond int64, now func() time.Time) *Limiter {
	return &Limiter{now: now, bytes: rate.NewLimiter(rate.Limit(bytesPerSecond), math.MaxInt)}
}

// Reserve counts a transfer, and returns how long the caller must pause for it. Time in which the rate was
// not used shortens the pause by at most credit.
func (l *Limiter) Reserve(bytes int, credit time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	// The small burst discards what was saved beyond the credit. The large one admits a transfer of any size.
	l.bytes.SetBurstAt(now, int(min(credit.Seconds()*float64(l.bytes.Limit()), math.MaxInt32)))
	l.bytes.SetBurstAt(now, math.MaxInt)
	return l.bytes.ReserveN(now, bytes).DelayFrom(now)
}
