package frontier

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func channels(n int) []chan struct{} {
	list := make([]chan struct{}, n)
	for i := range list {
		list[i] = make(chan struct{}, 1)
	}
	return list
}

// wokenOf returns the number of channels that have a token, and fails unless they are the first ones.
func wokenOf(t *testing.T, list []chan struct{}) int {
	hasToken := func(c chan struct{}) bool { return len(c) > 0 }
	n := 0
	for n < len(list) && hasToken(list[n]) {
		n++
	}
	if slices.ContainsFunc(list[n:], hasToken) {
		t.Errorf("a later waiter was woken before waiter %d", n)
	}
	return n
}

func TestWakeQueue_Steps(t *testing.T) {
	const steps = 3 * slowYieldsMax
	for name, c := range map[string]struct {
		isSlow func(yield int) bool
		yields int
	}{
		"idle processors":    {func(int) bool { return false }, steps},
		"single slow yields": {func(n int) bool { return n%slowYieldsMax > 0 }, steps},
		"busy processors":    {func(int) bool { return true }, slowYieldsMax},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := NewWakeQueue(runtime.Gosched)
				for range 2 { // The second time, a pause has ended.
					list, yields := channels(steps*wakeStep), 0
					q.yield = func() {
						if yields++; wokenOf(t, list) != yields*wakeStep {
							t.Errorf("yield %d came after %d waiters", yields, wokenOf(t, list))
						}
						if c.isSlow(yields) {
							time.Sleep(slowYield)
						}
					}
					q.add(list)
					synctest.Sleep(stepsPause / 2)
					if n := wokenOf(t, list); n != len(list) || yields != c.yields || q.isPaused() != (yields < steps) {
						t.Errorf("woke %d of %d with %d yields, want %d; paused: %v", n, len(list), yields, c.yields, q.isPaused())
					}
					time.Sleep(stepsPause)
				}
			})
		})
	}
}

// TestWakeQueue_NoLostWakeUp adds to the queue while its goroutine starts and ends.
func TestWakeQueue_NoLostWakeUp(t *testing.T) {
	synctest.Test(t, func(*testing.T) { // A lost wake-up is a deadlock of the bubble.
		q := NewWakeQueue(runtime.Gosched)
		var waiters sync.WaitGroup
		for _, c := range channels(4) {
			waiters.Go(func() {
				for range 5000 {
					q.add([]chan struct{}{c})
					<-c
				}
			})
		}
		waiters.Wait()
	})
}
