package frontier

import (
	"github.com/oncelog/oncelog/internal/basics/invariant"
	"github.com/oncelog/oncelog/internal/partition/producerstate"
)

// This file checks the invariants that stand at the fields of Frontiers. Its functions are empty in a release build.

// checkOrderLocked runs after a change.
func (f *Frontiers) checkOrderLocked() {
	if !invariant.Enabled {
		return
	}
	invariant.Held(&f.mu.Uncounted)
	now := f.load()
	isOrdered := now.LogStart <= now.LastStable && now.LastStable <= now.HighWatermark && now.HighWatermark <= now.LogEnd
	if !isOrdered || now.Durable > now.LogEnd {
		invariant.Check(false, "the frontiers are out of order: %+v", now)
	}
	f.checkUnstableLocked(min(f.undecided, f.completed.min()))
}

// checkUnstableLocked checks that read_committed stops before the transaction that begins at an offset.
func (f *Frontiers) checkUnstableLocked(first int64) {
	if invariant.Enabled && f.LastStable() > max(first, f.LogStart()) {
		invariant.Check(false, "the last stable offset has passed the unstable transaction at %d: %+v", first, f.load())
	}
}

// checkStartLocked runs before the log start moves. A log that is being loaded has no end yet, and Init checks it.
func (f *Frontiers) checkStartLocked(start int64) {
	if invariant.Enabled && f.LogEnd() > 0 && (start < f.LogStart() || start > f.HighWatermark()) {
		invariant.Check(false, "the log start moves to %d: %+v", start, f.load())
	}
}

// checkAppendLocked runs before Publish changes anything.
func (f *Frontiers) checkAppendLocked(end, undecided int64, done *producerstate.CompletedTxn) {
	if !invariant.Enabled {
		return
	}
	completesEarliest := done != nil && done.First == f.undecided
	switch {
	case end <= f.LogEnd():
		invariant.Check(false, "an append moves the log end from %d to %d", f.LogEnd(), end)
	case undecided < min(f.undecided, f.LogEnd()):
		invariant.Check(false, "an append at %d begins a transaction at %d", f.LogEnd(), undecided)
	case undecided > f.undecided && !completesEarliest:
		invariant.Check(false, "the transaction at %d has ended without a marker", f.undecided)
	}
}

// checkPublishedLocked runs at the end of Publish.
func (f *Frontiers) checkPublishedLocked(done *producerstate.CompletedTxn) {
	if !invariant.Enabled {
		return
	}
	f.checkOrderLocked()
	isVisible := f.HighWatermark() == f.LogEnd()
	if isVisible && f.rule != FollowsEnd && f.Durable() < f.LogEnd() {
		invariant.Check(false, "an append is visible before it is durable: %+v", f.load())
	}
	if done != nil && !isVisible {
		f.checkUnstableLocked(done.First)
		if f.completed.min() > done.First {
			invariant.Check(false, "nothing holds the last stable offset before the unstable transaction at %d: %+v", done.First, f.load())
		}
	}
}
