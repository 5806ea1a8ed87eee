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
	check(s.AlterTopic(ctx, "t", oncelog.TopicConfig{BatchBytesMax: 4 << 20}))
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
