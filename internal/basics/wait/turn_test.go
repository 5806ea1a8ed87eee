package wait

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestTurn_Waiters: only one goroutine has the turn, and waiters that give up do not keep the others waiting.
func TestTurn_Waiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turn, holders, done := NewTurn(), 0, 0
		var group sync.WaitGroup
		for i := range 40 {
			group.Go(func() {
				patience := time.Hour
				if i%2 == 1 { // it ends just when the turn becomes free
					patience = time.Duration(i) * time.Millisecond
				}
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				if err := turn.Lock(ctx); err != nil {
					if i%2 == 0 || !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("waiter %d: %v", i, err)
					}
					return
				}
				defer turn.Unlock()
				if holders++; holders != 1 {
					t.Errorf("%d goroutines have the turn", holders)
				}
				time.Sleep(time.Millisecond)
				holders, done = holders-1, done+1
			})
		}
		if group.Wait(); done < 20 {
			t.Errorf("%d goroutines got the turn", done)
		}
	})
}
