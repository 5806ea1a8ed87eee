package upkeep

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// A repair may raise the recovery point over segments that it does not change. Their batches may be in the
// page cache only, and must be on the device afterwards.
func TestRepair_StoresWhatASyncHasLost(t *testing.T) {
	d := &directory{T: t, mem: vfs.NewMem(), tp: oncelog.TopicPartition{Topic: "t"}}
	fsys := faultfs.New(d.mem, faultfs.Plan{})
	o := oncelog.Options{FS: fsys, Manual: true, TailBytes: 256 << 10, Durability: oncelog.DurabilityOS}
	s, err := oncelog.Open(dir, o)
	d.ok(err)
	d.ok(s.CreateTopic(t.Context(), d.tp.Topic, oncelog.TopicConfig{SegmentBytes: 1 << 20}))
	write := func(batches int) {
		for range batches {
			var build batch.Builder
			build.Reset(nil, batch.Plain)
			build.Add(4e12, nil, []byte(strings.Repeat("v", 70_000)))
			b, err := build.Finish()
			d.ok(err)
			_, err = s.Append(t.Context(), d.tp, b, oncelog.AppendOptions{})
			d.ok(err)
		}
	}
	write(16)
	d.ok(s.Close(t.Context()))
	s, err = oncelog.Open(dir, o)
	d.ok(err)
	write(8)
	fsys.SetPlan(faultfs.LoseSyncNth(0, nil))
	if s.Sync(t.Context()) == nil {
		t.Fatal("the sync has not failed")
	}
	d.mem = d.mem.KillClone()
	f, err := d.mem.OpenFile(d.path("00000000000000000000.log"), os.O_RDWR, 0)
	d.ok(err)
	_, err = f.WriteAt([]byte("damage"), 3000)
	d.ok(errors.Join(err, f.Sync(), f.Close()))
	d.mem.LoseWriteBack(vfs.CrashOptions{}, syscall.EIO) // Errors that no sync has taken must not stop the repair.

	_, err = oncelog.Repair(t.Context(), dir, oncelog.RepairOptions{FS: d.mem, Apply: true})
	d.ok(err)
	after, err := oncelog.Repair(t.Context(), dir, oncelog.RepairOptions{FS: d.mem.CrashClone(vfs.CrashOptions{})})
	if d.ok(err); after.Needed() || after.Partitions[0].LogEnd != 24 {
		t.Errorf("after a power loss: %+v", after.Partitions)
	}
}
