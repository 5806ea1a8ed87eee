package log

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog/internal/wal"
)

// TestWaiters_MatchModel adds, removes and wakes waiters at random, and compares the list with a set.
func TestWaiters_MatchModel(t *testing.T) {
	var f frontiers
	random := rand.New(rand.NewPCG(1, 2))
	all, registered := make([]*waiter, 20), map[*waiter]bool{}
	changed := make(chan int, len(all))
	for i := range all {
		all[i] = &waiter{frontier: FrontierLogEnd, offset: int64(i % 2), changed: changed, id: i}
	}
	for range 2000 {
		switch w := all[random.IntN(len(all))]; {
		case random.IntN(20) == 0:
			f.wake()
			for len(changed) > 0 {
				woken := all[<-changed]
				if !registered[woken] || woken.offset > 0 {
					t.Fatalf("waiter %d was woken without cause", woken.id)
				}
				delete(registered, woken)
			}
			if slices.ContainsFunc(f.waiting, func(w *waiter) bool { return w.offset == 0 }) {
				t.Fatal("a waiter whose offset is reached was not woken")
			}
		case registered[w] || random.IntN(4) == 0:
			if removed := f.remove(w); removed != registered[w] {
				t.Fatalf("remove returned %v for waiter %d", removed, w.id)
			}
			delete(registered, w)
		default:
			f.add(w)
			registered[w] = true
		}
		stray := slices.ContainsFunc(f.waiting, func(w *waiter) bool { return !registered[w] })
		if stray || len(f.waiting) != len(registered) || int(f.waitingCount.Load()) != len(registered) {
			t.Fatalf("the list has %d waiters and counts %d, want %d", len(f.waiting), f.waitingCount.Load(), len(registered))
		}
	}
}

// TestAppend_StuckJournalEndsWait checks that appends which already wait for a full journal return
// when it becomes stuck, whether or not their context can end.
func TestAppend_StuckJournalEndsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDirectBed(t, Config{})
		r := newRoom(t, b.fs, 8<<20, wal.JournalBytesMin, false)
		b.backBy(r)
		results := make(chan error, 2)
		for _, ctx := range []context.Context{context.Background(), t.Context()} {
			go func() {
				var err error
				for err == nil { // nothing frees the journal, so an append finally waits
					_, err = b.l.Append(ctx, plain(1, "value"), AppendOptions{})
				}
				results <- err
			}()
		}
		synctest.Wait()
		if len(results) > 0 {
			t.Fatalf("an append did not wait for the full journal: %v", <-results)
		}
		r.Journal().Block()
		for range 2 {
			if err := <-results; !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, ErrNoSpace) {
				t.Errorf("got %v, want an unknown outcome for lack of space", err)
			}
		}
	})
}
