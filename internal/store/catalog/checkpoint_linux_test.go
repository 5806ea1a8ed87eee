package catalog

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/segment"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestCheckpoints_SettleOnceTheyAreRecorded: until then a recovery may cut the batches, and at any
// time the owner of a replica.
func TestCheckpoints_SettleOnceTheyAreRecorded(t *testing.T) {
	for _, replicated := range []bool{false, true} {
		var fails atomic.Bool
		mem := newMem(t)
		mem.SetWindows()
		o := on(faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if fails.Load() && op.Kind == faultfs.Write && strings.Contains(op.Name, "recovery-point") {
				return syscall.EIO
			}
			return nil
		}}))
		o.Files = windowed()
		o.Log.Replicated = replicated
		c := mustOpen(t, o)
		mustCreate(t, c, "a", TopicConfig{})
		mustAppend(t, c, at("a", 0), "one")
		l := c.all()[0].log
		l.AdvanceHighWatermark(1)
		for _, recorded := range []bool{false, true} {
			fails.Store(!recorded)
			if err := c.Checkpoint(t.Context()); (err == nil) != recorded {
				t.Fatal(err)
			}
			f, err := l.Read(0, log.ReadOptions{InPlace: true})
			if err != nil {
				t.Fatal(err)
			}
			if f.Len() == 0 || f.CanSendFile() != (recorded && !replicated) {
				t.Errorf("replicated %t, recorded %t: %d bytes, CanSendFile is %t", replicated, recorded, f.Len(), f.CanSendFile())
			}
			f.Close()
		}
	}
}

// TestCheckpoints_SettleWithRecovery: no append follows that would cause a checkpoint.
func TestCheckpoints_SettleWithRecovery(t *testing.T) {
	mem := newMem(t)
	mem.SetWindows()
	c := mustOpen(t, on(mem))
	mustCreate(t, c, "a", TopicConfig{})
	mustAppend(t, c, at("a", 0), "one")
	o := on(mem.KillClone())
	o.Files = windowed()
	f, err := mustOpen(t, o).all()[0].log.Read(0, log.ReadOptions{InPlace: true})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if !f.CanSendFile() {
		t.Error("the recovered batch cannot be sent from its file")
	}
}

// windowed returns limits with which every read is mapped.
func windowed() *segment.Files {
	return segment.NewFiles(8, 8).WithWindows(segment.WindowLimits{Count: 1, Stride: 1 << 20})
}
