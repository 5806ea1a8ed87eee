package log

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog/internal/partition/wal"
)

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
