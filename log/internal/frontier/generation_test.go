package frontier

import "testing"

// TestGeneration checks which offsets were truncated since, over any number of truncations.
func TestGeneration(t *testing.T) {
	var f Frontiers
	first := f.Generation()
	if first.Ended() || first.Truncated(1<<40) {
		t.Error("the first generation began ended")
	}
	for i, cut := range []int64{50, 80, 30, 90} {
		before := f.Generation()
		f.endGeneration(cut)
		if !before.Ended() || !before.Truncated(cut+1) || before.Truncated(cut) || f.Generation().Ended() {
			t.Errorf("truncation %d", i)
		}
		least := min(cut, 50)
		if i >= 2 {
			least = 30
		}
		if !first.Truncated(least+1) || first.Truncated(least) {
			t.Errorf("after truncation %d the first generation does not know of %d", i, least)
		}
	}
}
