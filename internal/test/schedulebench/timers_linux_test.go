package schedulebench

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
)

var (
	timers   = flag.Int("timers", 100_000, "the number of pending timers")
	replaced = flag.Int("replaced", 0, "the number of replacements, after which the memory is measured again")
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

type site struct {
	*oncelog.Store
	b   *testing.B
	dir string
}

func newSite(b *testing.B) *site {
	s := &site{b: b, dir: b.TempDir()}
	s.open(nil)
	b.Cleanup(func() { check(s.Close(context.Background())) })
	check(s.CreateTopic(b.Context(), "later", oncelog.TopicConfig{SegmentBytes: 128 << 20}))
	check(s.CreateTopic(b.Context(), "due", oncelog.TopicConfig{}))
	return s
}

func (s *site) open(now func() time.Time) {
	s.Store = must(oncelog.Open(s.dir, oncelog.Options{MappedBytes: 256 << 20, Compaction: oncelog.CompactionOptions{Disabled: true},
		Now: now, Logger: slog.New(slog.DiscardHandler)}))
}

// schedule sends n timers, and returns the Ack of the last one.
func (s *site) schedule(n int, id func(int) int, at func() time.Time) (last oncelog.Ack) {
	ctx := s.b.Context()
	p := must(s.NewProducer(ctx, oncelog.ProducerOptions{}))
	m := oncelog.Message{Key: make([]byte, 16), Value: make([]byte, 100)}
	for i := range n {
		last = must(p.Send(ctx, "later", m.At(at(), fmt.Sprintf("order-%08d", id(i)))))
	}
	check(p.Flush(ctx))
	return last
}

func (s *site) start() (stop func()) {
	ctx, cancel := context.WithCancel(s.b.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		check(s.RunTimers(ctx, oncelog.TimerOptions{Topic: "later", To: "due", PendingMax: 1 << 30}))
	}()
	return func() {
		cancel()
		<-ended
	}
}

func (s *site) until(holds func(oncelog.Metrics) bool) {
	for !holds(s.Metrics()) {
		time.Sleep(20 * time.Millisecond)
	}
}

// spent returns the processor time of the process, and the bytes that it has passed to calls that write.
func spent() (seconds, bytes float64) {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	var read, written int64
	must(fmt.Sscanf(string(must(os.ReadFile("/proc/self/io"))), "rchar: %d\nwchar: %d", &read, &written))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds(), float64(written)
}

// measure reports the rate and the bytes of a step, which returns its number of timers.
func (s *site) measure(name string, step func() int) {
	runtime.GC()
	seconds, bytes := spent()
	n := float64(step())
	secondsAfter, bytesAfter := spent()
	s.b.ReportMetric(n/(secondsAfter-seconds), name+"/cpu-s")
	s.b.ReportMetric((bytesAfter-bytes)/n, "B-written/"+name)
}

func liveHeap() float64 {
	runtime.GC()
	runtime.GC() // The first one only moves the contents of pools aside.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// BenchmarkTimers sends and accepts the timers, starts again, and then lets the clock pass half a million of them.
func BenchmarkTimers(b *testing.B) {
	const day = 24 * time.Hour
	s, n := newSite(b), *timers
	first := time.Now().Add(2 * time.Hour).Truncate(time.Millisecond)
	at := func() time.Time { return first.Add(rand.N(day).Truncate(time.Millisecond)) }
	var stop func()
	run := func() int {
		stop = s.start()
		s.until(func(m oncelog.Metrics) bool { return m.TimersPending == int64(n) })
		return n
	}
	empty := liveHeap()
	reportHeap := func(name string) { b.ReportMetric((liveHeap()-empty)/float64(n), "B-heap/"+name) }

	s.measure("sent", func() int { s.schedule(n, func(i int) int { return i }, at); return n })
	s.measure("accepted", run)
	reportHeap("accepted")
	stop()
	check(s.DeleteRecords(b.Context(), []oncelog.Deletion{{Partition: oncelog.TopicPartition{Topic: "later"}, Below: -1}})[0].Err)
	check(s.Close(b.Context()))
	var step atomic.Int64
	s.open(func() time.Time { return time.Now().Add(time.Duration(step.Load())) })
	s.measure("loaded", run)
	reportHeap("loaded")
	if *replaced > 0 {
		last := s.schedule(*replaced, func(int) int { return rand.IntN(n) }, at)
		check(last.WaitHandled(b.Context(), "oncelog.timers.later"))
		reportHeap("replaced")
	}
	s.measure("fired", func() int {
		share := min(500_000/float64(n), 0.5)
		step.Store(int64(time.Until(first) + time.Duration(share*float64(day))))
		s.until(func(m oncelog.Metrics) bool { return m.TimersFired > 0 && m.TimerDelay < time.Second })
		return int(s.Metrics().TimersFired)
	})
	stop()
	b.ReportMetric(0, "ns/op")
}

// BenchmarkLateness measures when a reader at ReadCommitted gets 10,000 timers a second, for five seconds.
func BenchmarkLateness(b *testing.B) {
	const n, span = 50_000, 5 * time.Second
	s := newSite(b)
	first := time.Now().Add(2 * time.Second)
	s.schedule(n, func(i int) int { return i }, func() time.Time { return first.Add(rand.N(span)) })
	defer s.start()()
	due := must(s.NewReader(oncelog.ReaderOptions{Topic: "due", Isolation: oncelog.ReadCommitted}))
	defer due.Close()
	var late []time.Duration
	for len(late) < n {
		for key, value := range must(due.Next(b.Context())).Headers.All() {
			if string(key) == "oncelog.at" {
				late = append(late, time.Since(must(time.Parse(time.RFC3339Nano, string(value)))))
			}
		}
	}
	slices.Sort(late)
	b.ReportMetric(late[n/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(late[n*99/100].Seconds()*1000, "p99-ms")
	b.ReportMetric(0, "ns/op")
}
