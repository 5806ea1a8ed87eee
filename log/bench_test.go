package log

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/loghost"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/vfs"
)

// diskBed returns a log on the machine's file system.
func diskBed(t testing.TB, c Config) *bed {
	t.Helper()
	b := &bed{t: t, fs: vfs.Machine(), now: time.UnixMilli(1_700_000_000_000)}
	b.o = Options{Dir: t.TempDir(), Partition: topic.Partition{Topic: "t"}, Config: c, Now: func() time.Time { return b.now },
		host: loghost.Options{OwnOnly: true}}
	b.open()
	t.Cleanup(func() { _ = b.l.Abandon() })
	return b
}

// sized returns a batch of n records with about size bytes in total.
func sized(o batch.BuilderOptions, n, size int) batch.Batch {
	return build(o, n, strings.Repeat("x", max(size/n-20, 1)))
}

func BenchmarkAppend(b *testing.B) {
	for _, level := range []Durability{DurabilityOS, DurabilityFsync} {
		for _, size := range []int{100, 1 << 10, 16 << 10} {
			b.Run(fmt.Sprintf("durability=%s/bytes=%d", level, size), func(b *testing.B) {
				t := diskBed(b, Config{Durability: level, SegmentBytes: 256 << 20})
				v := sized(batch.Plain, 1, size)
				b.SetBytes(int64(len(v)))
				b.ReportAllocs()
				ctx := b.Context()
				for b.Loop() {
					if _, err := t.l.Append(ctx, v, AppendOptions{}); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

func BenchmarkAppendIdempotent(b *testing.B) {
	for _, producers := range []int{1, 1000, 1_000_000} {
		b.Run(fmt.Sprintf("producers=%d", producers), func(b *testing.B) {
			t := diskBed(b, Config{Durability: DurabilityOS, SegmentBytes: 256 << 20})
			ctx := b.Context()
			v := idempotent(batch.Producer{}, 0, 1)
			b.ReportAllocs()
			i := 0
			for b.Loop() {
				p := batch.Producer{ID: int64(i % producers)}
				batch.Retarget(v, p, int32(i/producers))
				if _, err := t.l.Append(ctx, v, AppendOptions{}); err != nil {
					b.Fatal(err)
				}
				i++
			}
		})
	}
}

func BenchmarkDuplicate(b *testing.B) {
	t := diskBed(b, Config{Durability: DurabilityOS})
	v := idempotent(batch.Producer{ID: 1}, 0, 1)
	ctx := b.Context()
	t.append(v)
	b.ReportAllocs()
	for b.Loop() {
		if a, err := t.l.Append(ctx, v, AppendOptions{}); err != nil || !a.Duplicate {
			b.Fatal(a, err)
		}
	}
}

// BenchmarkRead measures sequential, CRC-checked reads of a cached log. In the same run it
// measures the minimum: reads of the same size and one CRC over them. The metric of-floor is
// the ratio of the two rates.
func BenchmarkRead(b *testing.B) {
	for _, size := range []int{1 << 10, 16 << 10, 1_000_000} {
		b.Run(fmt.Sprintf("bytes=%d", size), func(b *testing.B) {
			t := diskBed(b, Config{Durability: DurabilityOS, SegmentBytes: 1 << 30})
			v := sized(batch.Plain, 10, size) // of several records, so that the index leads to the batch before
			for t.l.active.Size() < 64<<20 {
				t.append(v)
			}
			end := t.l.Frontiers().LogEnd
			h, err := t.l.active.Acquire()
			if err != nil {
				b.Fatal(err)
			}
			defer h.Release()
			total := t.l.active.Size()
			buffer := make([]byte, DefaultReadBytes)
			var floor, work time.Duration
			b.SetBytes(total)
			b.ReportAllocs()
			for b.Loop() {
				start := time.Now()
				for pos := int64(0); pos < total; pos += int64(len(buffer)) {
					n, _ := h.File.ReadAt(buffer, pos)
					batch.CRC(batch.Batch(buffer[:n]))
				}
				middle := time.Now()
				for at := int64(0); at < end; {
					f, err := t.l.Read(at, ReadOptions{})
					if err != nil {
						b.Fatal(err)
					}
					at = f.NextOffset()
					f.Close()
				}
				floor, work = floor+middle.Sub(start), work+time.Since(middle)
			}
			b.ReportMetric(floor.Seconds()/work.Seconds(), "of-floor")
		})
	}
}

// BenchmarkReadCommitted measures one read_committed fetch while the log has aborted
// transactions elsewhere.
func BenchmarkReadCommitted(b *testing.B) {
	for _, spanning := range []bool{false, true} {
		for _, n := range []int{1, 1000, 1_000_000} {
			if testing.Short() && n > 1000 {
				continue
			}
			b.Run(fmt.Sprintf("aborted=%d/spanned=%t", n, spanning), func(b *testing.B) {
				t := diskBed(b, Config{Durability: DurabilityOS, SegmentBytes: 1 << 30})
				long := batch.Producer{ID: 1 << 40}
				if spanning {
					t.append(transactional(long, 0, 1))
				}
				first := t.append(plain(1, "wanted"))
				v := transactional(batch.Producer{}, 0, 1)
				for i := range n {
					batch.Retarget(v, batch.Producer{ID: int64(i)}, 0)
					t.append(v)
					t.mark(batch.Producer{ID: int64(i)}, false)
				}
				if spanning {
					t.mark(long, false)
				}
				b.ReportAllocs()
				for b.Loop() {
					f, err := t.l.Read(first.BaseOffset, ReadOptions{Isolation: ReadCommitted, BytesMax: 1})
					if err != nil || len(f.Bytes()) == 0 {
						b.Fatal(err)
					}
					f.Close()
				}
			})
		}
	}
}

// BenchmarkAppendUnbuffered has several writers compete for one log whose appends go directly to its segment.
func BenchmarkAppendUnbuffered(b *testing.B) {
	for _, c := range []struct{ writers, bytes int }{{1, 1 << 10}, {4, 1 << 10}, {64, 1 << 10}, {1024, 1 << 10}, {4, 64 << 10}} {
		b.Run(fmt.Sprintf("writers=%d/bytes=%d", c.writers, c.bytes), func(b *testing.B) {
			t := diskBed(b, Config{Durability: DurabilityOS})
			v := sized(batch.Plain, 1, c.bytes)
			b.SetBytes(int64(len(v)))
			took := make([]time.Duration, b.N)
			var taken atomic.Int64
			var writers sync.WaitGroup
			b.ResetTimer()
			for range c.writers {
				writers.Go(func() {
					for i := taken.Add(1) - 1; i < int64(b.N); i = taken.Add(1) - 1 {
						began := time.Now()
						if _, err := t.l.Append(b.Context(), v, AppendOptions{}); err != nil {
							b.Error(err)
							return
						}
						took[i] = time.Since(began)
					}
				})
			}
			writers.Wait()
			b.StopTimer()
			slices.Sort(took)
			b.ReportMetric(float64(took[b.N*99/100]), "p99-ns")
			b.ReportMetric(float64(took[b.N*999/1000]), "p99.9-ns")
		})
	}
}
