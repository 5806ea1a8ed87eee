package store

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
)

// TestQueue_LargeLetters: a letter has its job and the job's headers, whatever has made the job fit into its topic.
func TestQueue_LargeLetters(t *testing.T) {
	noise := func(n int) []byte {
		b := make([]byte, n)
		rand.Read(b)
		return b
	}
	s, ctx := newRestartable(t, 1, oncelog.Options{}), t.Context()
	q := newQueue(t, s.Store, oncelog.QueueOptions{DeadLetterTopic: "dead"})
	var values [][]byte
	send := func(codec batch.Codec, value []byte) {
		p := newProducer(t, s.Store, oncelog.ProducerOptions{Compression: codec})
		must(p.Send(ctx, "t", oncelog.Message{Value: value, Headers: []batch.RecordHeader{{Key: "kind", Value: []byte("report")}}}))
		check(p.Close(ctx))
		values = append(values, value)
	}
	send(batch.CodecNone, []byte("small"))
	send(batch.CodecGzip, bytes.Repeat([]byte("apples,"), 300_000))
	send(batch.CodecNone, noise(batch.DefaultSizeMax-100)) // the letter's own headers do not fit
	check(s.ChangeTopic(ctx, "t", replace.With(oncelog.TopicConfig{BatchBytesMax: 4 << 20})))
	send(batch.CodecNone, noise(2<<20))
	send(batch.CodecNone, []byte("small again"))
	var held []*oncelog.Delivery
	for range values {
		held = append(held, must(q.Receive(ctx)))
	}
	check(errors.Join(q.Reject(ctx, held...), q.Close(ctx)))
	s.crash()
	letters := s.letters()
	if len(letters) != len(values) {
		t.Fatalf("%d letters, want %d", len(letters), len(values))
	}
	for i, letter := range letters {
		if !bytes.Equal(letter.Value, values[i]) || headerOf(letter, "kind") != "report" {
			t.Errorf("letter %d has %d of %d bytes, and the kind %q", i, len(letter.Value), len(values[i]), headerOf(letter, "kind"))
		}
	}
}

func headerOf(r *oncelog.Record, name string) string {
	for key, value := range r.Headers.All() {
		if string(key) == name {
			return string(value)
		}
	}
	return ""
}

// TestRunPool_LetterNamesError: a letter has the error of the last attempt, also if a crash comes before the letter.
func TestRunPool_LetterNamesError(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newRestartable(t, 1, oncelog.Options{Manual: true}) // only Close writes the letters
			mustAppend(t, s.Store, partition(0), "exhausted", "given up", "long")
			o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{Group: "g", Topic: "t", DeliveryLimit: 2, DeadLetterTopic: "dead"}, Workers: 1}
			ctx, stop := context.WithCancel(t.Context())
			ended := make(chan error)
			go func() {
				ended <- s.RunPool(ctx, o, func(_ context.Context, job *oncelog.Delivery, _ *oncelog.Txn) error {
					switch string(job.Value) {
					case "given up":
						return oncelog.GiveUp(errors.New("no price"))
					case "long":
						return errors.New(strings.Repeat("€", 100_000))
					}
					return fmt.Errorf("attempt %d", job.Count)
				})
			}()
			time.Sleep(5 * time.Second)
			disk := s.mem.KillClone()
			stop()
			check(<-ended)
			if crashes {
				s.mem = disk
				s.restart()
				if n := len(s.letters()); n != 0 {
					t.Fatalf("%d letters were written before the crash", n)
				}
				check(newQueue(t, s.Store, o.Queue).Close(t.Context()))
			}
			want := map[string]string{"exhausted": "attempt 2", "given up": "no price", "long": strings.Repeat("€", 341)}
			for _, letter := range s.letters() {
				if got := headerOf(letter, "__dlq.errors.handler.error"); got != want[string(letter.Value)] {
					t.Errorf("the letter of %s has the error %q", letter.Value, got)
				}
				delete(want, string(letter.Value))
			}
			if len(want) > 0 {
				t.Errorf("%d letters are missing", len(want))
			}
		})
	}
}

// TestRunPool_LetterTopicDeleted: letters wait for their topic while other jobs run, also across a stop and a crash.
func TestRunPool_LetterTopicDeleted(t *testing.T) {
	for _, next := range []string{"nothing", "stop", "crash"} {
		synctest.Test(t, func(t *testing.T) {
			mem, ctx, o := oncelog.NewMemFS(), t.Context(), oncelog.PoolOptions{Workers: 1}
			b := newPoolBed(t, oncelog.Options{FS: mem}, "first")
			handle := func(ctx context.Context, job *oncelog.Delivery, tx *oncelog.Txn) error {
				if string(job.Value) == "bad" {
					return oncelog.GiveUp(errors.New("no price"))
				}
				return copyJob(ctx, job, tx)
			}
			stop := b.start(o, handle)
			time.Sleep(time.Second)
			check(b.DeleteTopic(ctx, "dead"))
			mustAppend(t, b.Store, partition(0), "bad", "second")
			time.Sleep(time.Minute)
			wantOutput(t, b.Store, "first", "second")
			b.wantLogged("the dead letters wait for their topic")
			disk := mem.CrashClone(oncelog.CrashOptions{})
			if next != "nothing" {
				if err := stop(); err == nil {
					t.Error("the pool has not reported the letter that it leaves behind")
				}
			}
			if next == "crash" {
				b.Store = must(oncelog.Open(b.Dir(), oncelog.Options{FS: disk}))
				defer mustCloseStore(t, b.Store)
			}
			check(b.CreateTopic(ctx, "dead", oncelog.TopicConfig{}))
			if next != "nothing" {
				stop = b.start(o, handle)
			}
			time.Sleep(5 * time.Second)
			b.wantDead("bad")
			wantIs(t, stop(), nil)
			b.wantCounts("bad", 1)
		})
	}
}

// TestQueue_LettersInCompactedTopic: jobs without a key get their letters, each with another key.
func TestQueue_LettersInCompactedTopic(t *testing.T) {
	s, ctx := newRestartable(t, 1, oncelog.Options{}), t.Context()
	check(s.ChangeTopic(ctx, "dead", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, BatchBytesMax: 1000})))
	jobs := []oncelog.Message{{Value: []byte("small")}, {Key: []byte("own"), Value: []byte("keyed")}, {Value: make([]byte, 2000)}}
	p, q := newProducer(t, s.Store, oncelog.ProducerOptions{}), newQueue(t, s.Store, oncelog.QueueOptions{DeadLetterTopic: "dead"})
	for _, job := range jobs {
		must(p.Send(ctx, "t", job))
		check(q.Reject(ctx, must(q.Receive(ctx))))
	}
	check(errors.Join(p.Close(ctx), q.Close(ctx)))
	letters := s.letters()
	if len(letters) != len(jobs) {
		t.Fatalf("%d letters, want %d", len(letters), len(jobs))
	}
	for i, key := range []string{"t-0@0", "own", "t-0@2"} {
		if got := letters[i]; string(got.Key) != key || !bytes.Equal(got.Value, jobs[i].Value) {
			t.Errorf("letter %d has the key %q and %d bytes, want %q and %d", i, got.Key, len(got.Value), key, len(jobs[i].Value))
		}
	}
}

// TestRunPool_LettersFillLimit: the warning at the limit names the letters that wait, and the jobs go on with their topic.
func TestRunPool_LettersFillLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := newPoolBed(t, oncelog.Options{}, "first"), t.Context()
		o := oncelog.PoolOptions{Queue: oncelog.QueueOptions{DelayedLimit: 2}, Workers: 1}
		stop := b.start(o, func(context.Context, *oncelog.Delivery, *oncelog.Txn) error { return oncelog.GiveUp(nil) })
		time.Sleep(time.Second)
		check(b.DeleteTopic(ctx, "dead"))
		mustAppend(t, b.Store, partition(0), "a", "b", "c")
		time.Sleep(5 * time.Second)
		b.wantLogged("most of them wait for their dead letters")
		check(b.CreateTopic(ctx, "dead", oncelog.TopicConfig{}))
		time.Sleep(5 * time.Second)
		b.wantDead("a", "b", "c")
		wantIs(t, stop(), nil)
	})
}
