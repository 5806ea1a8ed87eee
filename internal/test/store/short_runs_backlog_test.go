package store

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// Backlogs that are too large for the overdue work of one Close.

// backlogRate lets the cleaner read and write 100 kB in the five seconds of a Close.
const backlogRate = 20_000

// slowStore is a store whose cleaner is slow. It has a model of its compacted topics.
type slowStore struct {
	t      *testing.T
	o      oncelog.Options
	mem    *vfs.Mem
	tables map[string]map[string]string

	mu   sync.Mutex
	left []string // the work that the last Close has reported
}

func newSlowStore(t *testing.T) *slowStore {
	b := &slowStore{t: t, mem: vfs.NewMem(), tables: map[string]map[string]string{}}
	b.o = oncelog.Options{FS: b.mem, Pread: true, MemoryBytes: 4 << 20, JournalBytes: 1 << 20}
	b.o.Compaction = oncelog.CompactionOptions{MapBytes: 1 << 16, BytesPerSecond: backlogRate}
	b.o.Events = func(e oncelog.Event) {
		b.mu.Lock()
		defer b.mu.Unlock()
		if e.Kind == oncelog.EventMaintenanceFailed || e.Kind == oncelog.EventCompactionFailed {
			b.left = append(b.left, e.File)
		}
	}
	b.prepare(func(s *oncelog.Store) { check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{})) })
	return b
}

// prepare opens the store without overdue work, and without a limit for Compact.
func (b *slowStore) prepare(do func(*oncelog.Store)) {
	o := b.o
	o.FS, o.Manual = b.mem, false
	o.RetentionInterval = 48 * time.Hour
	o.Compaction.BytesPerSecond = -1
	s := must(oncelog.Open("data", o))
	do(s)
	check(s.Close(b.t.Context()))
}

// create creates a compacted topic.
func (b *slowStore) create(s *oncelog.Store, topic string, segmentBytes int64) {
	check(s.CreateTopic(b.t.Context(), topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact, SegmentBytes: segmentBytes, TombstoneAge: time.Millisecond}))
	b.tables[topic] = map[string]string{}
}

// write writes n records of 1 kB in transactions of three. Every fifth is aborted, and every seventh record is a tombstone.
func (b *slowStore) write(s *oncelog.Store, topic string, n int, key func(int) int) {
	ctx := b.t.Context()
	p := must(s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "id", Linger: -1}))
	for i := 0; i < n; i += 3 {
		tx, commits := must(p.Begin(ctx)), i%15 != 0
		for j := i; j < i+3; j++ {
			k, v := fmt.Sprint(key(j)), fmt.Sprintf("%1000d", n+j)
			m := message(k, v)
			if j%7 == 0 {
				m.Value, v = nil, ""
			}
			must(tx.Send(ctx, topic, m))
			if commits {
				b.tables[topic][k] = v
			}
		}
		if commits {
			check(tx.Commit(ctx))
		} else {
			check(tx.Abort(ctx))
		}
	}
	check(p.Close(ctx))
}

// run is a program that appends a record, lasts for a time, and ends. It returns what Close has left, and its duration.
func (b *slowStore) run(lasts time.Duration) (left string, took time.Duration) {
	s := must(oncelog.Open("data", b.o))
	mustAppend(b.t, s, partition(0), "x")
	time.Sleep(lasts)
	ctx, cancel := context.WithTimeout(b.t.Context(), 10*time.Second) // With Manual, only this limits the work.
	defer cancel()
	b.left = nil
	began := time.Now()
	check(s.Close(ctx))
	if took = time.Since(began); took > 5200*time.Millisecond {
		b.t.Errorf("Close has taken %v", took)
	}
	return strings.Join(b.left, " "), took
}

// inspect compares a topic with its model, and returns its size.
func (b *slowStore) inspect(topic string) int64 {
	b.t.Helper()
	s := must(oncelog.Open("data", oncelog.Options{FS: b.mem, ReadOnly: true}))
	defer s.Close(b.t.Context())
	got, want := map[string]string{}, b.tables[topic]
	check(s.ReadTopic(b.t.Context(), topic, func(r *oncelog.Record) error {
		got[string(r.Key)] = string(r.Value)
		return nil
	}))
	for _, key := range slices.Concat(slices.Collect(maps.Keys(got)), slices.Collect(maps.Keys(want))) {
		if got[key] != want[key] {
			b.t.Fatalf("key %s has the value %q, want %q", key, strings.TrimSpace(got[key]), strings.TrimSpace(want[key]))
		}
	}
	return must(must(s.Find(oncelog.TopicPartition{Topic: topic})).Metrics()).Bytes
}

func fewKeys(i int) int { return i % 10 }

func TestShortRun_BacklogShrinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSlowStore(t)
		b.prepare(func(s *oncelog.Store) {
			b.create(s, "large", 5000)
			b.create(s, "small", 5000)
			b.write(s, "large", 150, fewKeys)
			b.write(s, "small", 15, func(int) int { return 0 })
		})
		size, small := b.inspect("large"), b.inspect("small")
		for run := 1; ; run++ {
			left, _ := b.run(0)
			before := size
			size = b.inspect("large")
			if size > before-10_000 || b.inspect("small") > small/2 {
				b.t.Fatalf("run %d takes the large topic from %d to %d bytes, and leaves %d of the small one", run, before, size, b.inspect("small"))
			}
			if left != "compaction" {
				if run == 1 || left != "" {
					b.t.Errorf("run %d reports %q", run, left)
				}
				return
			}
		}
	})
}

// The first look begins after 15 seconds, and is still mapping keys when the program ends.
func TestShortRun_CloseEndsALookInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSlowStore(t)
		b.prepare(func(s *oncelog.Store) {
			b.create(s, "large", 5000)
			b.write(s, "large", 400, fewKeys)
		})
		before := b.inspect("large")
		left, _ := b.run(21 * time.Second)
		if after := b.inspect("large"); after > before-50_000 || left != "compaction" {
			t.Errorf("%d of %d bytes are left, and Close reports %q", after, before, left)
		}
		b.prepare(func(s *oncelog.Store) {
			if status := must(s.Compaction(oncelog.TopicPartition{Topic: "large"})); status.CleanTo == 0 {
				t.Error("the next run begins again at offset 0")
			}
		})
	})
}

// No round can end, because reading the clean part takes longer than Close may.
func TestShortRun_LargeCleanPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSlowStore(t)
		tp := oncelog.TopicPartition{Topic: "large"}
		compact := func(s *oncelog.Store) { must(s.Compact(b.t.Context(), tp, oncelog.CompactOptions{})) }
		rng := rand.New(rand.NewPCG(1, 2))
		b.prepare(func(s *oncelog.Store) {
			b.create(s, tp.Topic, 5000)
			b.write(s, tp.Topic, 200, func(i int) int { return i })
			compact(s)
			b.write(s, tp.Topic, 300, func(int) int { return rng.IntN(30) })
		})
		before := b.inspect(tp.Topic)
		// The cleaner chooses its segments at random, so a single run may find nothing to remove.
		for run := 1; b.inspect(tp.Topic) > before-100_000; run++ {
			if left, _ := b.run(0); run == 100 || (run == 1 && left != "compaction") {
				b.t.Fatalf("run %d leaves %d of %d bytes, and reports %q", run, b.inspect(tp.Topic), before, left)
			}
		}
		(&erasing{t: t, mem: b.mem}).checkErased(nil) // It verifies the directory.
		for range 3 {                                 // Tombstones and markers get their horizons, and go.
			b.prepare(compact)
			b.inspect(tp.Topic)
			time.Sleep(time.Second)
		}
	})
}

// fillSteps gives both erasure and compaction a segment that takes too long, and one that does not.
func (b *slowStore) fillSteps(records, valueBytes int) {
	b.prepare(func(s *oncelog.Store) {
		ctx := b.t.Context()
		b.create(s, "small", 5000)
		b.write(s, "small", 15, func(int) int { return 0 })
		b.create(s, "large", int64(records*valueBytes))
		check(s.CreateTopic(ctx, "deleted", oncelog.TopicConfig{Partitions: 2}))
		p := newProducer(b.t, s, oncelog.ProducerOptions{Linger: -1})
		for i := range int32(2) {
			tp := oncelog.TopicPartition{Topic: "deleted", Index: i}
			must(p.SendTo(ctx, tp, message("", []string{"old", secret}[i])))
		}
		value := strings.Repeat("x", valueBytes)
		for range records {
			must(p.Send(ctx, "large", message("k", value)))
			must(p.SendTo(ctx, oncelog.TopicPartition{Topic: "deleted"}, message("", value)))
		}
		check(p.Flush(ctx))
		for i := range int32(2) {
			must(must(s.Find(oncelog.TopicPartition{Topic: "deleted", Index: i})).DeleteRecords(ctx, 1))
		}
	})
}

func (b *slowStore) wantOnlySmallSteps() {
	b.t.Helper()
	small := b.inspect("small")
	if left, took := b.run(0); left != "erasure compaction" || took > 4500*time.Millisecond {
		b.t.Errorf("after %v, Close reports %q", took, left)
	}
	if size := b.inspect("small"); size > small/2 {
		b.t.Errorf("%d of %d bytes of the small topic are left", size, small)
	}
	if files := (&erasing{t: b.t, mem: b.mem}).holding("data"); files != nil {
		b.t.Errorf("the small segment was not erased: %v", files)
	}
}

func TestShortRun_SkipsStepsThatCannotEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSlowStore(t)
		b.fillSteps(20, 10_000)
		b.wantOnlySmallSteps()
	})
}

// With Options.Manual no limit applies, so the cleaner has to measure its rate.
func TestShortRun_SlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSlowStore(t)
		b.fillSteps(16, 500_000)
		b.o.Manual = true // No other goroutine waits for a lock while the disk sleeps.
		b.o.FS = faultfs.New(b.mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Read && strings.HasSuffix(op.Name, ".log") {
				time.Sleep(time.Duration(op.Size) * time.Second / 2e6)
			}
			return nil
		}})
		b.wantOnlySmallSteps()
	})
}
