package dump

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestDump_CrashedSwap: whatever a crash leaves of a compaction, either the old or the new batches
// are printed, once.
func TestDump_CrashedSwap(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mem, tp := vfs.NewMem(), oncelog.TopicPartition{Topic: "t"}
	faults := faultfs.New(mem, faultfs.Plan{})
	s, err := oncelog.Open("d", oncelog.Options{FS: faults, Direct: true})
	must(err)
	defer s.Close(t.Context())
	must(s.CreateTopic(t.Context(), tp.Topic, oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}))
	l, err := owner.Inside(s).Log(tp)
	must(err)
	for i := range 6 {
		_, err := s.Append(t.Context(), tp, keyed(t, fmt.Sprint(i%2)), oncelog.AppendOptions{})
		if must(err); i%2 == 1 {
			must(l.Roll())
		}
	}
	_, err = l.Checkpoint(t.Context())
	must(err)
	var mu sync.Mutex
	var left []*vfs.Mem
	random := rand.New(rand.NewPCG(1, 1))
	faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == faultfs.SyncDir || op.Kind == faultfs.Sync || op.Kind == faultfs.Remove {
			left = append(left, mem.KillClone(), mem.CrashClone(vfs.CrashOptions{Rand: random, KeepUnsynced: 0.5, Dirs: vfs.DirOrderSubset}))
		}
		return nil
	}})
	_, err = s.Compact(t.Context(), tp, oncelog.CompactOptions{})
	must(err)
	must(s.Close(t.Context()))
	seen := map[int]bool{}
	for i, mem := range left {
		kinds, stderr, err := dumpIn(t, mem, "d/t-0")
		if n := len(kinds["batch"]); err != nil || n != 6 && n != 2 {
			t.Fatalf("crash %d: %d batches, %v\n%s", i, n, err, stderr)
		}
		seen[len(kinds["batch"])] = true
	}
	if len(seen) != 2 {
		t.Fatalf("all crashes leave %v batches", seen)
	}
}

func keyed(t *testing.T, key string) batch.Batch {
	var b batch.Builder
	b.Reset(nil, batch.Plain)
	b.Add(1, []byte(key), []byte("value"))
	raw, err := b.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return raw
}
