package oncelog

import (
	"context"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/work"
)

// finishWork does the periodic work that is overdue and has not had its turn in this run. Compaction comes last,
// because it may take all the time.
func (s *Store) finishWork(ctx context.Context) {
	if s.hasFinished.Swap(true) || ctx.Err() != nil {
		return
	}
	if !s.catalog.IsPruningOverdue() && !s.catalog.IsErasureOverdue() {
		return
	}
	finish := func(ctx context.Context) {
		s.tasks.Finish(ctx)
		if s.catalog.IsRemovalOverdue() {
			owner.Inside(s.transactions).Finish(ctx)
		}
		s.catalog.Finish(ctx)
	}
	if s.options.Manual { // without a timer and on this goroutine, so that a simulation is deterministic
		finish(ctx)
	} else {
		work.Briefly(ctx, finish)
	}
}

// SkipOverdueWork keeps Store.Close from removing anything. The background work is not affected.
func (in storeInside) SkipOverdueWork() { in.s.hasFinished.Store(true) }
