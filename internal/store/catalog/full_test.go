package catalog

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// copyRoom is how much space a full copy-on-write device has for overwritten blocks once the
// reserve is gone: a little more than the size of the journal.
const copyRoom = wal.JournalBytesMin + 64<<10

// copied makes writes to segments fail when that space is used up. As on btrfs a sync returns
// none of it, since the old blocks were allocated together with others.
func copied(op faultfs.Op, room *int64) error {
	if op.Kind != faultfs.Write || !strings.HasSuffix(op.Name, ".log") {
		return nil
	}
	if *room -= op.Size; *room < 0 {
		return syscall.ENOSPC
	}
	return nil
}

// A copy-on-write device is full when the store dies. The next opening would need more than
// the reserve to write again what it checks, and does not do it. It may be killed at any
// operation. Once there is space, the logs survive a power loss.
func TestFullDevice_RecoveryOfCopiedBlocks(t *testing.T) {
	if *direct {
		t.Skip("there is no write buffer")
	}
	mem := newMem(t)
	mem.SetCopyOnWrite(true)
	c := mustOpen(t, on(mem))
	want := map[string][]string{}
	const batches = 150
	size := int64(len(record(strings.Repeat("v", 4003)))) * batches // the segments have no room left
	for _, name := range []string{"a", "b", "c"} {
		mustCreate(t, c, name, TopicConfig{Durability: log.DurabilityOS, SegmentBytes: size})
		for i := range batches {
			v := fmt.Sprintf("%03d%s", i, strings.Repeat(name, 4000))
			mustAppend(t, c, at(name, 0), v)
			want[name] = append(want[name], v)
		}
		l, err := c.Partition(at(name, 0))
		if err == nil {
			err = l.Sync(t.Context()) // otherwise the device has no blocks to copy
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	killed := mem.KillClone()
	mustClose(t, c)
	killed.SetCapacity(killed.Used())
	holds := func(c *Catalog, when string) {
		t.Helper()
		for name, all := range want {
			if got := values(t, c, at(name, 0)); !slices.Equal(got, all) {
				t.Fatalf("%s: %s has %d records, want %d", when, name, len(got), len(all))
			}
		}
	}
	for crash, done := 0, false; !done; crash += 11 {
		fsys := killed.KillClone()
		left, room := crash, int64(copyRoom)
		var mu sync.Mutex // partitions are opened side by side
		first, err := Open(on(faultfs.New(fsys, faultfs.Plan{Hook: func(op faultfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if left--; left < 0 {
				return syscall.EIO
			}
			return copied(op, &room)
		}})))
		if err != nil && left >= 0 {
			t.Fatalf("without a crash: %v", err)
		}
		done = err == nil && left >= 0
		died := fsys.KillClone()
		if err == nil {
			_ = first.Close(t.Context()) // it was killed
		}
		again, err := Open(on(died))
		if err != nil {
			t.Fatalf("crash at operation %d: %v", crash, err)
		}
		holds(again, fmt.Sprintf("crash at operation %d", crash))
		_ = again.Close(t.Context()) // may find no space
	}

	again := mustOpen(t, on(killed))
	if err := again.DeleteTopic(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	delete(want, "c")
	takesAgain(t, again, "a")
	want["a"] = append(want["a"], "after the shortage")
	if err := again.checkpointAll(t.Context(), again.serving()); err != nil {
		t.Fatal(err)
	}
	lost := killed.CrashClone(vfs.CrashOptions{})
	mustClose(t, again)
	again = mustOpen(t, on(lost))
	holds(again, "power loss")
	mustClose(t, again)
}

// Preparing a partition for its removal takes some space, above all after a crash. On a full device, a pass
// must free some before it has spent all that the reserve has released.
func TestFullDevice_RetentionOfManyPartitions(t *testing.T) {
	sample.Slow(t)
	const partitions = 200
	for name, config := range map[string]TopicConfig{"by age": {RetentionAge: time.Millisecond}, "by size": {RetentionBytes: 1}} {
		t.Run(name, func(t *testing.T) {
			mem := newMem(t)
			o := on(mem)
			o.Manual, o.JournalBytes = true, 256<<10
			c := mustOpen(t, o)
			config.Partitions, config.SegmentBytes, config.Cleanup = partitions, 32<<10, CleanupDelete
			mustCreate(t, c, "t", config)
			value := strings.Repeat("x", 20_000)
			for i := range int32(partitions) {
				mustAppend(t, c, at("t", i), value, value)
			}
			mem = mem.KillClone()
			o.Log.FS = mem
			c = mustOpen(t, o)
			mem.SetCapacity(mem.Used())
			for c.reserve.GiveUp() {
			}
			c.retain(t.Context())
			kept := 0
			for _, p := range c.serving() {
				if p.log.Frontiers().LogStart == 0 {
					kept++
				}
			}
			if kept > 0 {
				t.Errorf("%d of %d partitions keep their expired records", kept, partitions)
			}
			mustClose(t, c)
		})
	}
}
