package wal

import (
	"runtime"
	"testing"
)

func TestManager_ParallelFollowsTheCoresUnlessItIsSet(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, c := range []struct {
		cores    int
		parallel *bool
		want     bool
	}{{7, nil, false}, {8, nil, true}, {2, new(true), true}, {64, new(false), false}} {
		runtime.GOMAXPROCS(c.cores)
		if got := NewManager(Options{Parallel: c.parallel}).manyCores; got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
