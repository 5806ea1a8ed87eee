package clitest

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

var inUseRuns = flag.Int("in-use.runs", 40, "how often each command reads each kind of directory in use")

// Locked is a file system in which every lock file is held by another process.
type Locked struct{ *faultfs.FS }

// Holder implements vfs.Holder.
func (Locked) Holder(string) string { return "process 1" }

// WhileInUse calls read many times with a file system whose log directory "data" belongs to an open
// store. Between the operations of read the store appends to the topic t, rolls, checkpoints, deletes
// records, compacts and erases. Nothing in the directory is damaged. read returns what was wrong.
func WhileInUse(t *testing.T, read func(t *testing.T, fsys vfs.FS) error) {
	for _, level := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		t.Run(level.String(), func(t *testing.T) {
			s := newBusyStore(t, level)
			for run := range *inUseRuns {
				var mu sync.Mutex
				var done []string
				hook := func(op faultfs.Op) error {
					mu.Lock()
					defer mu.Unlock()
					if len(done) < 3 && s.random.IntN(25) == 0 {
						done = append(done, fmt.Sprintf("%s before %v of %s", s.step(), op.Kind, op.Name))
					}
					return nil
				}
				if err := read(t, Locked{faultfs.New(s.mem, faultfs.Plan{Hook: hook})}); err != nil {
					t.Errorf("run %d, with %s: %v", run, strings.Join(done, "; "), err)
				}
			}
		})
	}
}

// busyStore is the store of WhileInUse.
type busyStore struct {
	*oncelog.Store
	t      *testing.T
	mem    *vfs.Mem
	random *rand.Rand
}

func newBusyStore(t *testing.T, level oncelog.Durability) *busyStore {
	s := &busyStore{t: t, mem: vfs.NewMem(), random: rand.New(rand.NewPCG(1, uint64(level)))}
	var err error
	s.Store, err = oncelog.Open("data", oncelog.Options{FS: s.mem, Manual: true, MemoryBytes: 4 << 20, JournalBytes: 1 << 20, TailBytes: 2 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.check(s.Close(context.Background())) })
	s.check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete | oncelog.CleanupCompact, Durability: level, SegmentBytes: 400 << 10}))
	s.step()
	return s
}

func (s *busyStore) check(err error) {
	if err != nil {
		s.t.Errorf("the store in use: %v", err)
	}
}

// step appends some batches and then changes the log in one more way, which it returns.
func (s *busyStore) step() string {
	ctx, tp := s.t.Context(), oncelog.TopicPartition{Topic: "t"}
	for range 1 + s.random.IntN(12) {
		var b batch.Builder
		b.Reset(nil, batch.Plain)
		b.Add(time.Now().UnixMilli(), []byte{byte(s.random.IntN(8))}, []byte(strings.Repeat("v", s.random.IntN([...]int{100, 60 << 10, 60 << 10, 130 << 10}[s.random.IntN(4)]))))
		raw, err := b.Finish()
		if s.check(err); err == nil {
			_, err = s.Append(ctx, tp, raw, oncelog.AppendOptions{})
			s.check(err)
		}
	}
	p, err := s.Find(tp)
	s.check(err)
	what := "appends"
	switch s.random.IntN(4) {
	case 0:
		f, err := p.Offsets()
		s.check(err)
		_, err = p.DeleteRecords(ctx, max(f.HighWatermark-s.random.Int64N(6), f.LogStart))
		s.check(err)
		what = "DeleteRecords"
	case 1:
		_, err := s.Compact(ctx, tp, oncelog.CompactOptions{Active: s.random.IntN(2) == 0})
		s.check(err)
		what = "compaction"
	}
	s.Work(ctx)
	return what
}
