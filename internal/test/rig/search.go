package rig

import (
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/plant"
)

// Search describes how a simulator looks for a seeded bug.
type Search struct {
	Histories uint64        // within which the bug must be found
	Harm      string        // a text that the violation must contain
	Seed      func() uint64 // returns the next seed; nil: 1, 2, 3 and so on
}

// FindBugs checks in a subtest for each seeded bug that a history fails with it, and passes without it.
func (r *Runner[C]) FindBugs(t *testing.T, bugs []plant.Bug, search func(*testing.T, plant.Bug) Search) {
	for _, bug := range bugs {
		t.Run(string(bug), func(t *testing.T) {
			s, n, begin := search(t, bug), uint64(0), time.Now()
			plant.Set(bug)
			_, found := r.RunAll(func() (uint64, bool) {
				if n++; s.Seed != nil {
					return s.Seed(), n <= s.Histories
				}
				return n, n <= s.Histories
			}, s.Harm)
			plant.Set(plant.None)
			if found == nil {
				t.Fatalf("not found in %d histories", s.Histories)
			}
			if v := r.Replay(found.Seed); v != nil {
				t.Fatalf("seed %d fails without any bug: %s", v.Seed, v.What)
			}
			t.Logf("found in %d histories and %s: seed %d: %.200q", n, time.Since(begin).Round(time.Millisecond), found.Seed, found.What)
		})
	}
}

// FindBrokenRule checks that an assertion whose text contains rule fails with a seeded bug, within some histories.
func (r *Runner[C]) FindBrokenRule(t *testing.T, bug plant.Bug, rule string, s Search) {
	plant.SetChecked(bug)
	defer plant.Set(plant.None)
	n := uint64(0)
	_, found := r.RunAll(func() (uint64, bool) {
		n++
		return s.Seed(), n <= s.Histories
	}, rule)
	if found == nil {
		t.Fatalf("with the bug %q, no assertion says %q in %d histories", bug, rule, s.Histories)
	}
	t.Logf("found in %d histories: seed %d: %.200q", n, found.Seed, found.What)
}
