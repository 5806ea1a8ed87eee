package nvme

import (
	"sync"
	"time"
)

// line is a resource that serves one caller at a time, in the order of their arrival.
type line struct {
	mu   sync.Mutex
	free time.Time // when the last turn ends
}

// reserve takes the next turn of some length, and returns when it ends.
func (l *line) reserve(d time.Duration) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free = latest(l.free, time.Now()).Add(d)
	return l.free
}

// share is reserve for turns of one length that can serve many callers. It joins the last turn if that has not
// begun yet, and reports whether it has taken a new one.
func (l *line) share(d time.Duration) (end time.Time, isNew bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.free.Add(-d).After(now) {
		return l.free, false
	}
	l.free = latest(l.free, now).Add(d)
	return l.free, true
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
