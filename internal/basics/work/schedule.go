package work

import (
	"context"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
)

// lookInterval is the time between two looks at a schedule. Shorter pauses are added up, because no timer keeps them.
const lookInterval = time.Millisecond

// Schedule paces a known number of steps that several goroutines take, and that must be done in time.
//
// While the steps are ahead of the schedule, they run one at a time at the Pace. A step that is due begins at once, so
// the number of running steps rises until they keep up. The schedule is one step ahead for each goroutine. So the last
// steps begin early enough even if each takes long, and work with no more steps than goroutines never waits.
type Schedule struct {
	// Set by NewSchedule.
	steps, goroutines int
	due               func() float64
	first             *wait.Turn    // held by the goroutine whose step begins next
	ended             chan struct{} // has a token after a step has ended

	mu             sync.Mutex // guards all below
	pace           Pace
	begun, running int
	pauseEnd       time.Time
}

// NewSchedule returns a schedule. The function due returns the share of the steps that must have begun by now. It must
// not block, and must reach 1.
func NewSchedule(pace Pace, steps, goroutines int, due func() float64) *Schedule {
	return &Schedule{steps: steps, goroutines: goroutines, due: due, first: wait.NewTurn(), ended: make(chan struct{}, 1), pace: pace}
}

// Do waits until a step may begin, and runs it. It does not wait once ctx has ended.
func (s *Schedule) Do(ctx context.Context, step func()) {
	if s.await(ctx) {
		defer s.end(time.Now())
	}
	step()
}

// await waits until the next step has been counted as running. It returns false if ctx ends first.
func (s *Schedule) await(ctx context.Context) bool {
	if s.first.Lock(ctx) != nil {
		return false
	}
	defer s.first.Unlock()
	for !s.tryBegin() {
		select {
		case <-s.ended:
		case <-time.After(lookInterval):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (s *Schedule) tryBegin() bool {
	due := s.goroutines + int(s.due()*float64(s.steps))
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	hasPaused := s.running == 0 && s.pauseEnd.Sub(now) < lookInterval
	if s.begun >= due && !hasPaused && s.pace.IsBusy(now) {
		return false
	}
	s.begun++
	s.running++
	return true
}

func (s *Schedule) end(began time.Time) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	owed := min(max(s.pauseEnd.Sub(now), 0), lookInterval)
	s.pauseEnd = now.Add(owed + s.pace.Pause(began, now))
	wait.Notify(s.ended)
}
