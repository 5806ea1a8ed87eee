package catalog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// meter counts what is done to a file system.
type meter struct {
	*faultfs.FS
	read, flushes atomic.Int64 // bytes of .log files; all flushes
}

func newMeter(mem *vfs.Mem) *meter {
	m := &meter{}
	m.FS = faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		switch {
		case op.Kind == faultfs.Read && strings.HasSuffix(op.Name, ".log"):
			m.read.Add(op.Size)
		case op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir:
			m.flushes.Add(1)
		}
		return nil
	}})
	return m
}

// stepwise returns options for a store that does its background work only in Work.
func stepwise(fsys vfs.FS, level log.Durability) Options {
	o := on(fsys)
	o.Manual, o.Direct, o.Durability = true, false, level
	return o
}

func mustLog(t *testing.T, c *Catalog, name string, index int32) *log.Log {
	t.Helper()
	l, err := c.Partition(at(name, index))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// appendMiB appends batches of 64 KiB and one timestamp, as producer 7, to partition a-0.
func appendMiB(t *testing.T, c *Catalog, n int) (last batch.Batch) {
	t.Helper()
	l, o := mustLog(t, c, "a", 0), batch.Plain
	for range 16 * n {
		o.Producer, o.BaseSequence = batch.Producer{ID: 7}, int32(l.Frontiers().LogEnd)
		last = recordOf(o, strings.Repeat("v", 64<<10))
		if _, err := l.Append(t.Context(), last, log.AppendOptions{}); err != nil {
			t.Fatal(err)
		}
		c.Work()
	}
	return last
}

// An opening after a crash reads what follows the last checkpoint once, and little before it.
func TestRecovery_BytesRead(t *testing.T) {
	const slack = 3 << 20 // a few reads of a scanner, and what is allocated ahead in the segment
	for _, c := range []struct {
		name          string
		level         log.Durability
		before, after int // MiB around a checkpoint
		backlogMax    int64
		most          int64
	}{
		{"no checkpoint", log.DurabilityOS, 0, 15, 0, 15 << 20},
		{"checkpoint", log.DurabilityOS, 14, 1, 0, 1 << 20},
		{"checkpoint with a journal", log.DurabilityFsync, 14, 1, 0, 9 << 20}, // half a segment may lack a snapshot
		{"limited backlog", log.DurabilityOS, 0, 15, 1 << 20, 7 << 20},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := newMem(t)
			o := stepwise(mem, c.level)
			o.SegmentBytes, o.JournalBytes, o.Log.BacklogBytesMax = 16<<20, 4<<20, c.backlogMax
			s := mustOpen(t, o)
			mustCreate(t, s, "a", TopicConfig{})
			appendMiB(t, s, c.before)
			if err := s.Checkpoint(t.Context()); err != nil {
				t.Fatal(err)
			}
			last := appendMiB(t, s, c.after)
			m := newMeter(mem.KillClone())
			o.Log.FS = m
			s = mustOpen(t, o)
			if got := m.read.Load(); got > c.most+slack {
				t.Errorf("read %d KiB of segments, want at most %d", got>>10, (c.most+slack)>>10)
			}
			end := int64(16 * (c.before + c.after))
			if a, err := appendTo(s, at("a", 0), last); err != nil || !a.Duplicate || a.BaseOffset != end-1 {
				t.Errorf("retry: %+v, %v; want a duplicate at %d", a, err, end-1)
			}
		})
	}
}

// The flushes of an opening after a kill, of the work behind it and of Close do not depend on the
// number of partitions that were not written, and neither do those of their creation.
func TestRecovery_Flushes(t *testing.T) {
	for _, level := range []log.Durability{log.DurabilityOS, log.DurabilityFsync} {
		count := func(n int) (flushes [4]int64) {
			mem := newMem(t)
			m := newMeter(mem)
			s := mustOpen(t, stepwise(m, level))
			mustCreate(t, s, "a", TopicConfig{Partitions: n})
			flushes[0] = m.flushes.Load()
			for i := range int32(n / 2) {
				mustAppend(t, s, at("a", i), "old")
			}
			mustClose(t, s)
			s = mustOpen(t, stepwise(mem, level))
			mustAppend(t, s, at("a", 0), "new")
			m = newMeter(mem.KillClone())
			s = mustOpen(t, stepwise(m, level))
			flushes[1] = m.flushes.Swap(0)
			s.Work()
			flushes[2] = m.flushes.Swap(0)
			mustClose(t, s)
			flushes[3] = m.flushes.Load()
			return flushes
		}
		few, many := count(togetherMin+1), count(3*togetherMin)
		if few != many || level == log.DurabilityOS && few[1] > 1 {
			t.Errorf("level %s: create, open, work, close: %v and %v flushes; want the same, and one for an opening at level os", level, few, many)
		}
	}
}

// killedAtOS returns what a kill leaves of 200 records in several segments, of which the first 20
// are below the recovery point. With failed the page cache has pages that a sync has lost.
func killedAtOS(t *testing.T, failed bool) *vfs.Mem {
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	s := mustOpen(t, stepwise(fsys, log.DurabilityOS))
	mustCreate(t, s, "a", TopicConfig{})
	mustAppend(t, s, at("a", 0), numbers(20)...)
	if err := s.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, s, at("a", 0), numbers(200)[20:]...)
	if failed {
		fsys.SetPlan(losingSync())
		if err := s.Sync(t.Context()); !errors.Is(err, log.ErrLatched) {
			t.Fatalf("got %v, want %v", err, log.ErrLatched)
		}
	}
	return mem.KillClone()
}

func losingSync() faultfs.Plan {
	segment := func(op faultfs.Op) bool { return strings.HasSuffix(op.Name, ".log") }
	return faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Match: segment, Effect: faultfs.Lose}}}
}

// mustSurvive checks that a power loss leaves a prefix of the records with at least n of them.
func mustSurvive(t *testing.T, mem *vfs.Mem, n int64, when string) {
	t.Helper()
	s := mustOpen(t, stepwise(mem.CrashClone(vfs.CrashOptions{}), log.DurabilityOS))
	if got := values(t, s, at("a", 0)); int64(len(got)) < n || !slices.Equal(got, numbers(len(got))) {
		t.Fatalf("%s: %d records survive a power loss, want %d: %v", when, len(got), n, got)
	}
}

// Before every operation of whatever syncs behind, a power loss leaves what is called durable, and
// a second kill leaves everything.
func TestBehind_Crashes(t *testing.T) {
	sample.Slow(t)
	ways := map[string]func(*Catalog, *log.Log) error{
		"background": func(s *Catalog, _ *log.Log) error { s.Work(); return nil },
		"sync":       func(s *Catalog, _ *log.Log) error { return s.Sync(t.Context()) },
		"await":      func(_ *Catalog, l *log.Log) error { return l.Await(t.Context(), 200, log.DurabilityFsync) },
		"seal first": func(s *Catalog, l *log.Log) error { err := l.Roll(); s.Work(); return err },
		"close":      func(s *Catalog, _ *log.Log) error { return s.Close(t.Context()) },
	}
	for name, sync := range ways {
		for _, failed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/failed=%t", name, failed), func(t *testing.T) {
				mem := killedAtOS(t, failed)
				fsys := faultfs.New(mem, faultfs.Plan{})
				s := mustOpen(t, stepwise(fsys, log.DurabilityOS))
				l := mustLog(t, s, "a", 0)
				if f := l.Frontiers(); f.Durable != 20 || f.HighWatermark != 200 {
					t.Fatalf("opened with %+v, want 20 durable and 200 visible", f)
				}
				fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
					if op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir {
						mustSurvive(t, mem, l.Frontiers().Durable, fmt.Sprint(op))
						again := mem.KillClone()
						if err := mustOpen(t, stepwise(again, log.DurabilityOS)).Sync(t.Context()); err != nil {
							t.Fatal(err)
						}
						mustSurvive(t, again, 200, fmt.Sprint("killed at ", op))
					}
					return nil
				}})
				if err := sync(s, l); err != nil || l.Frontiers().Durable != 200 {
					t.Fatalf("%v, %+v", err, l.Frontiers())
				}
				fsys.SetPlan(faultfs.Plan{})
				mustSurvive(t, mem, 200, "at the end")
			})
		}
	}
}

// A sync behind that fails disables appends, and nothing more counts as durable until Reopen.
func TestBehind_SyncFails(t *testing.T) {
	mem := killedAtOS(t, false)
	fsys := faultfs.New(mem, losingSync())
	s := mustOpen(t, stepwise(fsys, log.DurabilityOS))
	l := mustLog(t, s, "a", 0)
	s.Work()
	if err := s.Sync(t.Context()); !errors.Is(err, log.ErrLatched) || l.Frontiers().Durable != 20 {
		t.Fatalf("got %v and %+v, want %v and 20 durable", err, l.Frontiers(), log.ErrLatched)
	}
	if err := s.Reopen(t.Context(), at("a", 0)); err != nil {
		t.Fatal(err)
	}
	mustSurvive(t, mem, 200, "after Reopen")
}

// The same for a write behind.
func TestBehind_WriteFails(t *testing.T) {
	mem := killedAtOS(t, false)
	fsys := faultfs.New(mem, faultfs.Plan{})
	s := mustOpen(t, stepwise(fsys, log.DurabilityOS))
	l := mustLog(t, s, "a", 0)
	fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Err: syscall.EIO, Forever: true,
		Match: func(op faultfs.Op) bool { return strings.HasSuffix(op.Name, ".log") }}}})
	if err := s.Sync(t.Context()); !errors.Is(err, log.ErrLatched) || l.Frontiers().Durable != 20 {
		t.Fatalf("got %v and %+v, want %v and 20 durable", err, l.Frontiers(), log.ErrLatched)
	}
	fsys.SetPlan(faultfs.Plan{})
	if err := s.Reopen(t.Context(), at("a", 0)); err != nil {
		t.Fatal(err)
	}
	mustSurvive(t, mem, 200, "after Reopen")
}

// Bytes that change between the opening and the sync behind, as when the kernel drops a page that
// it failed to write, never get below the recovery point.
func TestBehind_BytesChange(t *testing.T) {
	mem := killedAtOS(t, false)
	s := mustOpen(t, stepwise(mem, log.DurabilityOS))
	l := mustLog(t, s, "a", 0)
	flip(t, mem, "a-0/00000000000000000000.log", 3000)
	if err := s.Sync(t.Context()); !errors.Is(err, log.ErrLatched) || l.Frontiers().Durable != 20 {
		t.Fatalf("got %v and %+v, want %v and 20 durable", err, l.Frontiers(), log.ErrLatched)
	}
}

// Partitions that are created together get their empty indexes from Close, also after a kill, since
// Kafka reports missing ones. Where there are no links, each has its own file with the topic id.
func TestCreateTopic_TogetherFiles(t *testing.T) {
	for _, plan := range []faultfs.Plan{{}, faultfs.FailFrom(3, errors.ErrUnsupported, faultfs.Link)} {
		for _, killed := range []bool{false, true} {
			mem := newMem(t)
			s := mustOpen(t, stepwise(faultfs.New(mem, plan), log.DurabilityFsync))
			mustCreate(t, s, "a", TopicConfig{Partitions: togetherMin})
			mustAppend(t, s, at("a", 1), "first")
			if killed {
				mem = mem.KillClone()
				s = mustOpen(t, stepwise(mem, log.DurabilityFsync))
			}
			mustAppend(t, s, at("a", 2), "second")
			lost := mustOpen(t, stepwise(mem.CrashClone(vfs.CrashOptions{}), log.DurabilityFsync))
			if got := slices.Concat(values(t, lost, at("a", 1)), values(t, lost, at("a", 2))); !slices.Equal(got, []string{"first", "second"}) {
				t.Errorf("killed %t: a power loss leaves %q", killed, got)
			}
			mustClose(t, s)
			id := content(t, mem, "a-0/"+checkpoint.PartitionMetadataFile)
			for i := range togetherMin {
				dir := fmt.Sprintf("a-%d/", i)
				if content(t, mem, dir+checkpoint.PartitionMetadataFile) != id || !exists(mem, dir+"00000000000000000000.index") || !exists(mem, dir+"00000000000000000000.timeindex") {
					t.Fatalf("killed %t: %s lacks the topic id or an index", killed, dir)
				}
			}
		}
	}
}

// A power loss or a failure at any flush of a creation in bulk leaves the whole topic or none, and
// no file of a topic id that Kafka would refuse.
func TestCreateTopic_Together(t *testing.T) {
	check := func(left *vfs.Mem, must bool) {
		s := mustOpen(t, stepwise(left, log.DurabilityFsync))
		n := s.Width("a")
		if n != togetherMin && (must || n != 0) {
			t.Fatalf("%d partitions, want %d", n, togetherMin)
		}
		for i := range int32(togetherMin) {
			name := fmt.Sprintf("a-%d/%s", i, checkpoint.PartitionMetadataFile)
			if _, err := checkpoint.ReadPartitionMetadata([]byte(content(t, left, name))); err != nil && (n > 0 || exists(left, name)) {
				t.Fatalf("%s: %v", name, err)
			}
			if n > 0 {
				mustLog(t, s, "a", i)
			}
		}
	}
	for failing := range 6 { // the last is beyond all
		mem, random := newMem(t), rand.New(rand.NewPCG(1, uint64(failing)))
		fsys := faultfs.New(mem, faultfs.Plan{})
		s := mustOpen(t, stepwise(fsys, log.DurabilityFsync))
		plan := faultfs.FailNth(failing, nil, faultfs.SyncDir)
		plan.Hook = func(op faultfs.Op) error {
			if failing == 5 && (op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir) {
				check(mem.CrashClone(vfs.CrashOptions{}), false)
				check(mem.CrashClone(vfs.CrashOptions{Rand: random, KeepUnsynced: 0.5}), false)
			}
			return nil
		}
		fsys.SetPlan(plan)
		err := s.CreateTopic(t.Context(), "a", TopicConfig{Partitions: togetherMin})
		if fsys.SetPlan(faultfs.Plan{}); err != nil && failing == 5 {
			t.Fatal(err)
		}
		check(mem.CrashClone(vfs.CrashOptions{}), err == nil)
	}
}
