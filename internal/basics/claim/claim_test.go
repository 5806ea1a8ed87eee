package claim

import (
	"runtime"
	"sync"
	"testing"
)

func TestFlag_HasOneHolder(t *testing.T) {
	const goroutines, turns = 4, 50_000
	for name, release := range map[string]func(*Flag){"Release": (*Flag).Release, "ReleaseSoon": (*Flag).ReleaseSoon} {
		var flag Flag
		var all sync.WaitGroup
		count := 0
		for range goroutines {
			all.Go(func() {
				for range turns {
					for !flag.Take() {
						runtime.Gosched()
					}
					count++
					release(&flag)
				}
			})
		}
		all.Wait()
		if count != goroutines*turns {
			t.Errorf("%s: the holders have counted to %d, want %d", name, count, goroutines*turns)
		}
		if !flag.Take() || flag.Take() {
			t.Errorf("%s: the flag cannot be taken exactly once", name)
		}
	}
}
