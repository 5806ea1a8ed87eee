package txnsim

import (
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// TestTwoPhase_EveryCrashPoint runs the same calls again and again, and the process dies one file
// operation later each time. The seed decides the levels, and whether the power fails too.
func TestTwoPhase_EveryCrashPoint(t *testing.T) {
	for i := range sample.Size[uint64](12, 1) {
		seed, n := (i+1)*twoPhaseOneIn, 0
		for crashed := true; crashed; n++ {
			if _, v := play(seed, true, func(h *history) { crashed = crashAt(h, n) }); v != nil {
				t.Fatalf("%s\ncrash at operation %d: %v", strings.Join(v.Trace, "\n"), n, v)
			}
		}
		if t.Logf("seed %d: %d crash points", seed, n-1); n < 10 {
			t.Errorf("seed %d: the calls make only %d file operations", seed, n-1)
		}
	}
}

// crashAt ends a prepared transaction in each of four ways, and reports whether that took more than n
// file operations.
func crashAt(h *history, n int) (crashed bool) {
	h.open()
	h.warmUp()
	s := h.services[0]
	reach := func(next step) *instance {
		for s.newest == nil || s.newest.next != next {
			if h.advance(s); h.disk.Dead {
				panic(processDied{})
			}
		}
		return s.newest
	}
	h.disk.CrashIn(n, true)
	h.untilDead(func() {
		for _, way := range []struct{ commit, resolve bool }{{true, false}, {true, true}, {false, true}, {false, false}} {
			i := reach(stepStore)
			if i.next = stepEnd; way.commit {
				s.db.Commit(i.owner, i.t.prepared)
			}
			if way.resolve {
				s.fenceAll()
			}
			reach(stepBegin)
		}
	})
	crashed, h.disk.CrashAt = h.disk.Dead, rig.Never
	h.crash()
	h.endInstances()
	h.life(true)
	return crashed
}
