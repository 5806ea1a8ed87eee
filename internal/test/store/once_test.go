package store

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/tier/membucket"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// onceBed is a store with the topic "t", and a producer.
type onceBed struct {
	*oncelog.Store
	t        *testing.T
	mem      *oncelog.MemFS
	options  oncelog.Options
	producer *oncelog.Producer
}

func newOnceBed(t *testing.T, o oncelog.Options, c oncelog.TopicConfig) *onceBed {
	b := &onceBed{t: t, options: o}
	b.open(oncelog.NewMemFS())
	succeed(t, b.CreateTopic(t.Context(), "t", c))
	return b
}

func (b *onceBed) open(mem *oncelog.MemFS) {
	b.mem = mem
	b.options.FS = mem
	b.options.JournalBytes = 1 << 20
	b.options.TailBytes = 1 << 20
	s := must(oncelog.Open("data", b.options))
	b.t.Cleanup(func() { s.Close(context.Background()) })
	b.Store = s
	b.producer = newProducer(b.t, s, oncelog.ProducerOptions{})
}

// crash opens the store again after a power loss.
func (b *onceBed) crash() {
	image := b.mem.CrashClone(oncelog.CrashOptions{})
	succeed(b.t, b.Close(b.t.Context()))
	b.open(image)
}

func (b *onceBed) send(id string, wantRepeat bool) string {
	b.t.Helper()
	return sendOnce(b.t, b.producer, id, wantRepeat)
}

func (b *onceBed) wantErr(id string, want error, class oncelog.Class) {
	b.t.Helper()
	_, _, err := b.producer.SendOnce(b.t.Context(), "t", id, message("key", id))
	if err == nil || (want != nil && !errors.Is(err, want)) || oncelog.ClassOf(err) != class {
		b.t.Fatalf("SendOnce of %.20q returns %v, want %v of class %v", id, err, want, class)
	}
}

// sendOnce sends an id as its own key and value, and returns the place of the original.
func sendOnce(t *testing.T, p *oncelog.Producer, id string, wantRepeat bool) string {
	t.Helper()
	ack, isRepeat, err := p.SendOnce(t.Context(), "t", id, message(id, id))
	if err != nil || isRepeat != wantRepeat {
		t.Fatalf("SendOnce of %q returns isRepeat %t and %v, want %t", id, isRepeat, err, wantRepeat)
	}
	return fmt.Sprint(ack.Partition(), "@", must(ack.Wait(t.Context())))
}

// The calls for each id overlap, also with the load and with background work, and their keys lead to different partitions.
func TestSendOnce_ConcurrentRepeats(t *testing.T) {
	const ids, callers = 100, 8
	b := newOnceBed(t, oncelog.Options{}, oncelog.TopicConfig{Partitions: 3})
	var originals atomic.Int32
	var places [callers][ids]string
	var calls sync.WaitGroup
	for c := range callers {
		p := b.producer
		if c%2 == 0 {
			p = newProducer(t, b.Store, oncelog.ProducerOptions{})
		}
		calls.Go(func() {
			for n := range ids {
				ack, isRepeat, err := p.SendOnce(t.Context(), "t", strconv.Itoa(n), message(strconv.Itoa(c), "v"))
				if err != nil {
					t.Error(err)
					return
				}
				if !isRepeat {
					originals.Add(1)
					b.Work(t.Context())
				}
				places[c][n] = fmt.Sprint(ack.Partition(), "@", must(ack.Wait(t.Context())))
			}
		})
	}
	calls.Wait()
	succeed(t, b.AddPartitions(t.Context(), "t", 9))
	added := b.send("added", false)
	b.crash()
	if stored := len(valuesOf(t, b.Store, oncelog.ReadUncommitted)); stored != ids+1 || originals.Load() != ids {
		t.Errorf("%d ids have %d records and %d originals", ids, stored-1, originals.Load())
	}
	for n := range ids {
		want := b.send(strconv.Itoa(n), true)
		for c := range callers {
			if places[c][n] != want {
				t.Fatalf("id %d is at %s, and caller %d got %s", n, want, c, places[c][n])
			}
		}
	}
	if got := b.send("added", true); got != added {
		t.Errorf("the id is at %s, and was at %s", got, added)
	}
}

func TestSendOnce_Refusals(t *testing.T) {
	ctx := t.Context()
	b := newOnceBed(t, oncelog.Options{}, oncelog.TopicConfig{BatchBytesMax: 1000})
	b.wantErr("", batch.ErrInvalidRecord, oncelog.ClassFatal)
	b.wantErr(strings.Repeat("x", 257), batch.ErrInvalidRecord, oncelog.ClassFatal)
	b.send(strings.Repeat("x", 256), false)
	transactional := newProducer(t, b.Store, oncelog.ProducerOptions{TransactionalID: "x"})
	for _, c := range []struct {
		producer *oncelog.Producer
		topic    string
		message  oncelog.Message
		want     error
	}{
		{b.producer, "t", oncelog.Message{Timestamp: time.Now()}, batch.ErrInvalidTimestamp},
		{b.producer, "t", oncelog.Message{Value: make([]byte, 1000)}, batch.ErrTooLarge},
		{b.producer, "missing", oncelog.Message{}, oncelog.ErrUnknownPartition},
		{b.producer, "__transaction_state", oncelog.Message{}, oncelog.ErrInternalTopic},
		{transactional, "t", oncelog.Message{}, oncelog.ErrTxnNeeded},
	} {
		if _, _, err := c.producer.SendOnce(ctx, c.topic, "a", c.message); !errors.Is(err, c.want) {
			t.Errorf("SendOnce returns %v, want %v", err, c.want)
		}
	}
	for _, c := range []oncelog.TopicConfig{{Cleanup: oncelog.CleanupDelete, RetentionAge: time.Minute}, {Cleanup: oncelog.CleanupCompact}} {
		succeed(t, b.ChangeTopic(ctx, "t", replace.With(c)))
		b.wantErr("a", oncelog.ErrInvalidConfig, oncelog.ClassFatal)
	}
	succeed(t, b.ChangeTopic(ctx, "t", replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, CompactionLagMin: 5 * time.Minute})))
	b.send("a", false)
	succeed(t, b.producer.Close(ctx))
	b.wantErr("a", oncelog.ErrClosed, oncelog.ClassFatal)
	for _, o := range []oncelog.Options{{OnceWindow: -1}, {OnceIDsMax: -1}} {
		o.FS = oncelog.NewMemFS()
		if _, err := oncelog.Open("data", o); !errors.Is(err, oncelog.ErrInvalidOptions) {
			t.Errorf("Open returns %v", err)
		}
	}
}

func TestSendOnce_WindowAndLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOnceBed(t, oncelog.Options{OnceWindow: 10 * time.Second, OnceIDsMax: 2}, oncelog.TopicConfig{Timestamps: batch.LogAppendTime})
		b.send("a", false)
		time.Sleep(5 * time.Second)
		b.send("b", false)
		time.Sleep(5 * time.Second)
		b.wantErr("c", oncelog.ErrTooManyIDs, oncelog.ClassRetriable)
		b.send("a", true)
		time.Sleep(time.Second)
		again := b.send("a", false)

		b.crash() // Both records of "a" are read, but the first one has expired.
		b.wantErr("c", oncelog.ErrTooManyIDs, oncelog.ClassRetriable)
		time.Sleep(4 * time.Second)
		b.send("b", true)
		time.Sleep(time.Second)
		b.send("c", false)
		if got := b.send("a", true); got != again {
			t.Errorf("the id is at %s, and its last original at %s", got, again)
		}
		time.Sleep(15 * time.Second)
		b.crash()
		b.send("c", false)
	})
}

// The wall clock says that all records are recent, but only the last window of the earlier run is loaded.
func TestSendOnce_BootWithoutTime(t *testing.T) {
	clock := newClock(time.Now())
	b := newOnceBed(t, oncelog.Options{Manual: true, Now: clock.Now, OnceWindow: time.Minute}, oncelog.TopicConfig{})
	for n := range 10 {
		b.send(strconv.Itoa(n), false)
		clock.add(25 * time.Second)
	}
	right := clock.ms.Swap(1000)
	b.crash()
	b.send("7", true)
	b.send("6", false)
	clock.ms.Store(right)
	b.crash()
	b.send("6", true)
	b.send("9", true)
}

func TestSendOnce_ClockStepsInShortWindow(t *testing.T) {
	clock := newClock(time.Now())
	b := newOnceBed(t, oncelog.Options{Manual: true, Now: clock.Now, OnceWindow: time.Second}, oncelog.TopicConfig{})
	b.send("a", false)
	for _, step := range []time.Duration{time.Hour, -24 * time.Hour, 1000 * time.Hour, time.Second} {
		clock.add(step)
		b.Work(t.Context())
		b.send("a", true)
	}
	clock.add(time.Second)
	b.send("a", false)
}

// No background work runs between the step and the crash.
func TestSendOnce_ClockBehindUntilCrash(t *testing.T) {
	clock := newClock(time.Now())
	b := newOnceBed(t, oncelog.Options{Manual: true, Now: clock.Now}, oncelog.TopicConfig{})
	clock.add(-time.Hour)
	b.send("a", false)
	clock.add(time.Hour)
	b.crash()
	b.send("a", true)
}

func TestSendOnce_ForeignHeaders(t *testing.T) {
	ctx := t.Context()
	source := newOnceBed(t, oncelog.Options{}, oncelog.TopicConfig{})
	source.send("a", false)
	var mirrored oncelog.Message
	succeed(t, source.ReadTopic(ctx, "t", func(r *oncelog.Record) error {
		mirrored = oncelog.Message{Headers: r.Headers.Append(nil), Timestamp: time.UnixMilli(r.Timestamp)}
		return nil
	}))
	b := newOnceBed(t, oncelog.Options{}, oncelog.TopicConfig{})
	own := oncelog.Message{Headers: []batch.RecordHeader{{Key: "oncelog.id", Value: []byte("b")}, {Key: "trace", Value: []byte("7")}}}
	must(b.producer.SendAndWait(ctx, "t", mirrored, own))
	_, _, err := b.producer.SendOnce(ctx, "t", "c", own)
	succeed(t, err)
	var headers []string
	succeed(t, b.ReadTopic(ctx, "t", func(r *oncelog.Record) error {
		headers = nil
		for key, value := range r.Headers.All() {
			headers = append(headers, string(key)+"="+string(value))
		}
		return nil
	}))
	if len(headers) != 3 || !slices.Equal(headers[:2], []string{"trace=7", "oncelog.id=c"}) || string(own.Headers[0].Value) != "b" {
		t.Errorf("the record has the headers %q, and the message %q", headers, own.Headers)
	}
	b.crash()
	b.send("a", false)
	b.send("b", false)
	b.send("c", true)
}

func TestSendOnce_OriginalLostInReopen(t *testing.T) {
	s := newFragileStore(t, oncelog.DurabilityOS)
	p := newProducer(t, s.Store, oncelog.ProducerOptions{})
	const id = "21" // As a key, it goes to partition 0.
	sendOnce(t, p, id, false)
	s.dropPages(t)
	if _, _, err := p.SendOnce(t.Context(), "t", id, message(id, id)); !errors.Is(err, oncelog.ErrOutcomeUnknown) {
		t.Errorf("a repeat in the failed partition returns %v", err)
	}
	succeed(t, s.Reopen(t.Context(), partition(0)))
	sendOnce(t, p, id, false)
	wantStoredValues(t, s.Store, id)
}

// A full disk holds a record back for longer than the window, or until its topic was deleted and created again.
func TestSendOnce_PendingOriginal(t *testing.T) {
	for _, isDeleted := range []bool{false, true} {
		ctx := t.Context()
		clock, disk := newClock(time.Now()), faultfs.New(oncelog.NewMemFS(), faultfs.Plan{})
		s := newStore(t, 1, oncelog.Options{FS: disk, Direct: true, Manual: true, Now: clock.Now, OnceWindow: time.Second})
		p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
		disk.SetPlan(faultfs.FailFrom(0, syscall.ENOSPC, faultfs.Allocate))
		for range 2 {
			if _, _, err := p.SendOnce(ctx, "t", "a", message("", "first")); !errors.Is(err, oncelog.ErrOutcomeUnknown) {
				t.Fatalf("SendOnce on a full disk returns %v", err)
			}
			clock.add(10 * time.Second)
			s.Work(ctx)
		}
		disk.SetPlan(faultfs.Plan{})
		s.Work(ctx)
		want := []string{"first", "b"}
		if isDeleted {
			succeed(t, s.DeleteTopic(ctx, "t"))
			succeed(t, s.CreateTopic(ctx, "t", oncelog.TopicConfig{}))
			want = []string{"b", "a"}
		}
		sendOnce(t, p, "b", false)
		sendOnce(t, p, "a", !isDeleted)
		wantStoredValues(t, s, want...)
	}
}

func TestSendOnce_RetentionBytesWithinWindow(t *testing.T) {
	clock := newClock(time.Now())
	o := oncelog.Options{Manual: true, Now: clock.Now, OnceWindow: 30 * time.Second, RetentionInterval: time.Second}
	b := newOnceBed(t, o, oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete, SegmentBytes: 600, RetentionBytes: 600})
	for n := range 20 {
		b.send(strconv.Itoa(n), false)
	}
	clock.add(2 * time.Second)
	b.Work(t.Context())
	b.send("0", true)
	b.crash()
	b.send("19", true)
	b.wantErr("0", nil, oncelog.ClassRetriable)
	clock.add(31 * time.Second)
	b.send("new", false)
}

// The load continues after a bucket that hangs has let a context and the read timeout end.
func TestSendOnce_IDsInBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newReadBed(t)
		p := newProducer(t, k.Store, oncelog.ProducerOptions{})
		first := sendOnce(t, p, "21", false)
		k.fill(50)
		k.offload()
		k.reopen()
		k.hang()
		p = newProducer(t, k.Store, oncelog.ProducerOptions{})
		for _, timeout := range []time.Duration{time.Second, time.Hour} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			_, _, err := p.SendOnce(ctx, "t", "21", oncelog.Message{})
			cancel()
			if oncelog.ClassOf(err) != oncelog.ClassRetriable {
				t.Fatalf("SendOnce without the bucket returns %v", err)
			}
		}
		k.bucket.SetFaults(func(membucket.Request) membucket.Fault { return membucket.Fault{} })
		time.Sleep(time.Minute)
		if got := sendOnce(t, p, "21", true); got != first {
			t.Errorf("the id is at %s, and was at %s", got, first)
		}
	})
}

// fillOnce sends n ids of 36 bytes from 64 goroutines, or with withIDs false the same records with SendAndWait.
func fillOnce(tb testing.TB, p *oncelog.Producer, first, n int, withIDs bool) {
	m := oncelog.Message{Value: make([]byte, 100)}
	var senders sync.WaitGroup
	for c := range 64 {
		senders.Go(func() {
			var err error
			for i := c; i < n && err == nil; i += 64 {
				id := fmt.Sprintf("%036d", first+i)
				if withIDs {
					_, _, err = p.SendOnce(tb.Context(), "t", id, m)
				} else {
					_, err = p.SendAndWait(tb.Context(), "t", m)
				}
			}
			if err != nil {
				tb.Error(err)
			}
		})
	}
	senders.Wait()
}

// openOnDisk opens a store whose records are not in the heap.
func openOnDisk(tb testing.TB, dir string, o oncelog.Options) (*oncelog.Store, *oncelog.Producer) {
	s := must(oncelog.Open(dir, o))
	tb.Cleanup(func() { s.Close(context.Background()) })
	if err := s.CreateTopic(tb.Context(), "t", oncelog.TopicConfig{Partitions: 3}); !errors.Is(err, oncelog.ErrTopicExists) {
		succeed(tb, err)
	}
	return s, newProducer(tb, s, oncelog.ProducerOptions{})
}

// It compares the heap with and without the ids, once they were sent and once they were loaded.
func TestSendOnce_Memory(t *testing.T) {
	sample.Slow(t)
	const n = 50_000
	dir, clock := t.TempDir(), newClock(time.Now())
	o := oncelog.Options{Durability: oncelog.DurabilityOS, Manual: true, Now: clock.Now, OnceWindow: time.Second}
	for _, ids := range []int{n, 1} {
		s, p := openOnDisk(t, dir, o)
		for i := range ids {
			sendOnce(t, p, fmt.Sprintf("%036d", i), ids == 1)
		}
		runtime.GC() // It empties the pools.
		with := liveHeap()
		clock.add(2 * time.Second)
		s.Work(t.Context())
		if each := (with - liveHeap()) / n; each < 32 || each > 80 {
			t.Errorf("the expiry of an id releases %d bytes, want 32 to 80", each)
		}
		succeed(t, s.Close(t.Context()))
		clock.add(-2 * time.Second)
	}
}

func TestSendOnce_Allocations(t *testing.T) {
	if sample.IsRace {
		t.Skip("the race detector empties pools")
	}
	s := newStore(t, 1, oncelog.Options{Durability: oncelog.DurabilityOS, Manual: true})
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
	var ids []string
	for n := range 5001 {
		ids = append(ids, strconv.Itoa(n))
	}
	m := message("", "value")
	allocations := testing.AllocsPerRun(len(ids)-1, func() {
		_, _, err := p.SendOnce(t.Context(), "t", ids[0], m)
		succeed(t, err)
		ids = ids[1:]
	})
	if allocations > 1 {
		t.Errorf("SendOnce allocates %v times, want once for its batch", allocations)
	}
}

// So many callers share their batches. One that gives up must not keep the others from their answers.
func TestSendOnce_ManyCallersSomeCancelled(t *testing.T) {
	const callers, each = 64, 20
	s := newStore(t, 1, oncelog.Options{})
	p := newProducer(t, s, oncelog.ProducerOptions{Linger: time.Hour})
	var offsets [callers * each]int64
	var senders sync.WaitGroup
	for c := range callers {
		senders.Go(func() {
			for n := c; n < len(offsets); n += callers {
				id := strconv.Itoa(n)
				ctx, cancel := context.WithCancel(t.Context())
				if n%3 == 0 {
					go cancel()
				}
				ack, _, err := p.SendOnce(ctx, "t", id, message("", id))
				cancel()
				if n%3 == 0 && errors.Is(err, context.Canceled) {
					ack, _, err = p.SendOnce(t.Context(), "t", id, message("", id))
				}
				check(err)
				offsets[n] = must(ack.Wait(t.Context()))
			}
		})
	}
	senders.Wait()
	stored := valuesOf(t, s, oncelog.ReadCommitted)
	if len(stored) != len(offsets) {
		t.Fatalf("the topic has %d records, want %d", len(stored), len(offsets))
	}
	for n, offset := range offsets {
		if stored[offset] != strconv.Itoa(n) {
			t.Errorf("id %d has got offset %d, which has the record of id %s", n, offset, stored[offset])
		}
	}
}

// BenchmarkSendOnce_BesideSendAndWait alternates between the two calls, with 64 goroutines and fsync. The median ratio of
// their rates should be at least 0.8.
func BenchmarkSendOnce_BesideSendAndWait(b *testing.B) {
	const n = 16_000
	_, p := openOnDisk(b, b.TempDir(), oncelog.Options{OnceIDsMax: 1 << 30})
	fillOnce(b, p, 0, n, false) // The first append creates the journal.
	took := map[bool]time.Duration{}
	var ratios []float64
	for b.Loop() {
		round := map[bool]time.Duration{}
		for _, withIDs := range []bool{true, false} {
			began := time.Now()
			fillOnce(b, p, n*len(ratios), n, withIDs)
			round[withIDs] = time.Since(began)
			took[withIDs] += round[withIDs]
		}
		ratios = append(ratios, round[false].Seconds()/round[true].Seconds())
	}
	slices.Sort(ratios)
	sent := float64(n * len(ratios))
	b.ReportMetric(sent/took[true].Seconds(), "rate-SendOnce-ops/s")
	b.ReportMetric(sent/took[false].Seconds(), "rate-SendAndWait-ops/s")
	b.ReportMetric(ratios[len(ratios)/2], "ratio")
}

// BenchmarkSendOnce_LoadMillion measures the first call after a start, which reads a million ids.
func BenchmarkSendOnce_LoadMillion(b *testing.B) {
	const n = 1_000_000
	dir, o := b.TempDir(), oncelog.Options{Durability: oncelog.DurabilityOS, OnceWindow: time.Hour}
	s, p := openOnDisk(b, dir, o)
	fillOnce(b, p, 0, n, true)
	var bytes int64
	for b.Loop() {
		b.StopTimer()
		succeed(b, s.Close(b.Context()))
		s, p = openOnDisk(b, dir, o)
		before := liveHeap()
		b.StartTimer()
		_, isRepeat, err := p.SendOnce(b.Context(), "t", fmt.Sprintf("%036d", 0), oncelog.Message{})
		b.StopTimer()
		if err != nil || !isRepeat {
			b.Fatalf("SendOnce returns isRepeat %t and %v", isRepeat, err)
		}
		bytes = liveHeap() - before
		b.StartTimer()
	}
	b.ReportMetric(float64(bytes)/n, "B/id")
}
