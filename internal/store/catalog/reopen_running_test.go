package catalog

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestReopen_KeepsAnAppendThatWasRunning lets a log fail while an append is creating the next segment. The append
// continues at each step of Reopen. If it is acknowledged, the new log must have its record.
func TestReopen_KeepsAnAppendThatWasRunning(t *testing.T) {
	for _, level := range []log.Durability{log.DurabilityOS, log.DurabilityFsync} {
		if *direct && level == log.DurabilityFsync {
			continue // Each append has synced the segment, so the checkpoint has no sync that could fail.
		}
		for step, more := 0, true; more && !t.Failed(); step++ {
			synctest.Test(t, func(t *testing.T) { more = reopenDuringAppend(t, level, step) })
		}
	}
}

// reopenDuringAppend lets the append continue before a given operation of Reopen. It returns false if Reopen has
// waited for the append before that operation.
func reopenDuringAppend(t *testing.T, level log.Durability, step int) (reached bool) {
	disk := faultfs.New(newMem(t), faultfs.Plan{})
	c := mustOpen(t, on(disk))
	tp := at("t", 0)
	mustCreate(t, c, tp.Topic, TopicConfig{Durability: level})
	first, second := strings.Repeat("a", 2500), strings.Repeat("b", 2500)
	mustAppend(t, c, tp, first)
	old, err := c.Partition(tp)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait()

	// The append hangs in its roll, and a checkpoint fails meanwhile.
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	var hangs atomic.Bool
	disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		creates := op.Kind == faultfs.Rename || (op.Kind == faultfs.Open && op.Flag&os.O_CREATE != 0)
		if creates && !hangs.Swap(true) {
			<-released
		}
		if op.Kind == faultfs.Sync && strings.HasSuffix(op.Name, "00.log") {
			return syscall.EIO
		}
		return nil
	}})
	appended := make(chan error, 1)
	go func() {
		_, err := old.Append(context.Background(), record(second), log.AppendOptions{})
		appended <- err
	}()
	synctest.Wait()
	if _, err := old.Checkpoint(t.Context()); err == nil || old.Failed() == nil || len(appended) > 0 {
		t.Fatalf("%v: the log has not failed during the append; the checkpoint returned %v", level, err)
	}

	var hasWaited, wasReached atomic.Bool
	timer := time.AfterFunc(50*time.Millisecond, func() {
		hasWaited.Store(true)
		release()
	})
	defer timer.Stop()
	disk.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.N == step && !hasWaited.Load() {
			wasReached.Store(true)
			release()
			time.Sleep(10 * time.Millisecond)
		}
		return nil
	}})
	if err := c.Reopen(t.Context(), tp); err != nil {
		t.Fatal(err)
	}
	err = <-appended
	got := values(t, c, tp)
	if !slices.Contains(got, first) || (err == nil && !slices.Contains(got, second)) {
		t.Errorf("%v, step %d: the append returned %v, and the log has %d records", level, step, err, len(got))
	}
	return wasReached.Load()
}
