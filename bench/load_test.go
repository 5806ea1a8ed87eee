package bench

import (
	"testing"
	"time"
)

func TestSumUp_Elapsed(t *testing.T) {
	ran := func(from, to, active int64) worker {
		return worker{ops: 1, began: time.Unix(from, 0), ended: time.Unix(to, 0), active: time.Duration(active) * time.Second}
	}
	for name, c := range map[string]struct {
		workers []worker
		want    time.Duration
	}{
		"alone":             {[]worker{ran(1, 11, 7)}, 7 * time.Second},
		"side by side":      {[]worker{ran(0, 10, 7), ran(0, 10, 8)}, 8 * time.Second},
		"one after another": {[]worker{ran(10, 20, 10), ran(0, 10, 10), ran(20, 30, 10)}, 30 * time.Second},
		"one ends early":    {[]worker{ran(0, 1, 1), ran(0, 10, 10)}, 10 * time.Second},
	} {
		if got := sumUp(c.workers).elapsed; got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
