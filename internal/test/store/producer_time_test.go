package store

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

const dayMs = 24 * 60 * 60 * 1000

func timestampsOf(b pipelineBed, topic string) (all []int64) {
	check(b.ReadTopic(b.t.Context(), topic, func(r *oncelog.Record) error {
		all = append(all, r.Timestamp)
		return nil
	}))
	return all
}

func TestProducer_KeepsEveryTimestamp(t *testing.T) {
	times := []int64{-dayMs, 5, batch.None, 0, -2, math.MaxInt64, batch.None, math.MinInt64 / 4 * 3, math.MaxInt64 / 2, -dayMs, 7}
	sendAll := func(ctx context.Context, send func(context.Context, string, oncelog.Message) (oncelog.Ack, error)) error {
		for _, ms := range times {
			must(send(ctx, "t", oncelog.Message{Timestamp: time.UnixMilli(ms)}))
		}
		return nil
	}
	for name, write := range map[string]func(context.Context, pipelineBed){
		"Send": func(ctx context.Context, b pipelineBed) {
			p := must(b.NewProducer(ctx, oncelog.ProducerOptions{Compression: batch.CodecSnappy}))
			check(sendAll(ctx, p.Send))
			check(p.Close(ctx))
		},
		"Txn": func(ctx context.Context, b pipelineBed) {
			check(b.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error { return sendAll(ctx, tx.Send) }))
		},
		"AppendDraft": func(ctx context.Context, b pipelineBed) {
			for _, ms := range times {
				d := batch.Draft{BuilderOptions: batch.Plain, Records: []batch.DraftRecord{{Timestamp: ms}}}
				must(must(b.Find(partition(0))).AppendDraft(ctx, &d, oncelog.AppendOptions{}))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
				write(t.Context(), b)
				check(b.runToEnd(oncelog.PipelineOptions{}, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
					return out.Send("out", oncelog.Message{Timestamp: time.UnixMilli(r.Timestamp)})
				}))
				for _, topic := range []string{"t", "out"} {
					if got := timestampsOf(b, topic); !slices.Equal(got, times) {
						t.Errorf("topic %q has the timestamps %d, want %d", topic, got, times)
					}
				}
			})
		})
	}
}

// As in Kafka, a segment without a later timestamp has the age of its file.
func TestProducer_TimesBefore1970AreFoundAndExpire(t *testing.T) {
	withPipelineBed(t, oncelog.Options{}, 1, nil, func(t *testing.T, b pipelineBed) {
		ctx := t.Context()
		check(b.CreateTopic(ctx, "old", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionAge: time.Hour, SegmentBytes: 1 << 20}))
		p := newProducer(t, b.Store, oncelog.ProducerOptions{})
		times := []int64{-4 * dayMs, -3 * dayMs, -2 * dayMs, -dayMs, time.Now().UnixMilli()}
		for _, ms := range times {
			must(p.SendAndWait(ctx, "old", oncelog.Message{Value: make([]byte, 400<<10), Timestamp: time.UnixMilli(ms)}))
		}
		time.Sleep(30 * time.Minute)
		for want, ms := range times {
			r := openReader(t, b.Store, oncelog.ReaderOptions{Topic: "old", Start: oncelog.AtTime(time.UnixMilli(ms - 1))})
			if got := r.Positions()[oncelog.TopicPartition{Topic: "old"}]; got != int64(want) {
				t.Errorf("a reader from the time %d starts at offset %d, want %d", ms-1, got, want)
			}
		}
		time.Sleep(time.Hour)
		if left := timestampsOf(b, "old"); len(left) > 0 {
			t.Errorf("the records with the timestamps %d have outlived their retention", left)
		}
	})
}
