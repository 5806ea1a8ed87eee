package store

import (
	"bytes"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestAgeing_CostsFollowTheWork ages two stores, of which one holds eight times as much as the other. Both then do the
// same work, which must cost the same. To cover another kind of work, add a step to measureAged.
func TestAgeing_CostsFollowTheWork(t *testing.T) {
	small, large := measureAged(t, 1), measureAged(t, 8)
	for _, c := range slices.SortedFunc(maps.Keys(large), func(a, b cost) int { return strings.Compare(a.String(), b.String()) }) {
		t.Logf("%s: %d and %d", c, small[c], large[c])
		if most := small[c] + small[c]/8 + costSlack[c.unit]; large[c] > most {
			t.Errorf("%s: %d in the small store and %d in the large one, want at most %d", c, small[c], large[c], most)
		}
	}
}

// cost names one count.
type cost struct{ work, unit string }

func (c cost) String() string { return c.work + ", " + c.unit }

// The units of costs.
const (
	bytesRead    = "bytes read"
	bytesWritten = "bytes written"
	filesOpened  = "files opened"
	bytesOfHeap  = "bytes of heap"
)

// costSlack has the differences that do not count, such as the further steps of a binary search.
var costSlack = map[string]int64{bytesRead: 32 << 10, bytesWritten: 16 << 10, filesOpened: 8, bytesOfHeap: 128 << 10}

// The topics of an aged store.
var (
	dense = oncelog.TopicPartition{Topic: "dense"} // has one segment with many index entries
	long  = oncelog.TopicPartition{Topic: "long"}  // has many segments with aborted transactions
)

// measureAged ages a store to a size, and returns the costs of some work that does not depend on the size.
func measureAged(t *testing.T, size int) map[cost]int64 {
	a := &agedStore{t: t, clock: newClock(time.UnixMilli(1_800_000_000_000)), mem: vfs.NewMem(), costs: map[cost]int64{}}
	a.mem.SetClock(a.clock.Now)
	a.open()
	a.fillDense(size * 6000)
	early := a.fillLong(size * 100)
	filled := a.clock.Now().UnixMilli()
	a.pass(3*time.Hour, time.Minute)

	a.killAndCountHeap("a store that has run for long")
	a.count("a start after a kill", a.open)
	a.count("the first committed fetch", func() {
		o := oncelog.FetchOptions{Isolation: oncelog.ReadCommitted, BytesMax: 20_000}
		fetched := must(a.s.Fetch(t.Context(), []oncelog.FetchRequest{{TopicPartition: long}}, o))[0]
		check(fetched.Err)
		fetched.Close()
	})
	a.count("the first search by time", func() {
		must(must(a.s.Find(long)).OffsetForTime(early, oncelog.ReadCommitted))
	})
	// A search for the newest record reads the summary of each segment, and must keep nothing else of them.
	must(must(a.s.Find(long)).OffsetForTime(filled, oncelog.ReadCommitted))
	a.killAndCountHeap("a store that has just started")

	a.open()
	check(a.s.Close(t.Context()))
	a.count("a start after a clean stop", a.open)
	a.count("short runs that append", func() {
		for run := range 3 {
			for range run + 1 {
				a.clock.add(time.Millisecond)
				a.add(dense)
			}
			check(a.s.Close(t.Context()))
			a.open()
		}
	})
	check(a.s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Partitions: size * 30, Durability: oncelog.DurabilityOS}))
	a.trickle(1)
	a.pass(time.Hour, time.Minute)
	a.count("a trickle of records", func() { a.trickle(30) })
	a.pass(time.Minute, time.Second)
	a.count("an idle hour", func() { a.pass(time.Hour, 30*time.Second) })
	check(a.s.Close(t.Context()))
	return a.costs
}

// agedStore is a manual store on a simulated clock and disk.
type agedStore struct {
	t     *testing.T
	clock *testClock
	mem   *vfs.Mem
	s     *oncelog.Store

	mu    sync.Mutex // guards all below
	work  string     // that is being counted, or ""
	costs map[cost]int64
}

func (a *agedStore) open() {
	o := oncelog.Options{FS: faultfs.New(a.mem, faultfs.Plan{Hook: a.note}), Now: a.clock.Now, Manual: true, Pread: true,
		MemoryBytes: 2 << 20, JournalBytes: 1 << 20, TailBytes: 1 << 20}
	o.Transactions.StateRecords = 20 // so that the transaction log has reached its limit in both stores
	a.s = must(oncelog.Open("data", o))
}

func (a *agedStore) pass(d, step time.Duration) {
	for range d / step {
		a.clock.add(step)
		a.s.Work(a.t.Context())
	}
}

func (a *agedStore) add(tp oncelog.TopicPartition) {
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(a.clock.Now().UnixMilli(), nil, []byte("x"))
	must(a.s.Append(a.t.Context(), tp, must(w.Finish()), oncelog.AppendOptions{NoWait: true}))
}

func (a *agedStore) fillDense(batches int) {
	check(a.s.CreateTopic(a.t.Context(), dense.Topic, oncelog.TopicConfig{IndexIntervalBytes: 1}))
	for i := range batches {
		a.clock.add(time.Millisecond)
		a.add(dense)
		if i%1000 == 0 {
			a.s.Work(a.t.Context())
		}
	}
}

// fillLong returns the time of the 50th transaction.
func (a *agedStore) fillLong(transactions int) (early int64) {
	ctx := a.t.Context()
	check(a.s.CreateTopic(ctx, long.Topic, oncelog.TopicConfig{SegmentBytes: 16 << 10}))
	p := must(a.s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "id"}))
	for i := range transactions {
		a.pass(time.Second, time.Second)
		if i == 50 {
			early = a.clock.Now().UnixMilli()
		}
		tx := must(p.Begin(ctx))
		must(tx.Send(ctx, long.Topic, oncelog.Message{Value: make([]byte, 1400), Timestamp: a.clock.Now()}))
		check(p.Flush(ctx))
		if i%5 == 3 {
			check(tx.Abort(ctx))
		} else {
			check(tx.Commit(ctx))
		}
	}
	return early
}

// trickle appends one record a second, each to another partition, and waits for their checkpoints.
func (a *agedStore) trickle(records int) {
	for i := range records {
		a.add(partition(i))
		a.pass(time.Second, time.Second)
	}
	a.pass(time.Minute, time.Second)
}

// count records what some work does with the disk.
func (a *agedStore) count(work string, do func()) {
	begin := func(work string) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.work = work
	}
	begin(work)
	do()
	begin("")
}

func (a *agedStore) note(op faultfs.Op) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.work == "":
	case op.Kind == faultfs.Open:
		a.costs[cost{a.work, filesOpened}]++
	case op.Kind == faultfs.Write:
		a.costs[cost{a.work, bytesWritten}] += op.Size
	case op.Kind == faultfs.Read || op.Kind == faultfs.Populate:
		n, err := a.bytesOf(op)
		a.costs[cost{a.work, bytesRead}] += n
		return err
	}
	return nil
}

// bytesOf returns how many bytes of a read count. It leaves out two costs of a start that the size of one segment
// limits: the index files of the active segment, and the zeros of the space that was allocated in advance.
func (a *agedStore) bytesOf(op faultfs.Op) (int64, error) {
	if strings.Contains(op.Name, dense.Topic) && strings.HasSuffix(op.Name, "index") {
		return 0, nil
	}
	content, err := vfs.ReadFile(a.mem, op.Name, 1<<30)
	if err != nil {
		return 0, fmt.Errorf("count the bytes of a read: %w", err)
	}
	written := int64(len(bytes.TrimRight(content, "\x00")))
	if op.Kind == faultfs.Populate {
		return written, nil
	}
	return min(op.Size, max(written-op.Pos, 0)), nil
}

// killAndCountHeap ends the store as a kill does, and records the heap that this frees. Close would change the files,
// which are in the heap too.
func (a *agedStore) killAndCountHeap(work string) {
	with := liveHeap()
	a.s = nil
	freed := with - liveHeap()
	if freed < 16<<10 {
		a.t.Fatalf("%s frees only %d bytes of heap, so something still refers to it", work, freed)
	}
	a.costs[cost{work, bytesOfHeap}] = freed
	a.mem = a.mem.KillClone()
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // The first one only moves the contents of pools aside.
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
