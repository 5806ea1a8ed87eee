package log

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
)

// A log with the default segment size of 1 GiB serves as a queue on a small disk.
func TestDeleteRecords_SpaceFollowsRecords(t *testing.T) {
	for _, kept := range []int64{0, 1, 10} {
		mem := vfs.NewMem()
		mem.SetCapacity(4 << 20)
		l := openWAL(t, mem, Config{})
		for range 200 {
			appendDrafts(t, l, 1, strings.Repeat("a", 50<<10))
			succeed(t, second(l.DeleteRecords(t.Context(), max(l.Frontiers().LogEnd-kept, 0))))
			l.o.Workers.Run()
		}
	}
}

func TestRetain_FreesSmallDeletedSegment(t *testing.T) {
	l := openWAL(t, vfs.NewMem(), Config{})
	appendDrafts(t, l, 3, "value")
	succeed(t, second(l.DeleteRecords(t.Context(), 3)))
	succeed(t, second(l.Retain(t.Context())))
	for s := range l.Segments() {
		if s.Bytes > 0 {
			t.Errorf("the log still has %+v", s)
		}
	}
}

// fillUp appends until the disk is full.
func fillUp(t *testing.T, l *Log) {
	t.Helper()
	for {
		_, err := l.AppendRecords(t.Context(), drafts(4, strings.Repeat("a", 1000)), AppendOptions{})
		if errors.Is(err, ErrNoSpace) {
			return
		}
		succeed(t, err)
	}
}

// Another program takes every free block before each step. The log still opens, reads and deletes.
func TestFullDisk_OpensReadsAndDeletes(t *testing.T) {
	sample.Slow(t)
	const capacity = 1 << 20
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			ctx, random, mem := t.Context(), rand.New(rand.NewPCG(seed, 0)), vfs.NewMem()
			config := Config{SegmentBytes: []int64{0, 200 << 10}[seed%2], Durability: []Durability{DurabilityFsync, DurabilityOS}[seed/2%2]}
			mem.SetCapacity(capacity)
			l := openWAL(t, mem, config)
			if random.IntN(2) == 0 {
				appendDrafts(t, l, 1, "value")
				succeed(t, second(l.Checkpoint(ctx)))
			}
			fillUp(t, l)
			succeed(t, l.Sync(ctx))
			for range 6 {
				mem.SetCapacity(mem.Used())
				want := l.Frontiers()
				step := random.IntN(4)
				t.Log("step", step)
				switch step {
				case 0:
					want.LogStart += random.Int64N(1 + (want.LogEnd-want.LogStart)/2)
					succeed(t, second(l.DeleteRecords(ctx, want.LogStart)))
				case 1:
					if err := l.Rewind(ctx, want.LogEnd-2); !isTemporary(err) {
						succeed(t, err)
						want.LogEnd -= 2
					}
				case 2:
					succeed(t, second(l.Close(ctx)))
					mem.SetCapacity(mem.Used())
					l = openWAL(t, mem, config)
				case 3:
					mem = mem.CrashClone(vfs.CrashOptions{})
					mem.SetCapacity(mem.Used())
					l = openWAL(t, mem, config)
				}
				if got := l.Frontiers(); got.LogStart != want.LogStart || got.LogEnd != want.LogEnd {
					t.Fatalf("the frontiers are %+v, want %+v", got, want)
				}
				succeed(t, second(l.ReadRecord(want.LogStart, nil)))
			}
			mem.SetCapacity(mem.Used())
			if random.IntN(2) == 0 {
				succeed(t, l.Reset(ctx, 7))
			} else {
				succeed(t, second(l.DeleteRecords(ctx, -1)))
				succeed(t, second(l.Retain(ctx)))
			}
			if used := mem.Used(); used > 64<<10 {
				t.Errorf("a log without records takes %d bytes", used)
			}
			succeed(t, second(l.AppendRecords(ctx, drafts(1, "value"), AppendOptions{})))
			succeed(t, l.Check(ctx))
		})
	}
}
