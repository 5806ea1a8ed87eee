package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/test/tutorial"
	"github.com/oncelog/oncelog/internal/vfs"
)

// The next functions have the code of docs/how-to/timers.md. The suite "timers" in scripts/clients runs its commands,
// and TestGuides_FirstPrograms in the root package runs the program with which it begins.

func runDeadlines(ctx context.Context, store *oncelog.Store) error {
	return store.RunTimers(ctx, oncelog.TimerOptions{Topic: "later", To: "commands"})
}

func placeWithDeadline(ctx context.Context, store *oncelog.Store, id string, items []byte) error {
	return store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		if _, err := tx.Send(ctx, "commands", oncelog.Message{Key: []byte(id), Value: items}); err != nil {
			return err
		}
		expire := oncelog.Message{Key: []byte(id), Value: []byte("expire")}
		_, err := tx.Send(ctx, "later", expire.At(time.Now().Add(30*time.Minute), id))
		return err
	})
}

func payInTime(ctx context.Context, store *oncelog.Store, id string) error {
	return store.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		if _, err := tx.Send(ctx, "commands", oncelog.Message{Key: []byte(id), Value: []byte("paid")}); err != nil {
			return err
		}
		_, err := tx.Send(ctx, "later", oncelog.CancelTimer(id))
		return err
	})
}

func retryForADay(ctx context.Context, store *oncelog.Store, post func(context.Context, []byte) error) error {
	handle := func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) error {
		failure := post(ctx, job.Value)
		if failure == nil {
			return nil
		}
		retry := oncelog.Message{Key: job.Key, Value: job.Value, Headers: job.Headers.Append(nil)}
		text, _ := job.Headers.Get("failing-since")
		since, err := time.Parse(time.RFC3339, string(text))
		if err != nil {
			since = time.Now()
			retry.Headers = append(retry.Headers, batch.RecordHeader{Key: "failing-since", Value: since.AppendFormat(nil, time.RFC3339)})
		}
		if time.Since(since) > 24*time.Hour {
			return oncelog.GiveUp(failure)
		}
		delay := min(max(time.Since(since), 10*time.Second), time.Hour)
		_, err = tx.Send(ctx, "posting.later", retry.At(time.Now().Add(delay), ""))
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error)
	go func() { ended <- store.RunTimers(ctx, oncelog.TimerOptions{Topic: "posting.later", To: "posting.due"}) }()
	for _, topic := range []string{"webhooks", "posting.due"} {
		options := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "posting", Topic: topic}}
		go func() { ended <- store.RunPool(ctx, options, handle) }()
	}
	first := <-ended
	stop()
	return errors.Join(first, <-ended, <-ended)
}

func TestTimersGuide_ShowsTestedCode(t *testing.T) {
	tested := string(must(os.ReadFile("timers_guide_test.go")))
	for _, block := range must(tutorial.Blocks("../../../docs/how-to/timers.md", "go"))[1:] {
		if !strings.Contains(tested, block) {
			t.Errorf("the test does not have this code of the guide:\n%s", block)
		}
	}
}

func TestTimersGuide_Deadline(t *testing.T) {
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		ctx, stop := context.WithTimeout(t.Context(), 31*time.Minute)
		defer stop()
		check(b.CreateTopic(ctx, "commands", oncelog.TopicConfig{}))
		check(errors.Join(placeWithDeadline(ctx, b.Store, "paid", nil), placeWithDeadline(ctx, b.Store, "unpaid", nil), payInTime(ctx, b.Store, "paid")))
		deadline := time.Now().Add(30 * time.Minute).UnixMilli()
		check(runDeadlines(ctx, b.Store))
		if got := b.records("commands"); len(got) != 4 || string(got[3].Key) != "unpaid" || got[3].Timestamp != deadline {
			t.Errorf("the commands are %v, want two orders, a payment, and the deadline of the unpaid order at %d", got, deadline)
		}
	})
}

func TestTimersGuide_Retries(t *testing.T) {
	sample.Slow(t)
	withTimerBed(t, oncelog.Options{}, func(t *testing.T, b *timerBed) {
		ctx, stop := context.WithTimeout(t.Context(), 26*time.Hour)
		defer stop()
		for _, name := range []string{"webhooks", "posting.later", "posting.due"} {
			check(b.CreateTopic(ctx, name, oncelog.TopicConfig{}))
		}
		must(b.writer.SendAndWait(ctx, "webhooks", message("", "down"), message("", "back soon")))
		var mu sync.Mutex
		began, attempts := time.Now(), map[string]int{}
		check(retryForADay(ctx, b.Store, func(_ context.Context, body []byte) error {
			mu.Lock()
			defer mu.Unlock()
			attempts[string(body)]++
			if string(body) == "down" || time.Since(began) < time.Minute {
				return errors.New("no answer")
			}
			return nil
		}))
		if events := b.records("webhooks"); len(events) != 2 {
			t.Errorf("the other readers of the two events get %d records", len(events))
		}
		// The attempts are at 0, 10, 20, 40 and so on up to 5,120 seconds, and then each hour until one is after a day.
		if letters := b.records("posting.due.failed"); attempts["back soon"] != 5 || attempts["down"] != 11+23 || len(letters) != 1 {
			t.Errorf("the attempts are %v, with %d dead letters", attempts, len(letters))
		}
	})
}

// A cancelled value leaves all files within the times that docs/reference/limits.md states, although nothing else is written.
func TestTimersGuide_Erasure(t *testing.T) {
	sample.Slow(t)
	mem := vfs.NewMem()
	withTimerBed(t, oncelog.Options{FS: mem}, func(t *testing.T, b *timerBed) {
		const secret = "the value of a cancelled timer"
		holders := func() (names []string) {
			for name, content := range memTree(t, mem, "data") {
				if strings.Contains(content, secret) {
					names = append(names, name)
				}
			}
			return names
		}
		b.change("later", func(c *oncelog.TopicConfig) {
			c.Cleanup, c.RetentionAge, c.SegmentAge = oncelog.CleanupDelete, time.Hour, 30*time.Minute
		})
		b.start()
		b.send(b.in(24*time.Hour, secret, "a"))
		b.pass(29 * time.Minute)
		if names := fmt.Sprint(holders()); !strings.Contains(names, "later.pending-0") {
			t.Fatalf("before the cancellation, the value is in %s", names)
		}
		b.send(oncelog.CancelTimer("a"))
		b.pass(62 * time.Minute)
		if names := fmt.Sprint(holders()); strings.Contains(names, "later.pending-0") {
			t.Errorf("62 minutes after the cancellation, the value is in %s", names)
		}
		b.pass(5 * time.Minute)
		if names := holders(); len(names) > 0 {
			t.Errorf("six minutes after the input's retention, the value is in %s", names)
		}
	})
}
