package log

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestFailedSync_CheckpointTakesErrorOfLargeBatch: the write-back of a large batch fails, and the sync of a
// checkpoint gets the error. The kernel would let the batch's own sync succeed.
func TestFailedSync_CheckpointTakesErrorOfLargeBatch(t *testing.T) {
	b := newDirectBed(t, Config{})
	mem := b.fs.(*vfs.Mem)
	fsys := faultfs.New(mem, faultfs.Plan{})
	b.o.FS = fsys
	b.backBy(newRoom(t, mem, 8<<20, 8<<20, true))
	small, large := valueOf(100), valueOf(400<<10)
	if _, err := b.l.Append(t.Context(), small, AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := b.l.active.Extend(1 << 20); err != nil {
		t.Fatal(err)
	}
	before, appended, begun := b.l.Frontiers(), make(chan error), false
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if !isSegment(op, faultfs.Sync) || begun {
			return nil
		}
		begun = true
		go func() {
			a, err := b.l.Append(t.Context(), large, AppendOptions{NoWait: true})
			if err == nil {
				err = b.l.Await(t.Context(), a.BaseOffset+1, DurabilityFsync)
			}
			appended <- err
		}()
		f, err := mem.OpenFile(op.Name, os.O_RDWR, 0)
		for head := make([]byte, 8); err == nil && string(head) == "\x00\x00\x00\x00\x00\x00\x00\x00"; time.Sleep(time.Millisecond) {
			_, err = f.ReadAt(head, int64(len(small))) // until the base offset of the large batch is there
		}
		if err == nil {
			f.(vfs.Loser).LoseWriteBack(vfs.CrashOptions{}, syscall.EIO)
		}
		return err
	}})
	if _, err := b.l.Checkpoint(t.Context()); !errors.Is(err, ErrLatched) {
		t.Errorf("the checkpoint returns %v", err)
	}
	if err := <-appended; !errors.Is(err, ErrLatched) {
		t.Errorf("the large batch gets %v", err)
	}
	if after := b.l.Frontiers(); after.LogEnd != before.LogEnd || after.HighWatermark != before.HighWatermark {
		t.Errorf("the frontiers move from %+v to %+v", before, after)
	}
}

// The kernel fails to write the files of a killed process, and no sync takes the errors.
func TestFailedSync_Unreported(t *testing.T) {
	mem := vfs.NewMem()
	appendTwo := func(fsys vfs.FS) *Log {
		l, err := Open("d", Options{FS: fsys})
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if _, err := l.Append(t.Context(), valueOf(100), AppendOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		return l
	}
	killed := appendTwo(mem)
	defer killed.Abandon()
	mem = mem.KillClone()
	mem.LoseWriteBack(vfs.CrashOptions{}, syscall.EIO)
	if _, err := appendTwo(mem).Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	l := appendTwo(mem.CrashClone(vfs.CrashOptions{}))
	defer l.Abandon()
	if end := l.Frontiers().LogEnd; end != 6 {
		t.Errorf("the log ends at %d, want 6", end)
	}
}
