package upkeep

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/partition/cleaner"
	"github.com/oncelog/oncelog/internal/test/replace"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

func write(t *testing.T, fsys vfs.FS, name, content string) {
	must(t, vfs.Replace(fsys, name, []byte(content)))
}

// twiceFilled returns a rig whose next cleaning merges segments, rewrites one alone, and removes
// tombstones, markers and an index of aborted transactions.
func twiceFilled(t *testing.T, change func(*rig)) (*rig, *faultfs.FS) {
	var faults *faultfs.FS
	r := newRig(t, oncelog.TopicConfig{SegmentBytes: 900, TombstoneAge: time.Second}, func(r *rig) {
		faults = faultfs.New(r.mem, faultfs.Plan{})
		if r.options.FS = faults; change != nil {
			change(r)
		}
	})
	random := rand.New(rand.NewPCG(3, 3))
	r.fill(random, 14, 8)
	r.compact()
	r.now.Add(1000)
	r.fill(random, 10, 8)
	r.roll()
	must(t, r.Sync(t.Context()))
	return r, faults
}

// TestSwap_Crash ends the store before each change of a cleaning: by a kill, and by power losses
// that keep any subset of what was not synced. Every tool must take what is left.
func TestSwap_Crash(t *testing.T) {
	sample.Slow(t)
	for name, change := range map[string]func(*rig){"journal": nil, "direct": direct, "split": direct} {
		t.Run(name, func(t *testing.T) {
			r, faults := twiceFilled(t, change)
			if name == "split" { // as if the results were too large for one segment
				before := cleaner.SegmentBytesMax
				cleaner.SegmentBytesMax = 150
				t.Cleanup(func() { cleaner.SegmentBytesMax = before })
			}
			random := rand.New(rand.NewPCG(4, 4))
			var mu sync.Mutex
			left := map[string]*vfs.Mem{}
			faults.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
				mu.Lock()
				defer mu.Unlock()
				losses := map[faultfs.Kind]int{faultfs.SyncDir: 12, faultfs.Rename: 1, faultfs.Remove: 1, faultfs.Sync: 1}[op.Kind]
				for i := range losses {
					mem := r.mem.CrashClone(vfs.CrashOptions{Rand: random, KeepUnsynced: 0.5, Dirs: vfs.DirOrderSubset, Tear: true})
					if i == 0 {
						mem = r.mem.KillClone()
					}
					if state := describe(t, mem); left[state] == nil && (change != nil || i == 0) {
						left[state] = mem
					}
				}
				return nil
			}})
			r.compact()
			must(t, r.Close(t.Context()))
			if split := slices.ContainsFunc(slices.Collect(maps.Keys(left)), func(s string) bool { return strings.Count(s, ".log.swap") > 1 }); split != (name == "split") {
				t.Fatalf("a swap had several segments: %v", split)
			}
			if len(left) < 30 {
				t.Fatalf("only %d different states", len(left))
			}
			for state, mem := range left {
				if err := r.survives(mem); err != nil {
					t.Fatalf("%v\nafter a crash that left %s", err, state)
				}
			}
		})
	}
}

// describe lists the files of the partition with their sizes.
func describe(t *testing.T, mem *vfs.Mem) string {
	var text strings.Builder
	for _, name := range files(t, mem, "") {
		if info, err := mem.Stat(name); err == nil {
			fmt.Fprint(&text, " ", strings.TrimLeft(info.Name(), "0"), ":", info.Size())
		}
	}
	return text.String()
}

// with opens a directory, checks its table, and calls do.
func (r *rig) with(o oncelog.Options, dir string, do func(*oncelog.Store) error) error {
	o.Events = nil
	s, err := oncelog.Open(dir, o)
	if err != nil {
		return err
	}
	if err = r.check(s); err == nil && do != nil {
		err = do(s)
	}
	return errors.Join(err, s.Close(context.Background()))
}

// survives uses a directory that a crash left with everything that may meet it.
func (r *rig) survives(mem *vfs.Mem) error {
	ctx, o := r.t.Context(), oncelog.Options{FS: mem, Direct: true, ReadOnly: true, Now: r.options.Now}
	if err := verify(ctx, mem, "d"); err != nil {
		return err
	}
	if err := r.with(o, "d", func(s *oncelog.Store) error { return s.Snapshot(ctx, "copy") }); err != nil {
		return fmt.Errorf("read-only: %w", err)
	}
	if err := errors.Join(r.with(o, "copy", nil), verify(ctx, mem, "copy")); err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	report, err := oncelog.Repair(ctx, "d", oncelog.RepairOptions{FS: mem})
	if err != nil || slices.ContainsFunc(report.Partitions, func(p oncelog.PartitionRepair) bool { return p.Err != nil || len(p.Steps) > 0 }) {
		return fmt.Errorf("repair: %+v, %v", report, err)
	}
	if swapped := files(r.t, mem, ".log.swap"); len(swapped) > 0 {
		if err := repairs(r.t, mem.KillClone(), swapped[0]); err != nil {
			return fmt.Errorf("repair of damage: %w", err)
		}
	}
	o.ReadOnly = false
	err = r.with(o, "d", func(s *oncelog.Store) error {
		if names := files(r.t, mem, ".swap", ".cleaned"); len(names) > 0 {
			return fmt.Errorf("recovery left %v", names)
		}
		if _, err := s.Compact(ctx, tp, oncelog.CompactOptions{Active: true}); err != nil {
			return err
		}
		got, err := read(ctx, s, oncelog.ReadUncommitted)
		if err != nil || !slices.Equal(got, newest(got, true)) {
			return fmt.Errorf("the next cleaning leaves %v, %v", got, err)
		}
		return consistent(got, r.committed)
	})
	return errors.Join(err, verify(ctx, mem, "d"))
}

// repairs damages the first batch of a file, and repairs the directory.
func repairs(t *testing.T, mem *vfs.Mem, name string) error {
	flip(name, 30)(t, mem)
	if _, err := oncelog.Repair(t.Context(), "d", oncelog.RepairOptions{FS: mem, Apply: true}); err != nil {
		return err
	}
	s, err := oncelog.Open("d", oncelog.Options{FS: mem, Direct: true})
	if err != nil {
		return err
	}
	_, err = read(t.Context(), s, oncelog.ReadCommitted)
	return errors.Join(err, s.Close(t.Context()), verify(t.Context(), mem, "d"))
}

// flip returns a function that changes a bit of a file.
func flip(name string, pos int64) func(*testing.T, *vfs.Mem) { return flipBit(name, pos, 1) }

func flipBit(name string, pos int64, bit byte) func(*testing.T, *vfs.Mem) {
	return func(t *testing.T, mem *vfs.Mem) {
		f, err := mem.OpenFile(name, os.O_RDWR, 0)
		must(t, err)
		b := []byte{0}
		_, err = f.ReadAt(b, pos)
		must(t, err)
		_, err = f.WriteAt([]byte{b[0] ^ bit}, pos)
		must(t, errors.Join(err, f.Close()))
	}
}

// TestSwap_Failure fails each change of a cleaning in turn. A full device stops only the cleaner.
func TestSwap_Failure(t *testing.T) {
	sample.Slow(t)
	template, _ := twiceFilled(t, direct)
	must(t, template.Close(t.Context()))
	kinds := []faultfs.Kind{faultfs.Write, faultfs.Sync, faultfs.SyncDir, faultfs.Rename, faultfs.Remove}
	for _, cause := range []error{syscall.ENOSPC, syscall.EIO} {
		for n, fired := 0, true; fired; n++ {
			mem := template.mem.KillClone()
			faults, o := faultfs.New(mem, faultfs.Plan{}), template.options
			o.FS = faults
			err := template.with(o, "d", func(s *oncelog.Store) error {
				faults.SetPlan(faultfs.FailFrom(n, cause, kinds...))
				_, err := s.Compact(t.Context(), tp, oncelog.CompactOptions{})
				fired = faults.Fired()
				faults.SetPlan(faultfs.Plan{})
				if fired != (err != nil) || fired && cause == syscall.ENOSPC && (!errors.Is(err, oncelog.ErrNoSpace) || s.Metrics().Latched > 0) {
					return fmt.Errorf("the cleaning returns %v; %d partitions have failed", err, s.Metrics().Latched)
				}
				if err := errors.Join(template.check(s), s.Reopen(t.Context(), tp)); err != nil {
					return err
				}
				_, err = s.Compact(t.Context(), tp, oncelog.CompactOptions{})
				return errors.Join(err, template.check(s))
			})
			if err = errors.Join(err, verify(t.Context(), mem, "d")); err != nil || len(files(t, mem, ".swap", ".cleaned")) > 0 {
				t.Fatalf("%v from operation %d on: %v; files:%s", cause, n, err, describe(t, mem))
			}
		}
	}
}

func TestSwap_FullDeviceTakesAppends(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{}, direct)
	for i := range 50 {
		r.write(plain, fmt.Sprint(i%45, "=", strings.Repeat("x", 10_000)))
	}
	r.roll()
	r.write(plain, "next=1")
	r.restart()
	r.write(plain, "next=2")
	r.mem.SetCapacity(r.mem.Used() + 200_000)
	_, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{})
	if s := r.status(); !errors.Is(err, oncelog.ErrNoSpace) || s.State != "failed" || len(files(t, r.mem, ".cleaned")) > 0 {
		t.Fatalf("%v, %+v, files:%s", err, s, describe(t, r.mem))
	}
	r.write(plain, "more="+strings.Repeat("x", 50_000))
	r.mem.SetCapacity(1 << 40)
	r.compact()
	r.expect(newest(r.committed, true))
}

// TestCompact_Damage: the cleaner stops, says why, and changes no segment on the strength of damage.
func TestCompact_Damage(t *testing.T) {
	const second = "d/t-0/00000000000000000002"
	for name, damage := range map[string]func(*testing.T, *vfs.Mem){
		"record":                   flip(second+".log", 67),
		"base offset":              flip(second+".log", 7),
		"length":                   flip(second+".log", 10),
		"producer in the index":    flip(second+".txnindex", 9),
		"lost index":               func(t *testing.T, mem *vfs.Mem) { must(t, mem.Remove(second+".txnindex")) },
		"segment without its rest": func(t *testing.T, mem *vfs.Mem) { write(t, mem, second+".log", "") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, oncelog.TopicConfig{SegmentBytes: 500}, direct)
			r.write(plain, "a=1", "b=1")
			r.roll()
			r.write(plain, "a=2")
			r.write(transactional, "b=aborted")
			r.end(transactional, false)
			r.write(transactional+1, "c=aborted")
			r.end(transactional+1, false)
			r.roll()
			r.write(plain, "d=1")
			r.roll()
			r.write(plain, "e=1")
			must(t, r.Close(t.Context()))
			damage(t, r.mem)
			r.open()
			before := r.Metrics().Bytes
			for range 2 {
				if _, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{}); !errors.Is(err, oncelog.ErrCorrupt) {
					t.Fatalf("the cleaning returns %v", err)
				}
			}
			m, s := r.Metrics(), r.status()
			if m.Bytes != before || m.CompactionsStopped != 1 || s.State != "failed" || len(r.reported(oncelog.EventCompactionFailed)) != 1 {
				t.Fatalf("%d bytes before; %+v; %+v; %v", before, m, s, r.events)
			}
			r.write(plain, "f=1")
		})
	}
}

func TestRead_LostCleanedSegmentIsDamage(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{SegmentBytes: 256}, direct)
	for i := range 12 {
		r.write(plain, "same=1", fmt.Sprint(i, "=", strings.Repeat("x", 100)))
	}
	r.compact()
	must(t, r.Close(t.Context()))
	for _, name := range files(t, r.mem, "04.log", "04.index", "04.timeindex") {
		must(t, r.mem.Remove(name))
	}
	if err := verify(t.Context(), r.mem, "d"); err == nil {
		t.Error("verify finds nothing")
	}
	r.open()
	if _, err := read(t.Context(), r.Store, oncelog.ReadCommitted); !errors.Is(err, oncelog.ErrCorrupt) {
		t.Fatalf("reading returns %v", err)
	}
}

// TestCompact_Meanwhile does something else at each step of a cleaning.
func TestCompact_Meanwhile(t *testing.T) {
	config := oncelog.TopicConfig{Cleanup: oncelog.CleanupCompact | oncelog.CleanupDelete, SegmentBytes: 900}
	for name, meanwhile := range map[string]func(*rig) (want error){
		"delete records": func(r *rig) error {
			start, err := r.log().DeleteRecords(t.Context(), 50)
			must(t, err)
			r.committed = slices.DeleteFunc(r.committed, func(e record) bool { return e.offset < start })
			return nil
		},
		"topic again": func(r *rig) error {
			must(t, errors.Join(r.DeleteTopic(t.Context(), tp.Topic), r.CreateTopic(t.Context(), tp.Topic, config)))
			r.committed = nil
			r.write(plain, "new=1")
			return oncelog.ErrClosed
		},
		"other policy": func(r *rig) error {
			must(t, r.ChangeTopic(t.Context(), tp.Topic, replace.With(oncelog.TopicConfig{Cleanup: oncelog.CleanupDelete})))
			return oncelog.ErrNotCompacted
		},
		"backup": func(r *rig) error { return r.Snapshot(t.Context(), "copy") },
	} {
		for at := range 3 {
			r := newRig(t, config, direct)
			r.fill(rand.New(rand.NewPCG(5, 5)), 30, 8)
			var want error
			steps := 0
			_, err := r.Compact(t.Context(), tp, oncelog.CompactOptions{Active: true, Progress: func(_, _ int64) {
				if steps++; steps == at+1 {
					want = meanwhile(r)
				}
			}})
			if !errors.Is(err, want) || len(files(t, r.mem, ".cleaned", ".swap")) > 0 || r.Metrics().CompactionsStopped > 0 {
				t.Fatalf("%s at step %d: %v, want %v; files:%s", name, at, err, want, describe(t, r.mem))
			}
			must(t, errors.Join(r.check(r.Store), r.Close(t.Context()), verify(t.Context(), r.mem, "d")))
			if name == "backup" { // it shares files with what was replaced afterwards
				must(t, errors.Join(r.with(r.options, "copy", nil), verify(t.Context(), r.mem, "copy")))
			}
		}
	}
}

// TestCompact_BesideReadersAndBackups runs them on goroutines of their own.
func TestCompact_BesideReadersAndBackups(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{SegmentBytes: 600}, func(r *rig) {
		r.options.Compaction.MapBytes, r.options.OpenSegmentsMax = 1024, 2
	})
	r.fill(rand.New(rand.NewPCG(6, 6)), 120, 100)
	ctx, stop := context.WithCancel(t.Context())
	var group sync.WaitGroup
	for _, use := range []func(i int) error{
		func(int) error { return r.check(r.Store) },
		func(i int) error {
			dir := fmt.Sprint("copy", i)
			return errors.Join(r.Snapshot(t.Context(), dir), r.with(oncelog.Options{FS: r.mem, ReadOnly: true}, dir, nil))
		},
		func(int) error {
			if err := r.with(oncelog.Options{FS: r.mem, ReadOnly: true}, "d", nil); !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return nil // the cleaner was faster each time
		},
	} {
		group.Go(func() {
			for i := 0; ctx.Err() == nil && i < 20; i++ {
				if err := use(i); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	r.compact()
	stop()
	group.Wait()
	r.expect(newest(r.committed, true))
}

// TestReadOnly_SegmentsReplaced: another process cleans the log after the store was opened.
func TestReadOnly_SegmentsReplaced(t *testing.T) {
	r, _ := twiceFilled(t, direct)
	r.write(plain, "last=1")
	r.restart()
	s, err := oncelog.Open("d", oncelog.Options{FS: r.mem, ReadOnly: true})
	must(t, err)
	defer s.Close(t.Context())
	r.compact()
	if err := s.Snapshot(t.Context(), "copy"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a backup of segments that are gone returns %v", err)
	}
	must(t, r.check(s)) // a reader opens the directory again
}

// TestVerify_WhileCleaning: files that are replaced during the check are no damage.
func TestVerify_WhileCleaning(t *testing.T) {
	for at, reached := 0, true; reached; at += 3 {
		r, _ := twiceFilled(t, direct)
		opens := 0
		faults := faultfs.New(r.mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Open && strings.Contains(op.Name, "t-0") {
				if opens++; opens == at+1 {
					r.compact()
				}
			}
			return nil
		}})
		if err := verify(t.Context(), faults, "d"); err != nil {
			t.Fatalf("cleaned before file %d: %v", at, err)
		}
		reached = opens > at
	}
}

// TestSwap_JournalHasNoReplacedBatch: earlier releases know neither oncelog.compacted nor that a
// segment can differ from what the journal or the mapped file has of it.
func TestSwap_JournalHasNoReplacedBatch(t *testing.T) {
	for _, level := range []oncelog.Durability{oncelog.DurabilityFsync, oncelog.DurabilityOS} {
		r, _ := twiceFilled(t, func(r *rig) { r.options.Durability, r.options.TailBytes = level, 1<<20 })
		r.compact()
		r.write(plain, "after=1")
		mem := r.mem.KillClone()
		must(t, mem.Remove("d/t-0/oncelog.compacted"))
		must(t, r.with(oncelog.Options{FS: mem, ReadOnly: true}, "d", nil))
	}
}

// TestCompact_BitsOutsideChecksums flips bits that no checksum covers in a log that was never
// cleaned. Either the cleaner stops, or nothing is lost.
func TestCompact_BitsOutsideChecksums(t *testing.T) {
	r := newRig(t, oncelog.TopicConfig{SegmentBytes: 256}, direct)
	r.write(plain, "a=1", "a=2")
	r.write(plain, "b=1")
	r.write(transactional, "a=aborted")
	r.end(transactional, false)
	r.write(1, "c=1")
	r.write(plain, "b=2")
	r.write(plain, "d=1")
	r.write(plain, "e=1") // offset 8: with one bit more it ends where the log does
	r.write(plain, "f=1")
	r.roll()
	batches := r.batches()
	must(t, r.Close(t.Context()))
	names, pos := files(t, r.mem, ".log"), int64(0)
	for _, b := range batches {
		if len(names) > 1 && strings.HasSuffix(names[1], fmt.Sprintf("%020d.log", b.BaseOffset())) {
			names, pos = names[1:], 0
		}
		for _, bit := range []int64{56, 57, 58, 59, 80, 88, 94, 96, 103, 120, 128, 129} { // base offset, length, leader epoch, magic
			mem := r.mem.KillClone()
			flipBit(names[0], pos+bit/8, 1<<(bit%8))(t, mem)
			s, err := oncelog.Open("d", oncelog.Options{FS: mem, Direct: true, Now: r.options.Now})
			must(t, err)
			if _, err = s.Compact(t.Context(), tp, oncelog.CompactOptions{}); err == nil {
				err = r.check(s)
			} else if errors.Is(err, oncelog.ErrCorrupt) {
				err = nil
			}
			if err = errors.Join(err, s.Close(t.Context())); err != nil {
				t.Errorf("bit %d of the batch at offset %d: %v", bit, b.BaseOffset(), err)
			}
		}
		pos += int64(len(b))
	}
}
