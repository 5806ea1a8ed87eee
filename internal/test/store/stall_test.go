package store

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestEventStalled makes an append wait for a frozen log for a minute.
func TestEventStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reported := make(chan oncelog.Event, 10)
		store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS(), Events: func(e oncelog.Event) {
			if e.Kind == oncelog.EventStalled {
				reported <- e
			}
		}})
		if err != nil {
			t.Fatal(err)
		}
		ctx := context.Background()
		if err := store.CreateTopic(ctx, "a", oncelog.TopicConfig{}); err != nil {
			t.Fatal(err)
		}
		tp := oncelog.TopicPartition{Topic: "a"}
		l, err := owner.Inside(store).Log(tp)
		if err != nil {
			t.Fatal(err)
		}
		owner.Inside(l).Freeze(context.Background())
		ended := make(chan error, 1)
		go func() {
			_, err := store.Append(ctx, tp, recordsOf(batch.Plain, "x"), oncelog.AppendOptions{})
			ended <- err
		}()
		time.Sleep(time.Minute)
		if m := store.Metrics(); m.Stalled != 1 || m.Stalls != 1 {
			t.Errorf("%d operations are stalled, %d times it began", m.Stalled, m.Stalls)
		}
		owner.Inside(l).Thaw()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
		if m := store.Metrics(); m.Stalled != 0 || m.Stalls != 1 {
			t.Errorf("%d operations are stalled after the end, %d times it began", m.Stalled, m.Stalls)
		}
		if err := store.Close(ctx); err != nil {
			t.Fatal(err)
		}
		if len(reported) != 1 {
			t.Fatalf("%d events", len(reported))
		}
		e := <-reported
		if e.WaitsFor != oncelog.WaitsForThaw || e.Partition != tp || e.Count != 1 || e.Waited < 5*time.Second || e.Waited > 10*time.Second {
			t.Errorf("got %+v", e)
		}
	})
}

func TestMetrics_SyncTime(t *testing.T) {
	const slow = 300 * time.Millisecond
	for name, o := range map[string]oncelog.Options{"fsync": {}, "os": {Durability: oncelog.DurabilityOS}, "direct": {Direct: true}} {
		synctest.Test(t, func(t *testing.T) {
			o.Manual = true // A goroutine that waits for a mutex would stop the clock.
			o.FS = faultfs.New(vfs.NewMem(), faultfs.Plan{Hook: func(op faultfs.Op) error {
				if op.Kind == faultfs.Sync {
					time.Sleep(slow)
				}
				return nil
			}})
			store, err := oncelog.Open("data", o)
			if err != nil {
				t.Fatal(err)
			}
			err = store.CreateTopic(t.Context(), "a", oncelog.TopicConfig{})
			_, appendErr := store.Append(t.Context(), oncelog.TopicPartition{Topic: "a"}, recordsOf(batch.Plain, "x"), oncelog.AppendOptions{})
			syncErr := store.Sync(t.Context())
			if got := store.Metrics().SyncTime; got != slow {
				t.Errorf("%s: a sync takes %v, want %v", name, got, slow)
			}
			if err := errors.Join(err, appendErr, syncErr, store.Close(t.Context())); err != nil {
				t.Error(err)
			}
		})
	}
}
