package releases

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

// TestReleases_Queue works off the queue that queue.go.txt has left. It gets exactly the unfinished
// records, with their delivery counts.
func TestReleases_Queue(t *testing.T) {
	eachStore(t, "*-queue-*", func(t *testing.T, dir string, o oncelog.Options) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		store := must(oncelog.Open(dir, o))
		defer store.Close(ctx)
		producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "worker"})) // aborts the ongoing transaction
		defer producer.Close(ctx)
		tx := must(producer.Begin(ctx))
		must(tx.Send(ctx, "jobs", oncelog.Message{Value: []byte("last")}))
		check(tx.Commit(ctx))

		queue := must(store.NewQueue(ctx, oncelog.QueueOptions{Group: "workers", Topic: "jobs", DeadLetterTopic: "dlq.jobs"}))
		defer queue.Close(ctx)
		var got []string
		for job := must(queue.Receive(ctx)); string(job.Value) != "last"; job = must(queue.Receive(ctx)) {
			got = append(got, string(job.Value))
			if want, known := map[int64]int{2: 2, 8: 1, 9: 1}[job.Offset]; known && job.Count != want {
				t.Errorf("offset %d has the delivery count %d, want %d", job.Offset, job.Count, want)
			}
		}
		if want := []string{"2", "6", "7", "8", "9"}; !slices.Equal(got, want) {
			t.Errorf("the queue delivers %q, want %q", got, want)
		}
		// The release was stopped before it had written the dead letter, which the background now does.
		letters := must(store.NewReader(oncelog.ReaderOptions{Topic: "dlq.jobs"}))
		defer letters.Close()
		must(letters.Poll(ctx, 1))
		// A queue that names no topic keeps its letter too.
		plain := must(store.NewQueue(ctx, oncelog.QueueOptions{Group: "others", Topic: "jobs"}))
		check(plain.Reject(ctx, must(plain.Receive(ctx))))
		check(plain.Close(ctx))
		for topic, want := range map[string]string{"results": "5", "dlq.jobs": "3", "jobs.failed": "0"} {
			if _, values := readCommitted(ctx, store, topic); !slices.Equal(values, []string{want}) {
				t.Errorf("%s has %q, want only %q", topic, values, want)
			}
		}
	})
}
