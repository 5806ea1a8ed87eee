package oncelog

import (
	"context"

	"github.com/oncelog/oncelog/internal/basics/owner"
)

// finishWork does the periodic work that is overdue and has not had its turn in this run.
func (s *Store) finishWork(ctx context.Context) {
	if s.hasFinished.Swap(true) {
		return
	}
	if !s.catalog.IsPruningOverdue() && !s.catalog.IsErasureOverdue() {
		return
	}
	steps := s.tasks.Steps()
	if s.catalog.IsRemovalOverdue() {
		steps = append(steps, owner.Inside(s.transactions).Steps()...)
	}
	s.catalog.Finish(ctx, steps)
}

// SkipOverdueWork keeps Store.Close from removing anything. The background work is not affected.
func (in storeInside) SkipOverdueWork() { in.s.hasFinished.Store(true) }
