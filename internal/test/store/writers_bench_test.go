package store

import (
	"context"
	"fmt"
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
			var left atomic.Int64
			left.Store(int64(b.N))
			b.ReportAllocs()
			b.ResetTimer()
			var group sync.WaitGroup
			for range writers {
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
		})
	}
}
