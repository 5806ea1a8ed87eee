package pipeline_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/bench"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// The benchmarks of this file compare Store.RunPipeline with the loop by hand, on the disk of TMPDIR. Each iteration is
// one round of both, in alternating order, and the results are medians. So run them with -benchtime 9x.

// stage copies records from one topic to another, as one group.
type stage struct {
	store          *oncelog.Store
	group, in, out string
	hasKeys        bool
	records        int // It stops after so many; 0: when its context ends.
}

func (s *stage) message(r *oncelog.Record) oncelog.Message {
	if s.hasKeys {
		return oncelog.Message{Key: r.Value[:8], Value: r.Value}
	}
	return oncelog.Message{Value: r.Value}
}

func (s *stage) byCall(ctx context.Context) error {
	o := oncelog.PipelineOptions{Group: s.group, Topic: s.in, StopAtEnd: s.records > 0}
	return s.store.RunPipeline(ctx, o, func(_ context.Context, r *oncelog.Record, out *oncelog.Output) error {
		return out.Send(s.out, s.message(r))
	})
}

func (s *stage) byHand(ctx context.Context) error {
	producer, err := s.store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: s.group})
	if err != nil {
		return err
	}
	defer producer.Close(context.WithoutCancel(ctx))
	reader := must(s.store.NewReader(oncelog.ReaderOptions{
		Topic: s.in, Group: s.group, ReuseRecords: true,
	}))
	defer reader.Close()
	for done := 0; err == nil && (s.records == 0 || done < s.records); {
		var records []oncelog.Record
		records, err = reader.Poll(ctx, 500)
		if err != nil {
			break
		}
		done += len(records)
		err = producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			for i := range records {
				if _, err := tx.Send(ctx, s.out, s.message(&records[i])); err != nil {
					return err
				}
			}
			return tx.SendOffsets(ctx, s.group, reader.Offsets()...)
		})
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// way is byCall or byHand.
type way = func(*stage, context.Context) error

// compare reports the medians of a figure for both ways, and of their ratios.
func compare(b *testing.B, unit string, measure func(name string, run way) float64) {
	var calls, loops, ratios []float64
	for round := 0; b.Loop(); round++ {
		var call, loop float64
		for turn := range 2 {
			name := fmt.Sprint("round-", round, "-", turn)
			if (round+turn)%2 == 0 {
				call = measure(name, (*stage).byCall)
			} else {
				loop = measure(name, (*stage).byHand)
			}
		}
		calls = append(calls, call)
		loops = append(loops, loop)
		ratios = append(ratios, call/loop)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(calls), "call-"+unit)
	b.ReportMetric(median(loops), "loop-"+unit)
	b.ReportMetric(median(ratios), "call/loop")
	b.ReportMetric(slices.Min(ratios), "lowest")
	b.ReportMetric(slices.Max(ratios), "highest")
}

// BenchmarkPipelineBurst copies a backlog of 100 MB.
func BenchmarkPipelineBurst(b *testing.B) {
	slowDisk := faultfs.New(vfs.Machine(), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Sync {
			time.Sleep(time.Millisecond)
		}
		return nil
	}})
	buffered := oncelog.Options{Durability: oncelog.DurabilityOS}
	for _, c := range []struct {
		name                     string
		o                        oncelog.Options
		bytes, partitions, nodes int
	}{
		{"os", buffered, 100, 1, 1},
		{"fsync", oncelog.Options{}, 100, 1, 1},
		{"fsync,keys", oncelog.Options{}, 100, 6, 1},
		{"fsync,delay=1ms", oncelog.Options{FS: slowDisk}, 100, 1, 1},
		{"nodes=3", oncelog.Options{}, 100, 1, 3},
		{"os,bytes=1024", buffered, 1024, 1, 1},
		{"fsync,bytes=1024", oncelog.Options{}, 1024, 1, 1},
	} {
		b.Run(c.name, func(b *testing.B) {
			ctx, dir := b.Context(), b.TempDir()
			store := openStore(b, c.o, c.nodes)
			records := fill(ctx, store, "in", c.bytes)
			compare(b, "M/s", func(name string, run way) float64 {
				check(store.CreateTopic(ctx, name, oncelog.TopicConfig{Partitions: c.partitions}))
				check(store.Sync(ctx))
				runtime.GC()
				check(bench.PrepareRound(dir, int64(c.nodes)*backlogBytes*13/10))
				began := time.Now()
				check(run(&stage{store: store, group: name, in: "in", out: name, hasKeys: c.partitions > 1, records: records}, ctx))
				took := time.Since(began)
				wantEachOnce(b, store, name, records)
				return float64(records) / took.Seconds() / 1e6
			})
		})
	}
}

// BenchmarkPipelineSustained copies a topic to its own end for 30 s, so that the backlog stays. It writes gigabytes.
func BenchmarkPipelineSustained(b *testing.B) {
	const length = 30 * time.Second
	for _, level := range []oncelog.Durability{oncelog.DurabilityOS, oncelog.DurabilityFsync} {
		b.Run(level.String(), func(b *testing.B) {
			store := openStore(b, oncelog.Options{Durability: level}, 1)
			compare(b, "M/s", func(name string, run way) float64 {
				fill(b.Context(), store, name, 100)
				ctx, stop := context.WithTimeout(b.Context(), length)
				defer stop()
				check(run(&stage{store: store, group: name, in: name, out: name}, ctx))
				var offsets int64 // The markers among them are less than 1%.
				for _, c := range must(store.Groups().FetchAll(b.Context(), nil, name, false)) {
					offsets += c.Offset
				}
				check(store.DeleteTopic(b.Context(), name))
				return float64(offsets) / length.Seconds() / 1e6
			})
		})
	}
}

// BenchmarkPipelineChain measures the median time of a record through three stages, at up to 200 records a second.
func BenchmarkPipelineChain(b *testing.B) {
	for _, level := range []oncelog.Durability{oncelog.DurabilityOS, oncelog.DurabilityFsync} {
		b.Run(level.String(), func(b *testing.B) {
			store := openStore(b, oncelog.Options{Durability: level}, 1)
			compare(b, "µs", func(name string, run way) float64 {
				var stages sync.WaitGroup
				defer stages.Wait()
				ctx, stop := context.WithCancel(b.Context())
				defer stop()
				topic := func(i int) string { return fmt.Sprint(name, "-", i) }
				for i := range 4 {
					check(store.CreateTopic(ctx, topic(i), oncelog.TopicConfig{}))
				}
				for i := range 3 {
					stages.Go(func() { check(run(&stage{store: store, group: topic(i), in: topic(i), out: topic(i + 1)}, ctx)) })
				}
				end := must(store.NewReader(oncelog.ReaderOptions{Topic: topic(3), Isolation: oncelog.ReadCommitted}))
				defer end.Close()
				var times []float64
				for range 100 {
					time.Sleep(5 * time.Millisecond)
					began := time.Now()
					must(store.Append(ctx, oncelog.TopicPartition{Topic: topic(0)}, numbered(0, 1, 100), oncelog.AppendOptions{}))
					must(end.Next(ctx))
					times = append(times, float64(time.Since(began).Microseconds()))
				}
				return median(times)
			})
		})
	}
}

// openStore returns a store, or with several nodes that of the leader of a cluster in this process.
func openStore(b *testing.B, o oncelog.Options, nodes int) *oncelog.Store {
	if nodes == 1 {
		store := must(oncelog.Open(b.TempDir(), o))
		b.Cleanup(func() { check(store.Close(context.Background())) })
		return store
	}
	peers := map[int32]string{}
	var listeners []net.Listener
	for i := range int32(nodes) {
		listeners = append(listeners, must(net.Listen("tcp", "127.0.0.1:0")))
		peers[i] = listeners[i].Addr().String()
	}
	var leader atomic.Pointer[oncelog.Store]
	var last *cluster.Node
	for i := range int32(nodes) {
		node := must(cluster.Open(b.TempDir(), cluster.Options{Node: i, Peers: peers, Listener: listeners[i], Store: o}))
		b.Cleanup(func() { check(node.Close(context.Background())) })
		go node.Lead(b.Context(), func(ctx context.Context, store *oncelog.Store) error { // ends with the benchmark
			leader.Store(store)
			<-ctx.Done()
			return nil
		})
		last = node
	}
	for leader.Load() == nil || !last.Status().AllInSync() || last.Status().Tolerates == 0 {
		time.Sleep(10 * time.Millisecond)
	}
	return leader.Load()
}

const backlogBytes = 100_000_000

// fill creates a topic with two partitions and a backlog of numbered records, and returns their number.
func fill(ctx context.Context, store *oncelog.Store, topic string, bytes int) (records int) {
	check(store.CreateTopic(ctx, topic, oncelog.TopicConfig{Partitions: 2}))
	perBatch := 50_000 / bytes
	for i := 0; records*bytes < backlogBytes; i++ {
		tp := oncelog.TopicPartition{Topic: topic, Index: int32(i % 2)}
		must(store.Append(ctx, tp, numbered(records, perBatch, bytes), oncelog.AppendOptions{NoWait: true}))
		records += perBatch
	}
	check(store.Sync(ctx))
	return records
}

func numbered(first, count, bytes int) batch.Batch {
	var builder batch.Builder
	builder.Reset(nil, batch.Plain)
	value, now := make([]byte, bytes), time.Now().UnixMilli()
	for i := range count {
		binary.LittleEndian.PutUint64(value, uint64(first+i))
		builder.Add(now, nil, value)
	}
	return must(builder.Finish())
}

func wantEachOnce(b *testing.B, store *oncelog.Store, topic string, records int) {
	counts := make([]int8, records)
	check(store.ReadTopic(b.Context(), topic, func(r *oncelog.Record) error {
		counts[binary.LittleEndian.Uint64(r.Value)]++
		return nil
	}))
	if i := slices.IndexFunc(counts, func(n int8) bool { return n != 1 }); i >= 0 {
		b.Fatalf("the output has record %d %d times", i, counts[i])
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
