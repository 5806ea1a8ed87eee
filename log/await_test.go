package log

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
)

// TestAwait checks that Await makes an append visible at once, though its caller did not wait
// and nothing else flushes.
func TestAwait(t *testing.T) {
	eitherWay(t, Config{Durability: DurabilityFsync}, func(t *testing.T, b *bed) {
		a, err := b.l.Append(t.Context(), plain(3, "x"), AppendOptions{NoWait: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := b.l.Await(t.Context(), a.LastOffset+1, DurabilityDefault); err != nil {
			t.Fatal(err)
		}
		if f := b.l.Frontiers(); f.HighWatermark != 3 || f.Durable != 3 {
			t.Errorf("frontiers %+v", f)
		}
		if err := b.l.Await(t.Context(), 4, DurabilityDefault); !errors.Is(err, ErrTruncated) {
			t.Errorf("behind the log end: %v", err)
		}
	})
}

// TestAwait_Strengthened checks that records are durable only if Await asks for that level.
func TestAwait_Strengthened(t *testing.T) {
	eitherWay(t, Config{Durability: DurabilityOS}, func(t *testing.T, b *bed) {
		end := b.append(plain(1, "x")).LastOffset + 1
		for _, c := range []struct {
			level Durability
			want  int64
		}{{DurabilityDefault, 0}, {DurabilityFsync, end}} {
			if err := b.l.Await(t.Context(), end, c.level); err != nil {
				t.Fatal(err)
			}
			if f := b.l.Frontiers(); f.HighWatermark != end || f.Durable != c.want {
				t.Errorf("level %s: frontiers %+v, want durable %d", c.level, f, c.want)
			}
		}
	})
}

func TestAwait_ContextEnds(t *testing.T) {
	b := newDirectBed(t, Config{Durability: DurabilityFsync})
	if _, err := b.l.Append(t.Context(), plain(1, "x"), AppendOptions{NoWait: true}); err != nil {
		t.Fatal(err)
	}
	b.l.flushMu.Lock() // a flush that never ends
	defer b.l.flushMu.Unlock()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := b.l.Await(ctx, 1, DurabilityDefault); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("%v, want that it is not known", err)
	}
}

// TestAppendMarker_Try checks that a marker with Try returns ErrBusy while appends are kept
// out, and that one without it waits.
func TestAppendMarker_Try(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, Config{})
		m := batch.Marker{Producer: batch.Producer{ID: 1}, Timestamp: b.now.UnixMilli()}
		owner.Inside(b.l).Freeze(context.Background())
		if _, err := b.l.AppendMarker(t.Context(), m, MarkerOptions{Try: true}); !errors.Is(err, ErrBusy) {
			t.Errorf("%v, want that it is busy", err)
		}
		done := make(chan error, 1)
		go func() {
			_, err := b.l.AppendMarker(t.Context(), m, MarkerOptions{})
			done <- err
		}()
		synctest.Wait()
		if end := b.l.Frontiers().LogEnd; end != 0 {
			t.Errorf("the log ends at %d meanwhile", end)
		}
		owner.Inside(b.l).Thaw()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if a, err := b.l.AppendMarker(t.Context(), m, MarkerOptions{Try: true}); err != nil || a.BaseOffset != 1 {
			t.Errorf("then %+v, %v", a, err)
		}
	})
}
