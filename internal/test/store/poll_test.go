package store

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// TestReader_Poll checks that records are returned as soon as there is one, stay valid, and are
// not more than requested.
func TestReader_Poll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1, oncelog.Options{})
		r, err := s.NewReader(oncelog.ReaderOptions{Topic: "t"})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			time.Sleep(time.Minute)
			if _, err := s.Append(t.Context(), partition(0), recordsOf(batch.Plain, "a", "b", "c"), oncelog.AppendOptions{}); err != nil {
				t.Error(err)
			}
		}()
		begin := time.Now()
		first, err := r.Poll(t.Context(), 2)
		if waited := time.Since(begin); err != nil || len(first) != 2 || waited > time.Minute+time.Second {
			t.Fatalf("%d records after %v: %v", len(first), waited, err)
		}
		rest, err := r.Poll(t.Context(), 10)
		if err != nil || len(rest) != 1 || string(rest[0].Value) != "c" || string(first[0].Value)+string(first[1].Value) != "ab" {
			t.Errorf("%v, then %v, %v", first, rest, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if none, err := r.Poll(ctx, 10); !errors.Is(err, context.DeadlineExceeded) || len(none) > 0 {
			t.Errorf("at the end: %v, %v", none, err)
		}
		r.Close()
		if err := s.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
}
