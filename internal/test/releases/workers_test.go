package releases

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// TestReleases_Pipeline continues the pipeline of workers.go.txt long after its offsets would have expired without their mark.
func TestReleases_Pipeline(t *testing.T) {
	eachStore(t, "*-workers-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		now := o.Now()
		o.Now = func() time.Time { return now }
		o.OffsetsRetention = time.Minute
		o.Manual = true
		store := must(oncelog.Open(dir, o))
		defer store.Close(ctx)
		for range 5 {
			now = now.Add(30 * time.Second)
			must(store.Groups().Expire(ctx))
		}
		offsets := must(store.Groups().Fetch(ctx, nil, "billing", []oncelog.TopicPartition{{Topic: "orders"}}, true))
		if len(offsets) != 1 || offsets[0].Offset != 3 || offsets[0].Metadata != "oncelog-pipeline" {
			t.Errorf("the pipeline's offsets are %+v, want 3 with the mark", offsets)
		}

		billing := oncelog.PipelineOptions{Group: "billing", Topic: "orders", Tables: []string{"seen"}, StopAtEnd: true}
		check(store.RunPipeline(ctx, billing, func(_ context.Context, order *oncelog.Record, out *oncelog.Output) error {
			seen, err := out.Get("seen", []byte("orders"))
			if err != nil {
				return err
			}
			return out.Put("seen", []byte("orders"), append(seen, order.Value...))
		}))
		table := must(store.OpenTable(ctx, "seen"))
		defer table.Close()
		if seen := must(table.Get(ctx, []byte("orders"))); string(seen) != "01234" {
			t.Errorf("the pipeline has seen the orders %q, want each of 0 to 4 once", seen)
		}
	})
}

// TestReleases_Pool continues the pool of workers.go.txt, and gives up one more job.
func TestReleases_Pool(t *testing.T) {
	eachStore(t, "*-workers-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		store := must(oncelog.Open(dir, o))
		defer store.Close(ctx)
		var reasons []string
		check(store.ReadTopic(ctx, "jobs.failed", func(letter *oncelog.Record) error {
			for key, value := range letter.Headers.All() {
				if string(key) == "__dlq.errors.handler.error" {
					reasons = append(reasons, string(value))
				}
			}
			return nil
		}))
		if !slices.Equal(reasons, []string{"no such address"}) {
			t.Errorf("the stored dead letters have the errors %q, want that of the handler", reasons)
		}

		running, stop := context.WithCancel(ctx)
		defer stop()
		workers := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "workers", Topic: "jobs"}, Workers: 1}
		check(store.RunPool(running, workers, func(context.Context, *oncelog.Delivery, *oncelog.Txn) error {
			stop()
			return oncelog.GiveUp(nil)
		}))
		for topic, want := range map[string][]string{"results": {"0", "2"}, "jobs.failed": {"1", "3"}} {
			if _, values := readCommitted(ctx, store, topic); !slices.Equal(values, want) {
				t.Errorf("%s has %q, want %q", topic, values, want)
			}
		}
	})
}
