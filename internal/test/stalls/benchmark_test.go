package stalls

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
)

// The load is that of many small producers.
const (
	writers          = 64
	appendBytes      = 1 << 10
	appendsPerSecond = 20_000
	fewPartitions    = 4
	manyPartitions   = 1000
	// roundTime is long enough for several checkpoints of the journal.
	roundTime = 4 * time.Second
)

// BenchmarkFreeing reports the latency of appends to one topic, before and while another one loses 2 GiB.
func BenchmarkFreeing(b *testing.B) {
	old := oncelog.TopicPartition{Topic: "old"}
	b.Run("by=retention", func(b *testing.B) {
		benchmarkFreeing(b, old, func(s *oncelog.Store) error {
			return s.ChangeTopic(b.Context(), old.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, RetentionBytes: 1}))
		})
	})
	b.Run("by=DeleteRecords", func(b *testing.B) {
		benchmarkFreeing(b, old, func(s *oncelog.Store) error {
			return s.DeleteRecords(b.Context(), []oncelog.Deletion{{Partition: old, Below: -1}})[0].Err
		})
	})
}

func benchmarkFreeing(b *testing.B, old oncelog.TopicPartition, remove func(*oncelog.Store) error) {
	const batchesOfSegment = 1024
	const usualFreeingTime = 7 * time.Second // Both sides must be equally likely to meet a pause of the disk.
	large := batchOf(b, 1<<20-200)
	var alone, beside []time.Duration
	var took time.Duration
	for b.Loop() {
		l := newLoad(b, fewPartitions)
		must(b, l.store.CreateTopic(b.Context(), old.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete}))
		for range 2*batchesOfSegment + 2 {
			_, err := l.store.Append(b.Context(), old, large, oncelog.AppendOptions{NoWait: true})
			must(b, err)
		}
		must(b, l.store.Sync(b.Context()))
		time.Sleep(time.Second) // The store syncs and seals what it has written.
		alone = append(alone, l.atFixedRate(func() { time.Sleep(usualFreeingTime) })...)
		times := l.atFixedRate(func() {
			began := time.Now()
			must(b, remove(l.store))
			for hasLargeFile(b, l.dir, old) {
				if time.Since(began) > time.Minute {
					b.Fatal("the segments were not freed")
				}
				time.Sleep(50 * time.Millisecond)
			}
			took += time.Since(began)
		})
		beside = append(beside, times...)
		l.close()
	}
	reportLatencies(b, "alone", alone)
	reportLatencies(b, "beside", beside)
	b.ReportMetric(milliseconds(took)/float64(b.N), "freeing-ms")
}

// reportLatencies reports the latencies of appends that have run alone, or beside other work.
func reportLatencies(b *testing.B, side string, times []time.Duration) {
	slices.Sort(times)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(milliseconds(times[len(times)/2]), "p50-"+side+"-ms")
	b.ReportMetric(milliseconds(times[len(times)*9/10]), "p90-"+side+"-ms")
	b.ReportMetric(milliseconds(times[len(times)*99/100]), "p99-"+side+"-ms")
	b.ReportMetric(milliseconds(times[len(times)-1]), "max-"+side+"-ms")
}

// hasLargeFile reports whether a partition has a full segment, or the process a removed one that is still open.
func hasLargeFile(b *testing.B, dir string, tp oncelog.TopicPartition) bool {
	dir = filepath.Join(dir, tp.String())
	files, err := os.ReadDir(dir)
	must(b, err)
	for _, f := range files {
		if info, err := f.Info(); err != nil || info.Size() > 512<<20 { // A file that has just gone may still be open.
			return true
		}
	}
	descriptors, err := filepath.Glob("/proc/self/fd/*")
	must(b, err)
	return slices.ContainsFunc(descriptors, func(descriptor string) bool {
		name, err := os.Readlink(descriptor)
		return err == nil && strings.HasPrefix(name, dir) && strings.HasSuffix(name, " (deleted)")
	})
}

// BenchmarkManyPartitions reports the latency of appends at a fixed rate, and the throughput at full load, while the
// journal's checkpoints sync 1,000 partitions. The appends that run alone go to a store with few partitions. At the
// fixed rate, no append should wait for memory.
func BenchmarkManyPartitions(b *testing.B) {
	b.Run("load=fixed", func(b *testing.B) {
		var waits int64
		round := func(partitions int) []time.Duration {
			l := newLoad(b, partitions)
			defer l.close()
			before := l.memoryWaits()
			times := l.atFixedRate(func() { time.Sleep(roundTime) })
			waits += l.memoryWaits() - before
			return times
		}
		var alone, beside []time.Duration
		for b.Loop() {
			alone = append(alone, round(fewPartitions)...)
			beside = append(beside, round(manyPartitions)...)
		}
		reportLatencies(b, "alone", alone)
		reportLatencies(b, "beside", beside)
		b.ReportMetric(float64(waits)/float64(b.N), "memory-waits/op")
	})
	b.Run("load=full", func(b *testing.B) {
		l := newLoad(b, manyPartitions)
		defer l.close()
		appends := int64(0)
		for b.Loop() {
			appends += l.atFullLoad(roundTime)
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(float64(appends)/b.Elapsed().Seconds(), "appends/s")
	})
}

// BenchmarkBulk reports the latency of a single writer's small appends, before and while other writers append batches
// of 256 KiB to another topic as fast as they can. It also reports the rate of those writers with and without the small
// appends.
func BenchmarkBulk(b *testing.B) {
	for _, bulkWriters := range []int{1, writers} {
		b.Run(fmt.Sprint("writers=", bulkWriters), func(b *testing.B) {
			const phaseTime = time.Second
			const quietTime = 4 * time.Second // The store finishes its writes, and forgets earlier small appends.
			var alone, beside []time.Duration
			var bytesAlone, bytesBeside int64
			for b.Loop() {
				l := newLoad(b, 1)
				must(b, l.store.CreateTopic(b.Context(), "bulk", oncelog.TopicConfig{Partitions: fewPartitions}))
				time.Sleep(quietTime)
				bytesAlone += l.inBulk(bulkWriters, func() { time.Sleep(phaseTime) })
				time.Sleep(quietTime)
				alone = append(alone, l.oneByOne(phaseTime)...)
				bytesBeside += l.inBulk(bulkWriters, func() { beside = append(beside, l.oneByOne(phaseTime)...) })
				l.close()
			}
			reportLatencies(b, "alone", alone)
			reportLatencies(b, "beside", beside)
			seconds := phaseTime.Seconds() * float64(b.N)
			b.ReportMetric(float64(bytesAlone)/1e6/seconds, "bulk-alone-MB/s")
			b.ReportMetric(float64(bytesBeside)/1e6/seconds, "bulk-beside-MB/s")
		})
	}
}

// load spreads its appends evenly over the partitions of one topic, in a store on the disk.
type load struct {
	b          *testing.B
	dir        string
	store      *oncelog.Store
	partitions int
	batch      batch.Batch
}

// newLoad opens a store, and appends to it until every partition has its files and has had a checkpoint.
func newLoad(b *testing.B, partitions int) *load {
	l := &load{b: b, dir: b.TempDir(), partitions: partitions, batch: batchOf(b, appendBytes)}
	var err error
	l.store, err = oncelog.Open(l.dir, oncelog.Options{RetentionInterval: time.Second})
	must(b, err)
	must(b, l.store.CreateTopic(b.Context(), "load", oncelog.TopicConfig{Partitions: partitions}))
	for l.store.Metrics().Checkpoints < int64(2*partitions) && !b.Failed() {
		l.atFullLoad(100 * time.Millisecond)
	}
	return l
}

func (l *load) close() {
	must(l.b, l.store.Close(context.Background()))
	must(l.b, os.RemoveAll(l.dir))
}

func (l *load) append(i int) {
	tp := oncelog.TopicPartition{Topic: "load", Index: int32(i % l.partitions)}
	if _, err := l.store.Append(context.Background(), tp, l.batch, oncelog.AppendOptions{}); err != nil {
		l.b.Error(err)
	}
}

// memoryWaits returns how often appends have waited for the write buffer.
func (l *load) memoryWaits() (n int64) {
	for i := range l.partitions {
		p, err := l.store.Find(oncelog.TopicPartition{Topic: "load", Index: int32(i)})
		must(l.b, err)
		m, err := p.Metrics()
		must(l.b, err)
		n += m.MemoryWaits
	}
	return n
}

// atFullLoad appends as fast as possible for some time, and returns the number of appends.
func (l *load) atFullLoad(d time.Duration) int64 {
	var appends atomic.Int64
	var group sync.WaitGroup
	began := time.Now()
	for range writers {
		group.Go(func() {
			for time.Since(began) < d {
				l.append(int(appends.Add(1)))
			}
		})
	}
	group.Wait()
	return appends.Load()
}

// inBulk lets some writers append large batches until beside returns, and returns how many bytes they have appended.
func (l *load) inBulk(bulkWriters int, beside func()) int64 {
	large := batchOf(l.b, 256<<10)
	var appended atomic.Int64
	var isOver atomic.Bool
	var group sync.WaitGroup
	defer group.Wait()
	defer isOver.Store(true)
	for w := range bulkWriters {
		group.Go(func() {
			tp := oncelog.TopicPartition{Topic: "bulk", Index: int32(w % fewPartitions)}
			for !isOver.Load() {
				if _, err := l.store.Append(context.Background(), tp, large, oncelog.AppendOptions{}); err != nil {
					l.b.Error(err)
					return
				}
				appended.Add(int64(len(large)))
			}
		})
	}
	beside()
	return appended.Load()
}

// oneByOne appends for some time, with a pause of a millisecond after each append, and returns the latencies.
func (l *load) oneByOne(d time.Duration) (times []time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Millisecond) {
		began := time.Now()
		l.append(0)
		times = append(times, time.Since(began))
	}
	return times
}

// atFixedRate appends until beside returns. It returns the latency of each append from the time at which it was due,
// so that a stall also counts for the appends that could not begin.
func (l *load) atFixedRate(beside func()) []time.Duration {
	const interval = time.Second / appendsPerSecond
	var isOver atomic.Bool
	var group sync.WaitGroup
	due := make(chan int, time.Minute/interval)
	times := make([][]time.Duration, writers)
	began := time.Now()
	group.Go(func() {
		defer close(due)
		for next := 0; !isOver.Load(); time.Sleep(interval) {
			for ; time.Duration(next)*interval <= time.Since(began); next++ {
				due <- next
			}
		}
	})
	for w := range writers {
		group.Go(func() {
			for i := range due {
				l.append(i)
				times[w] = append(times[w], time.Since(began)-time.Duration(i)*interval)
			}
		})
	}
	func() {
		defer group.Wait()
		defer isOver.Store(true)
		beside()
	}()
	return slices.Concat(times...)
}

// batchOf returns a batch with one record, whose value has size bytes.
func batchOf(t testing.TB, size int) batch.Batch {
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(time.Now().UnixMilli(), []byte("key"), make([]byte, size))
	built, err := b.Finish()
	must(t, err)
	return built
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
