package wait

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestUntil_ChangeBeforeTheSleep changes the state after an attempt has checked it. A lost wake-up is a deadlock
// of the bubble.
func TestUntil_ChangeBeforeTheSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var signals [2]Signal
		attempts, want := 0, errors.New("the result")
		err := Until(context.Background(), func() error {
			if attempts++; attempts == 5 {
				return want
			}
			signals[attempts%2].Notify()
			return ErrBlocked
		}, &signals[0], &signals[1])
		if err != want || signals[0].IsAwaited() || signals[1].IsAwaited() {
			t.Errorf("got %v, want the attempt's result and no listener", err)
		}
	})
}

// TestSignal_WaitersLeaveInAnyOrder checks that each Notify reaches exactly those that still wait.
func TestSignal_WaitersLeaveInAnyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Signal
		var attempts atomic.Int64
		waiting, random := map[int]context.CancelFunc{}, rand.New(rand.NewPCG(1, 2))
		for range 500 {
			if i := random.IntN(5); waiting[i] != nil {
				waiting[i]()
				delete(waiting, i)
			} else {
				var ctx context.Context
				ctx, waiting[i] = context.WithCancel(t.Context())
				go func() {
					if err := Until(ctx, func() error { attempts.Add(1); return ErrBlocked }, nil, &s); err != context.Canceled {
						t.Errorf("the wait ended with %v", err)
					}
				}()
			}
			synctest.Wait()
			attempts.Store(0)
			s.Notify()
			if synctest.Wait(); int(attempts.Load()) != len(waiting) || s.IsAwaited() != (len(waiting) > 0) {
				t.Fatalf("%d of %d waiters were woken, and IsAwaited is %t", attempts.Load(), len(waiting), s.IsAwaited())
			}
		}
	})
}

func TestSignal_Next(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Signal
		for range 2 {
			began, first, second := time.Now(), s.Next(), s.Next()
			time.AfterFunc(time.Second, s.Notify)
			<-first
			if <-second; time.Since(began) != time.Second {
				t.Errorf("the channels were closed after %v, want at the Notify", time.Since(began))
			}
		}
	})
}

func TestWaiter_AllocatesNothing(t *testing.T) {
	var s Signal
	w := Waiter{Ready: make(chan struct{}, 1)}
	allocations := testing.AllocsPerRun(100, func() {
		next := ErrBlocked
		if err := w.Until(t.Context(), func() (err error) { s.Notify(); err, next = next, nil; return err }, &s); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 0 {
		t.Errorf("a wait makes %v allocations", allocations)
	}
}

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		began := time.Now()
		first, second := Sleep(ctx, 2*time.Second), Sleep(ctx, 2*time.Second)
		if first != nil || second != context.DeadlineExceeded || time.Since(began) != 3*time.Second {
			t.Errorf("got %v and %v after %v", first, second, time.Since(began))
		}
	})
}
