package log

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
)

// ended runs an append and returns a function for its result, which is nil while the append
// waits.
func ended(t *testing.T, ctx context.Context, l *Log) (result func() error) {
	done := make(chan error, 1)
	go func() {
		_, err := l.Append(ctx, plain(1, "x"), AppendOptions{})
		done <- err
	}()
	return func() error {
		synctest.Wait()
		select {
		case err := <-done:
			return err
		default:
			return nil
		}
	}
}

func TestFreeze_WaitsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		eitherWayHere(t, func(b *bed) {
			b.append(plain(1, "first"))
			owner.Inside(b.l).Freeze(context.Background())
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			limited, unlimited := ended(t, ctx, b.l), ended(t, context.Background(), b.l)
			if err := errors.Join(limited(), unlimited()); err != nil {
				t.Fatalf("appends to a frozen log: %v", err)
			}
			if err := b.l.freeze(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("frozen twice, or %v", err)
			}
			if err := limited(); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("an append whose context ended: %v", err)
			}
			if err := b.l.Truncate(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a truncation whose context ended: %v", err)
			}
			if err := b.l.Check(ctx); b.o.host.Backing != nil && !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a check whose context ended: %v", err)
			}
			if err := b.l.Abandon(); err != nil {
				t.Fatal(err)
			}
			if err := unlimited(); !errors.Is(err, ErrClosed) {
				t.Errorf("an append to a log that was closed: %v", err)
			}
		})
	})
}

// eitherWayHere does the same as eitherWay without subtests, which synctest does not allow.
func eitherWayHere(t *testing.T, test func(b *bed)) {
	test(newDirectBed(t, Config{}))
	b := newDirectBed(t, Config{})
	b.back()
	test(b)
}
