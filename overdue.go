package oncelog

import (
	"context"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/work"
	"github.com/oncelog/oncelog/internal/partition/topic"
)

// finishWork does the periodic work that is overdue and has not had its turn in this run, and reports what is left.
func (s *Store) finishWork(ctx context.Context) {
	if s.hasFinished.Swap(true) {
		return
	}
	if s.isServed.Load() {
		ctx = work.Skipping()
	}
	if !s.catalog.IsPruningOverdue() && !s.catalog.IsErasureOverdue() {
		return
	}
	steps := s.tasks.Steps()
	if s.catalog.IsRemovalOverdue() && !s.follows && s.catalog.HasPartitions(topic.TransactionState) {
		steps = append(steps, owner.Inside(s.transactions).Steps()...)
	}
	s.catalog.Finish(ctx, steps)
}

// overdueIn returns the work.Task.IsOverdue of a task that has nothing to do without a state topic.
func (s *Store) overdueIn(name string, isOverdue func() bool) func() bool {
	return func() bool { return s.catalog.HasPartitions(name) && isOverdue() }
}

// SkipOverdueWork keeps Store.Close from removing anything. It then only reports the work. The background work is not
// affected.
func (in storeInside) SkipOverdueWork() { in.s.isServed.Store(true) }
