package store

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/rig"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// unsyncedLog is the topic a with os durability, whose last segments and their names are not synced.
type unsyncedLog struct {
	o        oncelog.Options
	mem      *vfs.Mem
	synced   int64   // the recovery point
	segments []int64 // the base offsets of those that are not synced, and then the log end
}

// newUnsyncedLog appends synced records, stops the store cleanly, and appends three more segments. With cleaned set,
// the cleaner has rewritten the synced records.
func newUnsyncedLog(t *testing.T, o oncelog.Options, c oncelog.TopicConfig, synced int, cleaned bool) *unsyncedLog {
	ctx, tp := t.Context(), oncelog.TopicPartition{Topic: "a"}
	u := &unsyncedLog{o: o, mem: vfs.NewMem(), synced: int64(synced)}
	u.o.Durability, u.o.Manual = oncelog.DurabilityOS, true
	s := u.open(u.mem)
	c.SegmentBytes = 1500 // four records
	check(s.CreateTopic(ctx, "a", c))
	appendKeyed(t, s, 0, synced, true)
	if cleaned {
		must(s.Compact(ctx, tp, oncelog.CompactOptions{}))
	}
	check(s.Close(ctx))
	s = u.open(u.mem)
	appendKeyed(t, s, u.synced, 12, true)
	l := must(owner.Inside(s).Log(tp))
	check(owner.Inside(l).Unseat()) // This writes the buffer to the segments, without a sync.
	for info := range l.Segments() {
		if info.Base >= u.synced {
			u.segments = append(u.segments, info.Base)
		}
	}
	u.segments = append(u.segments, u.synced+12)
	u.mem = u.mem.KillClone()
	check(s.Close(ctx))
	return u
}

func (u *unsyncedLog) open(mem *vfs.Mem) *oncelog.Store {
	o := u.o
	o.FS = mem
	return must(oncelog.Open("d", o))
}

// The fates of an unsynced segment in a power loss.
const (
	fateWhole   = 'w'
	fateMissing = 'm' // its name is lost
	fateEmpty   = 'e' // its length is lost
	fateZeros   = 'z' // its pages are lost
)

// withFates returns the files with one fate for each unsynced segment, and the offset at which the first one begins
// that is not whole. The machine is still running.
func (u *unsyncedLog) withFates(fates string) (mem *vfs.Mem, end int64) {
	mem, end = u.mem.KillClone(), u.segments[len(fates)]
	if !u.o.Direct { // The write buffer would bring some of the segments back.
		path := filepath.Join("d", wal.BufferFile)
		check(vfs.WriteTemp(mem, path, must(vfs.ReadFile(mem.CrashClone(vfs.CrashOptions{}), path, 1<<20))))
	}
	for i, fate := range fates {
		path := fmt.Sprintf("d/a-0/%020d.log", u.segments[i])
		switch fate {
		case fateWhole:
			continue
		case fateMissing:
			check(mem.Remove(path))
		case fateEmpty:
			check(vfs.WriteTemp(mem, path, nil))
		case fateZeros:
			check(vfs.WriteTemp(mem, path, make([]byte, 1500)))
		}
		end = min(end, u.segments[i])
	}
	return mem, end
}

// wantEnd checks that verify and repair find nothing to do, and that recovery gives a log without a gap that ends
// where the preview of the repair says. It appends several segments, and returns the files after another power loss.
func (u *unsyncedLog) wantEnd(t *testing.T, mem *vfs.Mem, end int64) *vfs.Mem {
	t.Helper()
	if err := rig.Directory(mem, "d", time.Now()).Sound(); err != nil {
		t.Fatal(err)
	}
	report := must(oncelog.Repair(t.Context(), "d", oncelog.RepairOptions{FS: mem}))
	if p := report.Partitions[0]; !report.Sound || p.LogEnd != end {
		t.Fatalf("the preview of a repair ends the log at %d, want %d, and has the steps %+v", p.LogEnd, end, p.Steps)
	}
	s := u.open(mem)
	defer func() { check(s.Close(t.Context())) }()
	if n := int64(len(keyedRecords(t, s))); n != end {
		t.Fatalf("recovery leaves %d records, want %d", n, end)
	}
	appendKeyed(t, s, end, 9, true)
	check(s.Sync(t.Context()))
	return mem.CrashClone(vfs.CrashOptions{})
}

// TestPowerLoss_SegmentLost loses unsynced segments in a power loss, and keeps later ones. The log must end before
// the first loss, for recovery, verify and repair alike.
func TestPowerLoss_SegmentLost(t *testing.T) {
	sample.Slow(t)
	compact := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact}
	for _, c := range []struct {
		name    string
		config  oncelog.TopicConfig
		cleaned bool
	}{{"plain", oncelog.TopicConfig{}, false}, {"compacted", compact, false}, {"cleaned", compact, true}} {
		for _, o := range []oncelog.Options{{Direct: true}, {TailBytes: 256 << 10}} {
			for _, synced := range []int{8, 10} { // at the end of a segment, and in the middle of one
				u := newUnsyncedLog(t, o, c.config, synced, c.cleaned)
				for _, fates := range []string{"mww", "wmw", "mmw", "mwm", "wme", "mee", "wmz", "mew", "wew", "wzw", "zmw", "wwm", "mmm"} {
					t.Run(fmt.Sprintf("%s/direct=%v/synced=%d/%s", c.name, o.Direct, synced, fates), func(t *testing.T) {
						mem, end := u.withFates(fates)
						mem = u.wantEnd(t, mem.CrashClone(vfs.CrashOptions{KeepUnsynced: vfs.KeepAll}), end)
						u.wantEnd(t, mem, end+9)
					})
				}
			}
		}
	}
}

// TestRepair_SegmentRemovedAfterKill removes an unsynced segment while the machine runs. No crash does that, so a
// repair keeps the later records.
func TestRepair_SegmentRemovedAfterKill(t *testing.T) {
	u := newUnsyncedLog(t, oncelog.Options{Direct: true}, oncelog.TopicConfig{}, 8, false)
	mem, _ := u.withFates("wmw")
	p := must(oncelog.Repair(t.Context(), "d", oncelog.RepairOptions{FS: mem})).Partitions[0]
	if p.LostOffsets() != 4 || p.LogEnd != 20 {
		t.Errorf("the repair loses %d offsets and ends the log at %d, want 4 and 20", p.LostOffsets(), p.LogEnd)
	}
}
