package sim

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/basics/wait"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/txn"
)

var (
	fullPartitions = flag.Int("full.partitions", 0, "partitions of every history of TestFullDisk; 0 lets the seed choose")
	fullSeeds      = flag.Int("full.seeds", sample.Size(64, 16), "number of histories of TestFullDisk")
)

// fullStop is a way in which a store stops.
type fullStop struct {
	name       string
	losesCache bool
	stop       func(*fullHistory)
}

var fullStops = []fullStop{
	{"close", false, func(h *fullHistory) { h.must("close", h.store.Close(h.t.Context())) }},
	{"failed close", false, func(h *fullHistory) {
		_ = h.store.Close(wait.Spent())
		synctest.Wait()
	}},
	{"kill", false, func(h *fullHistory) { h.disk = h.disk.KillClone() }},
	{"power loss", true, func(h *fullHistory) {
		h.disk = h.disk.CrashClone(vfs.CrashOptions{Rand: h.rng, KeepUnsynced: float64(h.rng.IntN(3)) / 2, Tear: true})
		// The model can bring back blocks that another file has taken since, which no disk can.
		if _, capacity := h.disk.Space("data"); h.disk.Used() > capacity && capacity > 0 {
			h.disk.SetCapacity(h.disk.Used() + 64<<10)
		}
	}},
}

// A store with many partitions and a small reserve fills its disk with transactions. It then stops and starts twice,
// serves what it has acknowledged, and deletes a topic. The store runs its goroutines, so a seed fixes only the choices.
func TestFullDisk(t *testing.T) {
	sample.Slow(t)
	for seed := range *fullSeeds {
		first := fullStops[seed%len(fullStops)]
		level := []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS}[seed/len(fullStops)%2]
		t.Run(fmt.Sprintf("%d %s %v", seed, first.name, level), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newFullHistory(t, uint64(seed), level)
				h.fill()
				for _, s := range []fullStop{first, fullStops[h.rng.IntN(len(fullStops))]} {
					h.restart(s)
				}
				h.free()
			})
		})
	}
}

// fullHistory is a store on a small disk, and the model of its topic "many". Each transaction writes its number to all
// partitions.
type fullHistory struct {
	t          *testing.T
	rng        *rand.Rand
	disk       *vfs.Mem
	options    oncelog.Options
	store      *oncelog.Store // nil while it is stopped
	partitions int
	valueBytes int

	begun     int          // transactions so far
	committed map[int]bool // acknowledged, and not lost to a power loss
	possible  map[int]bool // Commit was called
	synced    map[int]bool // survives a power loss
}

func newFullHistory(t *testing.T, seed uint64, level oncelog.Durability) *fullHistory {
	rng := rand.New(rand.NewPCG(seed, 76))
	h := &fullHistory{t: t, rng: rng, disk: vfs.NewMem(), committed: map[int]bool{}, possible: map[int]bool{}}
	h.partitions = []int{1, 60, 150, 150}[rng.IntN(4)]
	if *fullPartitions > 0 {
		h.partitions = *fullPartitions
	}
	h.valueBytes = []int{4_000, 12_000, 40_000}[rng.IntN(3)]
	h.options = oncelog.Options{Durability: level, JournalBytes: 256 << 10, TailBytes: 1 << 20, ProducerExpiration: time.Hour}
	if *fullPartitions > 1000 {
		h.options.JournalBytes, h.options.TailBytes = 0, 0
	}
	t.Logf("%d partitions, values of %d bytes", h.partitions, h.valueBytes)
	t.Cleanup(h.discard)
	h.open()
	ctx := t.Context()
	many := oncelog.TopicConfig{Partitions: h.partitions, SegmentBytes: []int64{0, 64 << 10}[rng.IntN(2)]}
	h.must("create", h.store.CreateTopic(ctx, "many", many))
	h.must("create", h.store.CreateTopic(ctx, "ballast", oncelog.TopicConfig{}))
	for range 8 + h.partitions/50 {
		h.must("append", h.addBallast(200_000))
	}
	h.must("commit", h.transact(100, true))
	if rng.IntN(2) == 0 { // The partitions then have derived files, which become outdated.
		h.restart(fullStops[0])
	}
	h.must("sync", h.store.Sync(ctx))
	h.synced = maps.Clone(h.committed)
	return h
}

func (h *fullHistory) must(what string, err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("%s: %.600v", what, err)
	}
}

func (h *fullHistory) open() {
	h.t.Helper()
	h.options.FS = h.disk
	store, err := oncelog.Open("data", h.options)
	h.must("open", err)
	h.store = store
}

// discard ends the goroutines of the store, whose result no longer counts.
func (h *fullHistory) discard() {
	if h.store != nil {
		_ = h.store.Close(context.Background())
		h.store = nil
	}
}

func (h *fullHistory) append(ctx context.Context, tp oncelog.TopicPartition, header batch.BuilderOptions, size int, o oncelog.AppendOptions) error {
	var b batch.Builder
	b.Reset(nil, header)
	b.Add(time.Now().UnixMilli(), fmt.Append(nil, h.begun), make([]byte, size))
	raw, err := b.Finish()
	h.must("build a batch", err)
	_, err = h.store.Append(ctx, tp, raw, o)
	return err
}

func (h *fullHistory) addBallast(size int) error {
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Second)
	defer cancel()
	return h.append(ctx, oncelog.TopicPartition{Topic: "ballast"}, batch.Plain, size, oncelog.AppendOptions{})
}

// transact commits or aborts one transaction. After an error it may still be ongoing.
func (h *fullHistory) transact(size int, commit bool) error {
	const id = "writer"
	ctx, cancel := context.WithTimeout(h.t.Context(), 3*time.Second)
	defer cancel()
	coordinator := h.store.Transactions()
	p, err := coordinator.InitProducerID(ctx, id, txn.InitOptions{Wait: true})
	if err != nil {
		return err
	}
	var all []oncelog.TopicPartition
	for i := range h.partitions {
		all = append(all, oncelog.TopicPartition{Topic: "many", Index: int32(i)})
	}
	if err := coordinator.AddPartitions(ctx, id, p, all); err != nil {
		return err
	}
	h.begun++
	header := batch.BuilderOptions{Producer: p, Transactional: true}
	for i, tp := range all {
		o := oncelog.AppendOptions{TransactionalID: id, NoWait: i < len(all)-1}
		if err := h.append(ctx, tp, header, size, o); err != nil {
			return err
		}
	}
	h.possible[h.begun] = commit
	if _, err = coordinator.End(ctx, id, p, txn.EndOptions{Commit: commit}); err != nil {
		return err
	}
	h.committed[h.begun] = commit
	return owner.Inside(coordinator).Settle(ctx, id)
}

// fill writes until the disk takes nothing more.
func (h *fullHistory) fill() {
	const claimBytes = 32 << 10
	h.disk.SetCapacity(h.disk.Used() + int64(h.partitions*max(3*h.valueBytes, claimBytes)+h.rng.IntN(100_000)))
	for n := 0; h.transact(h.valueBytes, n%2 == 1) == nil; n++ {
	}
	for size := 100_000; size > 100; {
		if h.addBallast(size) != nil {
			size /= 4
		}
	}
	if m := h.store.Metrics(); m.NoSpace == 0 {
		h.t.Fatal("the disk has not run full")
	}
	// After 36 seconds the idle times are due, and after a minute the checkpoints and the transaction's timeout.
	time.Sleep([]time.Duration{0, 2 * time.Second, 40 * time.Second, 70 * time.Second}[h.rng.IntN(4)])
}

// restart stops the store, starts it and compares it with the model.
func (h *fullHistory) restart(s fullStop) {
	h.t.Log(s.name)
	s.stop(h)
	h.discard()
	isUnordered := s.losesCache && h.options.Durability == oncelog.DurabilityOS
	if isUnordered {
		h.committed = maps.Clone(h.synced)
	}
	h.open()
	h.check()
}

// check reads the topic. Each partition must have all committed transactions, and no aborted one.
func (h *fullHistory) check() {
	r, err := h.store.NewReader(oncelog.ReaderOptions{Topic: "many", Isolation: oncelog.ReadCommitted})
	h.must("new reader", err)
	defer r.Close()
	found := map[string]int{}
	h.must("read", r.Scan(h.t.Context(), func(record *oncelog.Record) error {
		found[string(record.Key)]++
		return nil
	}))
	for n := 1; n <= h.begun; n++ {
		count := found[fmt.Sprint(n)]
		if h.committed[n] && count != h.partitions {
			h.t.Fatalf("transaction %d was committed, and %d of %d partitions have it", n, count, h.partitions)
		}
		if !h.possible[n] && count > 0 {
			h.t.Fatalf("transaction %d was not committed, and %d partitions have it", n, count)
		}
	}
}

// free deletes a topic, which must make room for more records. With enough space, the next stop is then a clean one.
func (h *fullHistory) free() {
	ctx := h.t.Context()
	h.must("delete", h.store.DeleteTopic(ctx, "ballast"))
	if _, err := h.disk.Stat("data/ballast-0"); err == nil {
		h.t.Fatal("the deleted topic still has its files")
	}
	entries, err := h.disk.ReadDir("data")
	h.must("list", err)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), "-delete") {
			h.t.Fatalf("%s was not removed", e.Name())
		}
	}
	h.disk.SetCapacity(0)
	time.Sleep(2 * time.Second)
	h.must("commit", h.transact(100, true))
	h.must("close", h.store.Close(ctx))
	_, err = h.disk.Stat("data/" + checkpoint.CleanShutdownFile)
	h.must("find the clean-shutdown marker", err)
	h.discard()
	h.open()
	h.check()
}
