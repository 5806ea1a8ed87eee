package wait

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"weak"
)

// collectUntil collects garbage until a condition holds.
func collectUntil(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for range 1000 {
		runtime.GC()
		if holds() {
			return
		}
	}
	t.Fatalf("%s stays in memory", what)
}

func TestWeakChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := make(chan struct{})
		w := makeWeakChannel(c)
		if w.value() != c {
			t.Fatal("the conversions give another channel")
		}
		go func(c <-chan struct{}) { <-c }(c)
		synctest.Wait()
		runtime.GC()
		if w.value() == nil {
			t.Fatal("the channel was collected while a goroutine waits for it")
		}
		close(w.value())
		synctest.Wait()
		collectUntil(t, "the channel", func() bool { return w.value() == nil })
	})
}

// ownChannel is a context whose channel package context does not know.
type ownChannel struct {
	context.Context
	done   <-chan struct{}
	ending *Ending
}

func (c ownChannel) Done() <-chan struct{} { return c.done }

func (c ownChannel) Value(key any) any {
	if key == (EndingKey{}) {
		return c.ending
	}
	return nil
}

func TestEnding_ParentKeepsOnlyWhatIsAwaited(t *testing.T) {
	for name, newParent := range map[string]func() (context.Context, context.CancelFunc){
		"package context": func() (context.Context, context.CancelFunc) { return context.WithCancel(context.Background()) },
		"own channel": func() (context.Context, context.CancelFunc) {
			done := make(chan struct{})
			return ownChannel{context.Background(), done, nil}, func() { close(done) }
		},
		"another Ending": func() (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(context.Background())
			outer := NewEnding(ctx)
			return ownChannel{context.Background(), outer.Done(), outer}, cancel
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				parent, cancel := newParent()
				woken := make(chan struct{}, 2)
				go func(done <-chan struct{}) {
					<-done
					woken <- struct{}{}
				}(NewEnding(parent).Done())
				NewEnding(parent).AfterFunc(func() { woken <- struct{}{} })
				stopped := NewEnding(parent)
				stopped.AfterFunc(func() { t.Error("a function runs after its stop") })()
				unused := weak.Make(stopped.endingState)
				synctest.Wait()
				collectUntil(t, "an Ending that is not awaited", func() bool { return unused.Value() == nil })
				if len(woken) > 0 {
					t.Error("an Ending has ended before its parent")
				}
				cancel()
				<-woken
				<-woken
			})
		})
	}
}

func TestEnding_FirstEndCounts(t *testing.T) {
	cause := errors.New("expired")
	parent, cancel := context.WithCancel(t.Context())
	early, settled, late := NewEnding(parent), NewEnding(parent), NewEnding(parent)
	early.Expire(cause)
	settled.Settle()
	settled.Expire(cause)
	if hasEnded, _ := settled.State(); hasEnded {
		t.Error("an Ending expires after Settle")
	}
	cancel()
	late.Expire(cause)
	if hasEnded, expired := early.State(); !hasEnded || context.Cause(expired) != cause {
		t.Errorf("an Ending that has expired has the state %v, %v", hasEnded, expired)
	}
	for _, e := range []*Ending{settled, late} {
		if hasEnded, expired := e.State(); !hasEnded || expired != nil {
			t.Errorf("an Ending whose parent has ended has the state %v, %v", hasEnded, expired)
		}
	}
}
