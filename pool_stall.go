package oncelog

import (
	"sync"
	"sync/atomic"
	"time"
)

// stallMeter measures for how long the disk of a pool's store has stalled, so that a stall costs no job an attempt.
//
// The time that a handler spends in calls of the store would be the wrong measure, because a job that writes without
// end spends all its time there. A stall is a single wait for the disk that lasts. The meter finds it in the logs'
// lists of waiting operations, so it does not matter with which call or context a handler waits. Only workers whose
// attempts take long look at these lists.
type stallMeter struct {
	total atomic.Int64 // the duration of all stalls that were seen

	mu      sync.Mutex    // guards the rest; never held during I/O
	sampled time.Duration // Store.stallTime of the last sample
	found   time.Time     // when a sample last found a stall
}

// stallPatience returns how long a wait must last to be a stall for jobs with this timeout.
func stallPatience(jobTimeout time.Duration) time.Duration {
	return min(max(jobTimeout/8, 100*time.Millisecond), time.Second/2)
}

// sample looks for a stall, unless another worker has just done that.
func (m *stallMeter) sample(s *Store, patience time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := s.stallTime()
	if now-m.sampled < patience/2 {
		return
	}
	if waited := s.longestWait(now); waited >= patience {
		m.total.Add(int64(min(waited, now-m.sampled)))
		m.found = time.Now()
	}
	m.sampled = now
}

// hasDelayed reports whether stalls explain the timeout of an attempt that began when total was before. They must
// have taken a quarter of its time, or have lasted until its end.
func (m *stallMeter) hasDelayed(before int64, jobTimeout time.Duration) bool {
	stalled := time.Duration(m.total.Load() - before)
	if stalled == 0 {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return stalled >= jobTimeout/4 || time.Since(m.found) <= 2*stallPatience(jobTimeout)
}
