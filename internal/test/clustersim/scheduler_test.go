package clustersim

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sort"
	"time"

	"github.com/oncelog/oncelog/internal/test/rig"
)

// scheduler runs tasks one at a time, in random order, and moves the clock when all of them wait.
type scheduler struct {
	rng     *rand.Rand
	now     time.Time
	tasks   []*task
	current *task
	timers  []timer // ordered by time
	stepped func(*process)
}

type task struct {
	owner    *process // nil: a client or the test
	resume   func() (struct{}, bool)
	yield    func(struct{}) bool
	ready    func() bool
	until    time.Time
	runnable bool
}

type timer struct {
	at time.Time
	do func()
}

func (s *scheduler) start(owner *process, f func()) {
	t := &task{owner: owner, runnable: true}
	t.resume, _ = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			switch p := recover().(type) {
			case nil:
			case *rig.Violation:
				panic(p)
			default: // the stack of the task is lost when the panic leaves it
				panic(fmt.Sprintf("%v\n%s", p, debug.Stack()))
			}
		}()
		t.yield = yield
		f()
	})
	s.tasks = append(s.tasks, t)
}

// wait suspends the current task until ready has returned true, or until a time that is not zero.
func (s *scheduler) wait(ready func() bool, until time.Time) {
	t := s.current
	t.ready, t.until = ready, until
	t.yield(struct{}{})
}

func (s *scheduler) sleep(d time.Duration) { s.wait(func() bool { return false }, s.now.Add(d)) }

// within reports whether a condition came true in time.
func (s *scheduler) within(d time.Duration, condition func() bool) bool {
	met := false
	s.wait(func() bool { met = condition(); return met }, s.now.Add(d))
	return met
}

// after calls do outside of any task.
func (s *scheduler) after(d time.Duration, do func()) {
	at := s.now.Add(d)
	i := sort.Search(len(s.timers), func(i int) bool { return s.timers[i].at.After(at) })
	s.timers = slices.Insert(s.timers, i, timer{at, do})
}

// run runs all tasks until main has ended.
func (s *scheduler) run(main func()) {
	done := false
	s.start(nil, func() { main(); done = true })
	var runnable []*task
	for stepsAtOnce := 0; !done; stepsAtOnce++ {
		if stepsAtOnce > 200_000 {
			panic("tasks keep each other busy while no time passes")
		}
		for len(s.timers) > 0 && !s.timers[0].at.After(s.now) {
			do := s.timers[0].do
			s.timers = s.timers[1:]
			do()
		}
		next := s.now.Add(time.Hour)
		if runnable = runnable[:0]; len(s.timers) > 0 {
			next = s.timers[0].at
		}
		for _, t := range s.tasks {
			if t.owner != nil && t.owner.paused {
				continue
			}
			timed := !t.until.IsZero()
			if t.runnable = t.runnable || t.ready() || timed && !t.until.After(s.now); t.runnable {
				runnable = append(runnable, t)
			} else if timed && t.until.Before(next) {
				next = t.until
			}
		}
		if len(runnable) == 0 {
			s.now, stepsAtOnce = next, 0
			continue
		}
		s.step(runnable[s.rng.IntN(len(runnable))])
	}
}

func (s *scheduler) step(t *task) {
	s.current, t.runnable = t, false
	if _, goesOn := t.resume(); !goesOn {
		s.tasks = slices.DeleteFunc(s.tasks, func(other *task) bool { return other == t })
	}
	if s.current = nil; t.owner != nil {
		s.stepped(t.owner)
	}
}
