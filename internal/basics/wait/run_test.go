package wait

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

// TestRun_ContextEnds ends the context of a call that hangs, and of one that returns for it.
func TestRun_ContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		hold := make(chan struct{})
		if done, err := Run(ctx, func() error { <-hold; return nil }); done || !errors.Is(err, context.Canceled) {
			t.Errorf("a call that hangs: done %t, %v", done, err)
		}
		close(hold)
		own := errors.New("what it did")
		if done, err := Run(ctx, func() error { <-ctx.Done(); return own }); !done || err != own {
			t.Errorf("a call that ends with its context: done %t, %v", done, err)
		}
	})
}
