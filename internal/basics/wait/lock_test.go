package wait

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLock_ContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		if err := Lock(t.Context(), &mu); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- Lock(ctx, &mu) }()
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("locked twice, or %v", err)
		}
		mu.Unlock()
		if mu.Lock(); ctx.Err() == nil { // the canceled call must not keep the lock
			t.Error("the context has not ended")
		}
		mu.Unlock()
	})
}

func TestLock_Released(t *testing.T) {
	var mu sync.Mutex
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	mu.Lock()
	go mu.Unlock()
	if err := Lock(ctx, &mu); err != nil || mu.TryLock() {
		t.Errorf("not locked: %v", err)
	}
}
