package memory

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func take(t *testing.T, a *Account, bytes int) *Claim {
	t.Helper()
	c := a.Claim(0)
	if err := c.Take(t.Context(), bytes); err != nil {
		t.Error(err)
	}
	return &c
}

// TestAccount_HoldAndWait: claims that ask for more while they hold some all end, and together hold
// at most the limit and one of them.
func TestAccount_HoldAndWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, steps, stepMax = 1000, 4, 600
		a := NewAccount(limit)
		var all sync.WaitGroup
		for i := range 200 {
			all.Go(func() {
				r, c := rand.New(rand.NewPCG(uint64(i), 0)), a.Claim(i%3*10)
				defer c.Close()
				for range steps {
					if err := c.Take(t.Context(), r.IntN(stepMax)); err != nil {
						t.Error(err)
					}
					if used := a.Used(); used > limit+steps*stepMax {
						t.Errorf("%d bytes are used", used)
					}
					time.Sleep(time.Duration(r.IntN(10)))
					c.Release(r.IntN(c.Held()/2 + 1))
				}
			})
		}
		all.Wait()
		if a.Used() != 0 || a.Scarce() {
			t.Errorf("%d bytes are used at the end", a.Used())
		}
	})
}

// TestAccount_OldestOverdraws: one claim at a time exceeds the limit, in the order of their age.
func TestAccount_OldestOverdraws(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAccount(100)
		old, debtor := take(t, a, 10), take(t, a, 500)
		order := make(chan string, 2)
		go func() { c := take(t, a, 500); order <- "young"; c.Close() }()
		synctest.Wait()
		go func() { _ = old.Take(t.Context(), 500); order <- "old"; old.Close() }()
		synctest.Wait()
		if len(order) > 0 || !a.Scarce() {
			t.Fatalf("%d claims overdraw beside the first one; scarce: %v", len(order), a.Scarce())
		}
		take(t, a, 90).Close() // what fits does not wait for them
		debtor.Close()
		if first, second := <-order, <-order; first != "old" || second != "young" {
			t.Errorf("the %s claim was first, and the %s one second", first, second)
		}
	})
}

func TestClaim_ContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAccount(100)
		take(t, a, 500)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c := a.Claim(0)
		if err := c.Take(ctx, 200); !errors.Is(err, context.DeadlineExceeded) || c.Held() != 0 || a.Scarce() || a.Used() != 500 {
			t.Errorf("got %v, with %d bytes held and %d used", err, c.Held(), a.Used())
		}
	})
}

func TestClaim_FreeBytes(t *testing.T) {
	a := NewAccount(100)
	take(t, a, 100)
	c := a.Claim(50)
	if !c.TryTake(50) || c.Charged() || c.TryTake(1) || a.Used() != 100 {
		t.Errorf("the claim holds %d bytes, and %d are used", c.Held(), a.Used())
	}
}

func TestShare_Limit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAccount(100)
		s := a.Share(50)
		if !s.TryTake(50) || s.TryTake(1) || a.Room() != 50 {
			t.Fatalf("the share has %d bytes, and the account room for %d", s.Used(), a.Room())
		}
		take(t, a, 500)
		var waiter sync.WaitGroup
		waiter.Go(func() { take(t, a, 60) })
		synctest.Wait()
		s.Release(10)
		waiter.Wait()
	})
}

func TestClaim_Renew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAccount(100)
		old, debtor := take(t, a, 10), take(t, a, 500)
		order := make(chan string, 2)
		go func() { c := take(t, a, 500); order <- "young"; c.Close() }()
		synctest.Wait()
		old.Renew()
		go func() { _ = old.Take(t.Context(), 500); order <- "renewed"; old.Close() }()
		synctest.Wait()
		debtor.Close()
		if first, second := <-order, <-order; first != "young" {
			t.Errorf("the %s claim was first, and the %s one second", first, second)
		}
	})
}
