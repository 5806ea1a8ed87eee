package stalls

import (
	"context"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// Each sync of a checkpoint, and of the sealing before it, is blocked until a buffered and an unbuffered append to the
// same partition have returned.
func TestCheckpoint_BlockedSyncHoldsUpNoAppendWithDurabilityOS(t *testing.T) {
	const hangTime = time.Minute // A wait for a mutex ends with no context, and synctest does not see it.
	fsys := faultfs.New(vfs.NewMem(), faultfs.Plan{})
	s, err := oncelog.Open("data", oncelog.Options{FS: fsys, Durability: oncelog.DurabilityOS, SegmentBytes: 4 << 20})
	must(t, err)
	load := oncelog.TopicPartition{Topic: "load"}
	must(t, s.CreateTopic(t.Context(), load.Topic, oncelog.TopicConfig{}))
	batches := []batch.Batch{batchOf(t, 100), batchOf(t, 300<<10)}
	appendBoth := func() {
		for _, b := range batches {
			if _, err := s.Append(t.Context(), load, b, oncelog.AppendOptions{}); err != nil {
				t.Error(err)
			}
		}
	}
	appendBoth() // The first append creates files, and syncs them.

	var mu sync.Mutex
	blocked := map[string]int{} // by the extension of the file
	isOver := false
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind != faultfs.Sync && op.Kind != faultfs.SyncDir {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		if isOver {
			return nil
		}
		blocked[filepath.Ext(op.Name)]++
		done := make(chan struct{})
		go func() {
			defer close(done)
			appendBoth()
		}()
		select {
		case <-done:
		case <-time.After(hangTime):
			t.Errorf("appends wait for the %v of %s", op.Kind, op.Name)
			isOver = true
		}
		return nil
	}})
	for s.Metrics().AppendedBytes < 9<<20 && !t.Failed() {
		appendBoth()
		must(t, owner.Inside(s).Catalog().Checkpoint(t.Context()))
	}
	mu.Lock()
	isOver = true
	mu.Unlock()
	if blocked[".log"] == 0 || len(blocked) < 3 {
		t.Errorf("the blocked syncs were only %v", blocked)
	}
	must(t, s.Close(context.Background()))
}
