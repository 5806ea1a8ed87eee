package releases

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// TestReleases_Timers fires the timers that timers.go.txt has left, after it has replaced one by its id. Without the
// offsets of their group, they depend on the position in their table.
func TestReleases_Timers(t *testing.T) {
	eachStore(t, "*-timers-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		now := time.Date(2100, 1, 1, 0, 0, 1, 0, time.UTC)
		o.Now = func() time.Time { return now }
		store := must(oncelog.Open(dir, o))
		defer store.Close(ctx)
		check(store.Groups().Delete(ctx, "oncelog.timers.later"))
		producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{}))
		must(producer.SendAndWait(ctx, "later", oncelog.Message{Value: []byte("last")}.At(now, "b")))
		ended := make(chan error, 1)
		go func() { ended <- store.RunTimers(ctx, oncelog.TimerOptions{Topic: "later", To: "due"}) }()

		due := must(store.NewReader(oncelog.ReaderOptions{Topic: "due", Isolation: oncelog.ReadCommitted}))
		defer due.Close()
		var got []string
		for r := must(due.Next(ctx)); string(r.Value) != "last"; r = must(due.Next(ctx)) {
			got = append(got, fmt.Sprintf("%s=%s %d", r.Key, r.Value, r.Headers.Len()))
		}
		if want := []string{"=fired 1", "key=anonymous 2", "=replaced 2", "=unread 1"}; !slices.Equal(got, want) {
			t.Errorf("the destination has %q, want %q", got, want)
		}
		cancel()
		check(<-ended)
	})
}

// TestReleases_PipelineKeepsOffsets uses the timers as a pipeline that stays stopped. Up to 0.11.0, its offsets have no mark.
func TestReleases_PipelineKeepsOffsets(t *testing.T) {
	eachStore(t, "*-timers-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx := t.Context()
		now := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
		o.Now = func() time.Time { return now }
		o.OffsetsRetention = time.Minute
		o.Manual = true
		store := must(oncelog.Open(dir, o))
		defer store.Close(ctx)
		check(store.Groups().Commit(ctx, "other", []oncelog.OffsetCommit{oncelog.OffsetOf(oncelog.TopicPartition{Topic: "later"}, 1)}, oncelog.CommitOptions{}))
		for range 5 {
			now = now.Add(30 * time.Second)
			must(store.Groups().Expire(ctx))
		}
		if groups := must(store.Groups().List(ctx)); len(groups) != 1 || groups[0].Name != "oncelog.timers.later" || groups[0].Offsets != 1 {
			t.Errorf("the groups are %+v, want only that of the pipeline", groups)
		}
	})
}
