package store

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// BenchmarkAppendWriters appends at DurabilityFsync from several goroutines, with a context
// that can be cancelled, like that of a request. The device is memory that takes about 0.1 ms
// for a sync, in a system call. So the result is the cost of the engine and the scheduler, the
// same on every disk.
func BenchmarkAppendWriters(b *testing.B) {
	for _, writers := range []int{1, 16, 1024} {
		b.Run(fmt.Sprintf("writers=%d", writers), func(b *testing.B) {
			fsys := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Hook: func(op faultfs.Op) error {
				if op.Kind == faultfs.Sync {
					_ = syscall.Nanosleep(&syscall.Timespec{Nsec: 50_000}, nil) // a signal may end it early
				}
				return nil
			}})
			s, err := oncelog.Open("data", oncelog.Options{FS: fsys})
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close(context.Background())
			ctx, at := b.Context(), oncelog.TopicPartition{Topic: "t"}
			if err := s.CreateTopic(ctx, at.Topic, oncelog.TopicConfig{}); err != nil {
				b.Fatal(err)
			}
			var builder batch.Builder
			builder.Reset(nil, batch.Plain)
			builder.Add(1_700_000_000_000, nil, make([]byte, 100))
			raw, err := builder.Finish()
			if err != nil {
				b.Fatal(err)
			}
			appendTogether(b, s, raw, writers, 1)
		})
	}
}

// BenchmarkAppendFlushed appends at DurabilityFsync to the real disk: small batches that share their flushes, single
// batches that the journal takes, and bulk data that is written once.
func BenchmarkAppendFlushed(b *testing.B) {
	for _, load := range []struct{ size, writers, partitions int }{
		{1 << 10, 64, 1}, {64 << 10, 1, 1}, {256 << 10, 1, 1}, {256 << 10, 8, 1}, {64 << 10, 24, 6}, {64 << 10, 96, 6},
	} {
		b.Run(fmt.Sprintf("size=%d/writers=%d/partitions=%d", load.size, load.writers, load.partitions), func(b *testing.B) {
			s, err := oncelog.Open(b.TempDir(), oncelog.Options{})
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close(context.Background())
			if err := s.CreateTopic(b.Context(), "t", oncelog.TopicConfig{Partitions: load.partitions}); err != nil {
				b.Fatal(err)
			}
			// A new journal makes direct writes only after it has filled its file. These appends outlast that.
			filling := recordOf(b, strings.Repeat("x", 128<<10))
			for range 512 {
				if _, err := s.Append(b.Context(), oncelog.TopicPartition{Topic: "t"}, filling, oncelog.AppendOptions{}); err != nil {
					b.Fatal(err)
				}
			}
			b.SetBytes(int64(load.size))
			appendTogether(b, s, recordOf(b, strings.Repeat("x", load.size)), load.writers, load.partitions)
		})
	}
}

// appendTogether times b.N appends of a batch to the topic t. Each writer keeps to one partition.
func appendTogether(b *testing.B, s *oncelog.Store, raw batch.Batch, writers, partitions int) {
	var left atomic.Int64
	left.Store(int64(b.N))
	b.ReportAllocs()
	b.ResetTimer()
	defer b.StopTimer()
	var group sync.WaitGroup
	for i := range writers {
		ctx, at := b.Context(), oncelog.TopicPartition{Topic: "t", Index: int32(i % partitions)}
		group.Go(func() {
			for left.Add(-1) >= 0 {
				if _, err := s.Append(ctx, at, raw, oncelog.AppendOptions{}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	group.Wait()
}
