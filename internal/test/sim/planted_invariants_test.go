//go:build plant && invariants

package sim

import (
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/oncelog/oncelog/internal/test/plant"
	"github.com/oncelog/oncelog/internal/test/rig"
)

// TestPlanted_Invariants takes a history in which the model notices the effect of a bug, and repeats it with the
// invariants in force. One of them must then fail first, in the function that breaks the rule.
func TestPlanted_Invariants(t *testing.T) {
	for _, c := range []struct {
		bug            plant.Bug
		rule, function string
	}{
		{plant.OngoingUnlisted, "in the wrong list", "(*Table).ApplyData"},
		{plant.StableEarly, "the unstable transaction", "(*Frontiers).Publish"},
		{plant.WatermarkEarly, "visible before it is durable", "(*Frontiers).Publish"},
		{plant.PointAhead, "the recovery point rises", "(*Log).checkpoint"},
		{plant.TicketIgnored, "done moves from", "(*queue).advanceLocked"}, // The runs of that history overlap.
	} {
		t.Run(string(c.bug), func(t *testing.T) {
			defer plant.Set(plant.None)
			plant.Set(c.bug)
			effect := firstViolation(t, c.bug)
			if strings.HasPrefix(effect.What, "panic") {
				t.Fatalf("the model has not found the bug: %v", effect)
			}
			plant.SetChecked(c.bug)
			cause := replayExactly(t, effect.Seed)
			wantBroken(t, cause, c.rule, c.function)
			t.Logf("seed %d: the invariant fails after %d lines of the trace, and the model after %d: %.100q",
				effect.Seed, len(cause.Trace), len(effect.Trace), effect.What)
		})
	}
}

// TestPlanted_InvariantsOfSingleRuns shows that the order of the entries is also asserted if the runs do not overlap.
func TestPlanted_InvariantsOfSingleRuns(t *testing.T) {
	defer plant.Set(plant.None)
	plant.SetChecked(plant.TicketIgnored)
	wantBroken(t, firstViolation(t, plant.TicketIgnored), "overtakes entry", "(*Journal).markDurable")
}

// TestPlanted_MissingLock shows that a history finds a missing lock, although it has no second goroutine.
func TestPlanted_MissingLock(t *testing.T) {
	defer plant.Set(plant.None)
	plant.SetChecked(plant.FlushUnlocked)
	wantBroken(t, firstViolation(t, plant.FlushUnlocked), "without the lock", "(*Log).flushLocked")
}

// firstViolation returns the violation of the first history that fails with the active bug.
func firstViolation(t *testing.T, bug plant.Bug) *rig.Violation {
	t.Helper()
	nextSeed := seedsFor(bug)
	for range plantedHistories {
		if v := replayExactly(t, nextSeed()); v != nil {
			return v
		}
	}
	t.Fatalf("not found in %d histories", plantedHistories)
	return nil
}

// replayExactly runs a history with the same topic ids each time, because the effect of a bug can depend on their order.
func replayExactly(t *testing.T, seed uint64) *rig.Violation {
	const idSeed = 2 // With these ids, an early history shows each bug.
	cryptotest.SetGlobalRandom(t, idSeed)
	return runner.Replay(seed)
}

func wantBroken(t *testing.T, v *rig.Violation, rule, function string) {
	t.Helper()
	if v == nil || !strings.Contains(v.What, rule) || !strings.Contains(v.What, function) {
		t.Fatalf("got %v, want the broken invariant %q in %s", v, rule, function)
	}
}
