package wait

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// countingMutex is a Mutex for which synctest can wait. It counts the calls of Lock.
type countingMutex struct {
	held  chan struct{}
	locks atomic.Int32
}

func (m *countingMutex) Lock() {
	m.locks.Add(1)
	m.held <- struct{}{}
}

func (m *countingMutex) TryLock() bool {
	select {
	case m.held <- struct{}{}:
		return true
	default:
		return false
	}
}

func (m *countingMutex) Unlock() { <-m.held }

func TestLine_CallersLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		line, mu := NewLine(), &countingMutex{held: make(chan struct{}, 1)}
		mu.held <- struct{}{}
		var served []int
		var cancels [5]context.CancelFunc
		results := make(chan error, len(cancels))
		for i := range cancels {
			ctx, cancel := context.WithCancel(t.Context())
			cancels[i] = cancel
			go func() {
				err := line.Lock(ctx, mu)
				if err == nil {
					served = append(served, i)
					mu.Unlock()
				}
				results <- err
			}()
			synctest.Wait()
		}
		if n := mu.locks.Load(); n != 1 {
			t.Errorf("%d callers wait for the mutex, want only the first", n)
		}
		for _, i := range []int{2, 0} { // One is in the middle, and one is the first.
			cancels[i]()
			if err := <-results; !errors.Is(err, context.Canceled) {
				t.Errorf("caller %d got %v, want the error of its context", i, err)
			}
		}
		mu.Unlock()
		synctest.Wait()
		if want := []int{1, 3, 4}; !slices.Equal(served, want) {
			t.Errorf("the callers %v got the mutex, want %v", served, want)
		}
		if !mu.TryLock() {
			t.Error("a caller that has left still holds the mutex")
		}
	})
}
