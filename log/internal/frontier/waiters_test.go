package frontier

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestWaiters_MatchModel adds, removes and wakes waiters at random, and compares the list with a set.
func TestWaiters_MatchModel(t *testing.T) {
	var f Frontiers
	random := rand.New(rand.NewPCG(1, 2))
	all, registered := make([]*Waiter, 20), map[*Waiter]bool{}
	changed := make(chan int, len(all))
	for i := range all {
		all[i] = &Waiter{Kind: LogEnd, Offset: int64(i % 2), Changed: changed, ID: i}
	}
	for range 2000 {
		switch w := all[random.IntN(len(all))]; {
		case random.IntN(20) == 0:
			f.Wake()
			for len(changed) > 0 {
				woken := all[<-changed]
				if !registered[woken] || woken.Offset > 0 {
					t.Fatalf("waiter %d was woken without cause", woken.ID)
				}
				delete(registered, woken)
			}
			if slices.ContainsFunc(f.waiting, func(w *Waiter) bool { return w.Offset == 0 }) {
				t.Fatal("a waiter whose offset is reached was not woken")
			}
		case registered[w] || random.IntN(4) == 0:
			if removed := f.Remove(w); removed != registered[w] {
				t.Fatalf("remove returned %v for waiter %d", removed, w.ID)
			}
			delete(registered, w)
		default:
			f.Add(w)
			registered[w] = true
		}
		stray := slices.ContainsFunc(f.waiting, func(w *Waiter) bool { return !registered[w] })
		if stray || len(f.waiting) != len(registered) || int(f.waitingCount.Load()) != len(registered) {
			t.Fatalf("the list has %d waiters and counts %d, want %d", len(f.waiting), f.waitingCount.Load(), len(registered))
		}
	}
}
