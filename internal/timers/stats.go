package timers

import (
	"sync"
	"time"
)

// Stats has the figures of all timers in a store. The zero value is ready for use.
type Stats struct {
	mu     sync.Mutex // leaf
	counts counts
	inputs map[string]*gauges
}

type counts struct{ fired, failed int64 }

// gauges has the state of one input. It stays after an error, because the timers are then getting late.
type gauges struct {
	calls   int // that run; a second one overlaps the first for a moment
	pending int
	due     int64 // when the next timer is due, in ms; while that is not known, when the timers last ran
}

// Begin notes the start of a call for an input. Pass its result to the function that Begin returns.
func (s *Stats) Begin(input string, now func() time.Time) (end func(error)) {
	began := now().UnixMilli()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inputs == nil {
		s.inputs = map[string]*gauges{}
	}
	g := s.inputs[input]
	if g == nil {
		g = &gauges{due: began}
		s.inputs[input] = g
	}
	g.calls++
	return func(err error) {
		ended := now().UnixMilli()
		s.mu.Lock()
		defer s.mu.Unlock()
		g.calls--
		if g.calls == 0 && err == nil {
			delete(s.inputs, input)
		} else if g.calls == 0 {
			g.due = min(g.due, ended)
		}
	}
}

// note takes the figures of a commit. Before the first tick, the input may have timers that are due earlier.
func (s *Stats) note(input string, more counts, pending int, due int64, hasTicked bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts.fired += more.fired
	s.counts.failed += more.failed
	g := s.inputs[input]
	if g == nil { // A worker can outlive its call.
		return
	}
	g.pending = pending
	if hasTicked {
		g.due = due
	}
}

// Read returns the sums over all inputs, and the longest delay.
func (s *Stats) Read(clock func() time.Time) (pending, fired, failed int64, delay time.Duration) {
	due := none.at
	s.mu.Lock()
	for _, g := range s.inputs {
		pending += int64(g.pending)
		due = min(due, g.due)
	}
	counts := s.counts
	s.mu.Unlock()
	if due != none.at {
		delay = max(clock().Sub(time.UnixMilli(due)), 0)
	}
	return pending, counts.fired, counts.failed, delay
}
