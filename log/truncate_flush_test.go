package log

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"
)

// TestTruncate_FlushWhileItBegins flushes the journal after a truncation has checked the high
// watermark, and before it has lowered the log end. The flushed append must be acknowledged only if
// the truncation is refused, and must then become visible without another flush.
func TestTruncate_FlushWhileItBegins(t *testing.T) {
	for name, c := range map[string]struct {
		refusal, awaited error
		end              int64
	}{
		"truncated": {nil, ErrTruncated, 1},
		"refused":   {ErrNoSpace, nil, 2},
	} {
		t.Run(name, func(t *testing.T) {
			b := newDirectBed(t, Config{})
			b.backBy(newRoom(t, b.fs, 8<<20, 8<<20, true)) // only waiters flush this journal
			b.append(plain(1, "kept"))
			_, err := b.l.Append(t.Context(), plain(1, "not flushed"), AppendOptions{NoWait: true})
			succeed(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			awaited := make(chan error, 1)
			b.l.o.host.Checkpoints = points(func() error {
				go func() { awaited <- b.l.Await(ctx, 2, DurabilityDefault) }()
				for !b.l.journal().IsFlushed() {
					runtime.Gosched()
				}
				if f := b.l.Frontiers(); f.Durable != 1 || f.HighWatermark != 1 {
					t.Errorf("the frontiers have passed the offset of the truncation: %+v", f)
				}
				return c.refusal
			})
			if err := b.l.Truncate(t.Context(), 1); !errors.Is(err, c.refusal) {
				t.Fatalf("Truncate returned %v, want %v", err, c.refusal)
			}
			want := Frontiers{LastStable: c.end, HighWatermark: c.end, LogEnd: c.end, Durable: c.end}
			if f := b.l.Frontiers(); f != want {
				t.Fatalf("the frontiers are %+v, want %+v", f, want)
			}
			if err := <-awaited; !errors.Is(err, c.awaited) {
				t.Errorf("Await returned %v, want %v", err, c.awaited)
			}
		})
	}
}

// TestTruncate_CheckpointBeforeItIsDurable makes a checkpoint after a truncation has lowered the log end, and before
// the journal has the truncation. The checkpoint frees only half of the journal, so a recovery may still need the
// truncated records to reach those in the other half.
func TestTruncate_CheckpointBeforeItIsDurable(t *testing.T) {
	b := newDirectBed(t, Config{})
	b.o.Replicated = true
	b.back()
	b.replicate(plain(1, "stays"), ReplicaOptions{})
	succeed(t, second(b.l.Checkpoint(t.Context())))
	b.replicate(plain(1, "only in the journal"), ReplicaOptions{})
	_, err := b.l.beginTruncation(t.Context(), &truncation{offset: 1})
	succeed(t, err)
	if p, err := b.l.Checkpoint(t.Context()); err != nil || p.RecoveryPoint != 1 {
		t.Fatalf("Checkpoint returned %+v, %v", p, err)
	}
	if synced := b.l.syncedOffset.Load(); synced != 2 {
		t.Errorf("the segment is synced up to offset %d, and the journal ends at 2", synced)
	}
}
