package node

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
)

// BenchmarkAppend appends to three nodes in this process, on loopback and the temporary directory.
func BenchmarkAppend(b *testing.B) {
	for _, c := range []struct{ writers, bytes int }{{1, 100}, {64, 100}, {16, 200 << 10}} {
		b.Run(fmt.Sprintf("writers=%d/bytes=%d", c.writers, c.bytes), func(b *testing.B) {
			const partitions = 6
			var store *oncelog.Store
			atLeader(b, startWith(b, 3, func(*Options) string { return b.TempDir() }), func(s *oncelog.Store) error {
				store = s
				return s.CreateTopic(b.Context(), "t", oncelog.TopicConfig{Partitions: partitions})
			})
			var builder batch.Builder
			builder.Reset(nil, batch.Plain)
			builder.Add(0, nil, make([]byte, c.bytes))
			raw, err := builder.Finish()
			must(b, err)
			b.SetBytes(int64(len(raw)))
			b.ReportAllocs()
			b.ResetTimer()
			var taken atomic.Int64
			var work sync.WaitGroup
			for w := range int32(c.writers) {
				work.Go(func() {
					for taken.Add(1) <= int64(b.N) {
						if _, err := store.Append(b.Context(), oncelog.TopicPartition{Topic: "t", Index: w % partitions}, raw, oncelog.AppendOptions{}); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			work.Wait()
			b.StopTimer()
		})
	}
}
