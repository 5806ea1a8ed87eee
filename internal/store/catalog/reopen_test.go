package catalog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/index"
	"github.com/oncelog/oncelog/internal/test/wrapfs"
	"github.com/oncelog/oncelog/internal/vfs"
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

// wantAfterPowerLoss checks that partition a-0 has exactly the first n numbers on the device.
func wantAfterPowerLoss(t *testing.T, mem *vfs.Mem, level log.Durability, n int) {
	t.Helper()
	s := mustOpen(t, stepwise(mem.CrashClone(vfs.CrashOptions{}), level))
	if got := values(t, s, at("a", 0)); !slices.Equal(got, numbers(n)) {
		t.Fatalf("%d records survive a power loss, want %d", len(got), n)
	}
}

// After the failed sync of a segment, each way back stores its records before it gives up their copies, and
// later appends into the same page are stored too.
func TestFailedSync_Segment(t *testing.T) {
	for _, level := range []log.Durability{log.DurabilityFsync, log.DurabilityOS} {
		for _, way := range []string{"reopen", "stop", "kill"} {
			for _, mapped := range []bool{false, true} {
				t.Run(fmt.Sprintf("%v/%s/mapped=%t", level, way, mapped), func(t *testing.T) {
					mem := newMem(t)
					fsys := faultfs.New(mem, faultfs.Plan{})
					o := stepwise(fsys, level)
					o.JournalBytes = 4 << 20 // no checkpoint comes before the one that fails
					s := mustOpen(t, o)
					mustCreate(t, s, "a", TopicConfig{SegmentBytes: 1 << 20})
					mustAppend(t, s, at("a", 0), numbers(200)...)
					fsys.SetPlan(losingSync())
					if err := s.Checkpoint(t.Context()); !errors.Is(err, log.ErrLatched) {
						t.Fatalf("got %v, want %v", err, log.ErrLatched)
					}
					if way == "stop" {
						_ = s.Close(t.Context()) // it reports the failed partition
					}
					if way != "reopen" {
						mem = mem.KillClone()
					}
					if mapped { // as by another process that reads the directory
						mem.SetTuning(vfs.Tuning{PortionBytes: 1 << 30}) // for direct writes
						mapWhole(t, mem, dataDir+"/a-0/00000000000000000000.log")
					}
					if way != "reopen" {
						s = mustOpen(t, stepwise(mem, level))
					} else if err := s.Reopen(t.Context(), at("a", 0)); err != nil {
						t.Fatal(err)
					}
					mustAppend(t, s, at("a", 0), numbers(210)[200:]...)
					mustClose(t, s)
					wantAfterPowerLoss(t, mem, level, 210)
				})
			}
		}
	}
}

// The kernel fails to write the files of a killed process, and no sync takes the errors. They must fail neither the
// next start, nor a later sync of the files.
func TestFailedSync_Unreported(t *testing.T) {
	wrappers := map[string]func(vfs.FS) vfs.FS{
		"plain":   func(fsys vfs.FS) vfs.FS { return fsys },
		"wrapped": wrapfs.Embedding,
	}
	for _, level := range []log.Durability{log.DurabilityFsync, log.DurabilityOS} {
		for name, wrap := range wrappers {
			for _, written := range []int{0, 10, 2000} { // An idle log, one segment, and several.
				t.Run(fmt.Sprintf("%v/%s/%d", level, name, written), func(t *testing.T) {
					mem := newMem(t)
					s := mustOpen(t, stepwise(mem, level))
					mustCreate(t, s, "a", TopicConfig{SegmentBytes: 32 << 10})
					before, all := numbers(10+written), numbers(3000)
					mustAppend(t, s, at("a", 0), before[:10]...)
					if err := s.Checkpoint(t.Context()); err != nil {
						t.Fatal(err)
					}
					mustAppend(t, s, at("a", 0), before[10:]...)
					mem.LoseWriteBack(vfs.CrashOptions{}, syscall.EIO)
					mem = mem.KillClone()

					s = mustOpen(t, stepwise(wrap(mem), level))
					mustAppend(t, s, at("a", 0), all[len(before):]...)
					mustClose(t, s)
					wantAfterPowerLoss(t, mem, level, len(all))
				})
			}
		}
	}
}

func mapWhole(t *testing.T, mem *vfs.Mem, name string) {
	f, err := mem.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	size, _ := f.Size()
	if _, err := f.Map(size, false); err != nil {
		t.Fatal(err)
	}
}

// A stop fails to sync the last entry of a time index. The next one leaves the index of the idle log as it is.
func TestFailedSync_TimeIndex(t *testing.T) {
	for _, partitions := range []int32{1, togetherMin} {
		mem := newMem(t)
		s := mustOpen(t, stepwise(mem, log.DurabilityOS))
		mustCreate(t, s, "a", TopicConfig{Partitions: int(partitions)})
		for i := range partitions {
			mustAppend(t, s, at("a", i), "0")
		}
		mustClose(t, s)
		const name = "a-0/00000000000000000000.timeindex"
		want := content(t, mem, name)
		mustOpen(t, stepwise(mem, log.DurabilityOS))
		mem = mem.KillClone()
		put(t, mem, name, strings.Repeat("\x00", len(want)))
		f, err := mem.OpenFile(dataDir+"/"+name, os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt([]byte(want), 0)
		}
		if err != nil {
			t.Fatal(err)
		}
		f.(vfs.Loser).LoseSync(vfs.CrashOptions{})
		mustClose(t, mustOpen(t, stepwise(mem, log.DurabilityOS)))
		if got := content(t, mem.CrashClone(vfs.CrashOptions{}), name); got != want || len(want) != index.TimeEntrySize {
			t.Errorf("%d partitions: the device has the index %q, want %q", partitions, got, want)
		}
	}
}
