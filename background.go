package oncelog

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/basics/work"
)

const (
	// offsetsInterval is how often expired offsets are removed.
	offsetsInterval = 10 * time.Minute
	// trimInterval is how often superseded records are removed from the internal topics.
	trimInterval = 10 * time.Second
	// unmapInterval is how often the segments that no reader has used meanwhile are unmapped.
	unmapInterval = 10 * time.Second
)

// declareTasks returns all background work of the store, in the order in which Work runs it. The catalog, tiered
// storage and the coordinators declare and start their own tasks, so each of them is one entry here.
func (s *Store) declareTasks() work.Tasks {
	var list []*work.Task
	add := func(isNeeded bool, t *work.Task) {
		if isNeeded {
			list = append(list, t)
		}
	}
	writes := !s.options.ReadOnly
	leads := writes && !s.follows

	add(writes, component("upkeep", func(context.Context) { s.catalog.Work() }))
	add(writes, &work.Task{Name: "reopen", Interval: reopenInterval, Run: work.Infallible(s.reopenStarved)})
	add(s.tierWork.active, component("tiered storage", s.runTier))
	add(leads, component("transactions", s.transactions.Work))
	add(leads, &work.Task{Name: "expiry of committed offsets", Interval: offsetsInterval, Run: s.expireOffsets})
	add(leads, &work.Task{Name: "pruning of committed offsets", Interval: trimInterval, Run: s.groups.offsets.Trim})
	add(!s.follows, component("share groups", s.shares.Work))
	add(leads, &work.Task{Name: "pruning of share groups", Interval: trimInterval, Run: work.Infallible(s.shares.Maintain)})
	add(writes, component("removal", s.catalog.Clean))
	add(writes, &work.Task{Name: "unmapping", Interval: unmapInterval, OnlyIfDue: true, Run: work.Infallible(s.unmapIdle)})
	add(leads, &work.Task{Name: "stall detection", Interval: stallInterval, OnlyIfDue: true, Run: work.Infallible(s.stallDetector())})
	return s.catalog.Own(list...)
}

// component returns the entry for a part of the store that has its own goroutines, and reports its own errors.
func component(name string, runDue func(context.Context)) *work.Task {
	return &work.Task{Name: name, Served: true, Run: work.Infallible(runDue)}
}

func (s *Store) runTier(ctx context.Context) {
	_ = s.tier.manager.Round(ctx, !s.follows, false) // It reports its errors.
}

func (s *Store) expireOffsets(ctx context.Context) error {
	_, err := s.groups.Expire(ctx)
	return err
}

func (s *Store) unmapIdle(context.Context) { s.files.UnmapIdle() }

// startWork declares the background work, and starts its goroutines unless the options forbid that.
func (s *Store) startWork() {
	s.tasks = s.declareTasks()
	if s.options.ReadOnly || s.options.Manual {
		return
	}
	s.background, s.stop = context.WithCancel(context.Background())
	s.startTier()
	s.tasks.Start(s.background, &s.work)
}

// stopWork ends the coordinator and the background work.
func (s *Store) stopWork(ctx context.Context) {
	if s.stop == nil { // there is no background work
		s.closeTransactions()
		return
	}
	ended := make(chan struct{})
	go func() { // ends with the last call of the file system
		defer close(ended)
		s.stop()
		s.closeTransactions()
		s.work.Wait()
		s.tierWork.wait()
	}()
	select {
	case <-ended:
	case <-ctx.Done(): // a call that hangs will find the logs closed
	}
}

// Work does the pending background work. It is needed only with Options.Manual.
//
// Work does everything that the store's goroutines would do. Retention, checkpoints and the expiry of producers
// run when their intervals have passed on the clock of Options.Now. Failures are reported as events.
func (s *Store) Work(ctx context.Context) {
	if s.stop == nil { // on this goroutine, so that a simulation is deterministic
		s.tasks.RunDue(ctx)
		return
	}
	_, _ = wait.Run(ctx, func() error { // it returns no error: the rest is done later
		s.tasks.RunDue(ctx)
		return nil
	})
}
