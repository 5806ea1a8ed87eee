package store

import (
	"context"
	"fmt"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// BenchmarkAppend appends batches of one record from one producer at DurabilityOS to the mapped
// write buffer. It measures the engine alone; `oncelog bench append` measures the rest.
func BenchmarkAppend(b *testing.B) {
	const burst = 16 << 20
	for _, size := range []int{100, 1 << 10, 16 << 10} {
		b.Run(fmt.Sprintf("durability=os/size=%d", size), func(b *testing.B) {
			s, err := oncelog.Open(b.TempDir(), oncelog.Options{Durability: oncelog.DurabilityOS})
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close(context.Background())
			ctx, tp := context.Background(), oncelog.TopicPartition{Topic: "t"}
			if err := s.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{Partitions: 1}); err != nil {
				b.Fatal(err)
			}
			batches := make([]batch.Batch, max(burst/size, 1))
			made := int32(0) // sequences used so far
			refill := func() {
				var w batch.Builder
				value := make([]byte, size)
				for i := range batches {
					w.Reset(batches[i][:0], batch.BuilderOptions{Producer: batch.Producer{ID: 1}, BaseSequence: made})
					w.Add(1_700_000_000_000, nil, value)
					if batches[i], err = w.Finish(); err != nil {
						b.Fatal(err)
					}
					made++
				}
			}
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if i%len(batches) == 0 {
					b.StopTimer()
					refill()
					if err := s.Sync(ctx); err != nil {
						b.Fatal(err)
					}
					b.StartTimer()
				}
				if _, err := s.Append(ctx, tp, batches[i%len(batches)], oncelog.AppendOptions{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkAppendSameBatch appends one batch again and again at DurabilityOS. The batch stays in the
// processor's cache, as one does that a program has just built, so the stores into the write buffer matter.
func BenchmarkAppendSameBatch(b *testing.B) {
	const burst = 16 << 20
	for _, size := range []int{100, 1 << 10} {
		b.Run(fmt.Sprintf("size=%d", size), func(b *testing.B) {
			s, err := oncelog.Open(b.TempDir(), oncelog.Options{Durability: oncelog.DurabilityOS})
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close(context.Background())
			ctx, tp := context.Background(), oncelog.TopicPartition{Topic: "t"}
			if err := s.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{}); err != nil {
				b.Fatal(err)
			}
			var w batch.Builder
			w.Reset(nil, batch.Plain)
			w.Add(1_700_000_000_000, nil, make([]byte, size))
			raw, err := w.Finish()
			if err != nil {
				b.Fatal(err)
			}
			perBurst := burst / len(raw)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for i := 1; b.Loop(); i++ {
				if _, err := s.Append(ctx, tp, raw, oncelog.AppendOptions{}); err != nil {
					b.Fatal(err)
				}
				if i%perBurst == 0 {
					b.StopTimer()
					if err := s.Sync(ctx); err != nil {
						b.Fatal(err)
					}
					b.StartTimer()
				}
			}
		})
	}
}

// BenchmarkTransaction runs transactions one after the other: begin, send records to each
// partition, commit. They are visible when the commit returns.
func BenchmarkTransaction(b *testing.B) {
	const os, fsync = oncelog.DurabilityOS, oncelog.DurabilityFsync
	for _, shape := range []struct {
		level, topic, call  oncelog.Durability
		records, partitions int
	}{
		{os, os, os, 1, 1}, {os, os, os, 10, 10}, {os, os, os, 1, 100},
		{fsync, fsync, os, 1, 1}, {fsync, fsync, os, 10, 10}, {fsync, fsync, os, 1, 100},
		{fsync, os, os, 1, 1}, {fsync, os, os, 10, 10}, {os, os, fsync, 1, 1}, {os, os, fsync, 10, 10},
	} {
		name := fmt.Sprintf("durability=%s/records=%d/partitions=%d", shape.level, shape.records, shape.partitions)
		if shape.topic != shape.level || shape.call != os {
			name += fmt.Sprintf("/topic=%s/call=%s", shape.topic, shape.call)
		}
		b.Run(name, func(b *testing.B) {
			s, err := oncelog.Open(b.TempDir(), oncelog.Options{Durability: shape.level})
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close(context.Background())
			ctx, value := b.Context(), make([]byte, 100) // can be cancelled, like that of a request
			if err := s.CreateTopic(ctx, "t", oncelog.TopicConfig{Partitions: shape.partitions, Durability: shape.topic}); err != nil {
				b.Fatal(err)
			}
			p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "p", Durability: shape.call})
			if err != nil {
				b.Fatal(err)
			}
			defer p.Close(ctx)
			transact := func() {
				t, err := p.Begin(ctx)
				for i := range shape.partitions {
					for range shape.records {
						if err == nil {
							_, err = t.SendTo(ctx, oncelog.TopicPartition{Topic: "t", Index: int32(i)}, oncelog.Message{Value: value})
						}
					}
				}
				if err == nil {
					err = t.Commit(ctx)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
			transact() // creates the state topics
			b.ReportAllocs()
			for b.Loop() {
				transact()
			}
		})
	}
}

// BenchmarkSend sends records at DurabilityOS, which the producer collects in batches.
func BenchmarkSend(b *testing.B) {
	s, err := oncelog.Open(b.TempDir(), oncelog.Options{Durability: oncelog.DurabilityOS})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close(context.Background())
	ctx, tp, value := b.Context(), oncelog.TopicPartition{Topic: "t"}, make([]byte, 100)
	if err := s.CreateTopic(ctx, tp.Topic, oncelog.TopicConfig{}); err != nil {
		b.Fatal(err)
	}
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{})
	if err != nil {
		b.Fatal(err)
	}
	defer p.Close(ctx)
	b.SetBytes(int64(len(value)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := p.SendTo(ctx, tp, oncelog.Message{Value: value}); err != nil {
			b.Fatal(err)
		}
	}
}
