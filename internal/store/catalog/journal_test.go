package catalog

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// TestJournal_NoSpaceForHeader refuses the write that frees half of the journal, as a full copy-on-write
// file system does. Appends must get ErrNoSpace instead of waiting, and continue once there is space.
func TestJournal_NoSpaceForHeader(t *testing.T) {
	if *direct {
		t.Skip("there is no journal")
	}
	synctest.Test(t, func(t *testing.T) {
		mem := newMem(t)
		fsys := faultfs.New(mem, faultfs.Plan{})
		o := on(fsys)
		o.SegmentBytes = 1 << 20
		c := mustOpen(t, o)
		mustCreate(t, c, "a", TopicConfig{})
		tp, value := at("a", 0), strings.Repeat("x", 2000)
		mustAppend(t, c, tp, value)
		want := map[topic.Partition][]string{tp: {value}}
		fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Forever: true, Err: syscall.ENOSPC,
			Match: func(op faultfs.Op) bool { return strings.HasSuffix(op.Name, wal.JournalFile) && op.Pos == 0 }}}})

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		l, err := c.Partition(tp)
		for written := int64(0); err == nil && written <= o.JournalBytes; written += int64(len(value)) {
			if _, err = l.Append(ctx, record(value), log.AppendOptions{}); err == nil {
				want[tp] = append(want[tp], value)
			}
		}
		if !errors.Is(err, log.ErrNoSpace) {
			t.Errorf("got %v, want ErrNoSpace", err)
		}

		fsys.SetPlan(faultfs.Plan{})
		time.Sleep(5 * time.Second)
		mustAppend(t, c, tp, value)
		want[tp] = append(want[tp], value)
		hasAll(t, c, want)
		mustClose(t, c)
	})
}

// TestFreeJournal_NoDescriptorLeft checks that half of the journal stays as it is if there is
// no descriptor for the checkpoints that free it, and is freed once there is one.
func TestFreeJournal_NoDescriptorLeft(t *testing.T) {
	if *direct {
		t.Skip("there is no journal")
	}
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	c := mustOpen(t, on(fsys))
	mustCreate(t, c, "a", TopicConfig{Partitions: 2})
	for first := range 12 {
		mustAppend(t, c, at("a", 0), "1", "2", "3")
		mustAppend(t, c, at("a", 1), "1", "2", "3")
		fsys.SetPlan(faultfs.FailFrom(first, syscall.EMFILE, faultfs.Open, faultfs.SyncDir))
		j := c.journal()
		j.CloseHalf()
		if err := c.space.free(t.Context()); err != nil && !errors.Is(err, syscall.EMFILE) || first == 0 && err == nil {
			t.Errorf("without a descriptor from operation %d on: %v", first, err)
		}
		fsys.SetPlan(faultfs.Plan{})
		if err := errors.Join(j.Err(), c.space.free(t.Context())); err != nil {
			t.Fatalf("with descriptors again, after operation %d: %v", first, err)
		}
	}
	mustAppend(t, c, at("a", 0), "last")
	mustClose(t, c)
	if got := len(values(t, mustOpen(t, on(mem)), at("a", 0))); got != 12*3+1 {
		t.Errorf("%d records, want %d", got, 12*3+1)
	}
}

// TestLargeBatch_NoDescriptorLeft refuses a large batch because the name of its segment cannot be synced. A small
// batch then takes its place, and must be there after a crash.
func TestLargeBatch_NoDescriptorLeft(t *testing.T) {
	if *direct {
		t.Skip("there is no journal")
	}
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	o := on(fsys)
	o.SegmentBytes, o.Manual = 1<<20, true
	c, tp := mustOpen(t, o), at("a", 0)
	mustCreate(t, c, "a", TopicConfig{Partitions: 1})
	mustAppend(t, c, tp, "first")
	l, err := c.Partition(tp)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	fsys.SetPlan(faultfs.FailFrom(0, syscall.EMFILE, faultfs.SyncDir))
	if _, err := appendTo(c, tp, record(strings.Repeat("x", 300<<10))); !errors.Is(err, syscall.EMFILE) || errors.Is(err, log.ErrOutcomeUnknown) {
		t.Fatalf("got %v, want a refusal for lack of a descriptor", err)
	}
	fsys.SetPlan(faultfs.Plan{})
	mustAppend(t, c, tp, "second")
	if got := values(t, mustOpen(t, on(mem.KillClone())), tp); !slices.Equal(got, []string{"first", "second"}) {
		t.Errorf("after the crash the log has %.10q", got)
	}
}

// crashedStore is the directory of a killed process. Its appends are only in journal and
// mapped file: those of a-0 and a-1 with fsync durability, and those of b-0 and b-1 with os durability.
type crashedStore struct {
	mem  *vfs.Mem
	want map[string][]string
}

func newCrashedStore(t *testing.T) crashedStore {
	t.Helper()
	b := crashedStore{newMem(t), map[string][]string{}}
	c := mustOpen(t, b.options(b.mem))
	mustCreate(t, c, "a", TopicConfig{Partitions: 2})
	mustCreate(t, c, "b", TopicConfig{Partitions: 2, Durability: log.DurabilityOS})
	for i := range 24 {
		for _, name := range []string{"a", "b"} {
			tp := at(name, int32(i%2))
			v := fmt.Sprintf("%s %d %s", tp, i, strings.Repeat("x", i*9))
			if i == 11 { // larger than what goes through the journal
				v += strings.Repeat("y", 40<<10)
			}
			mustAppend(t, c, tp, v)
			b.want[tp.String()] = append(b.want[tp.String()], v)
		}
	}
	b.mem = b.mem.KillClone()
	if err := b.mem.Remove(dataDir + "/" + datadir.LockFile); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b crashedStore) options(mem *vfs.Mem) Options {
	o := on(mem)
	o.Direct, o.SegmentBytes = false, 1<<20
	o.MemoryBytes, o.JournalBytes, o.TailBytes = 1<<20, 256<<10, 256<<10
	return o
}

// judge opens a directory that was damaged. Three outcomes are right: everything is there;
// opening fails with an error that names the kind of damage, and changes nothing; or the last
// run of the journal is dropped, completely and with an event. It returns the outcome.
func (b crashedStore) judge(t *testing.T, mem *vfs.Mem, what string) (outcome string) {
	t.Helper()
	if seed := uint64(crc32.ChecksumIEEE([]byte(what))); seed%8 == 0 {
		sameVerdict(t, mem, seed)
	}
	before := tree(t, mem, dataDir)
	o := b.options(mem)
	var dropped atomic.Bool
	o.Events = func(e Event) {
		if e.Kind == storage.EventRunDropped {
			dropped.Store(true)
		}
	}
	c, err := Open(o)
	if err != nil {
		for _, kind := range []error{wal.ErrDamaged, ErrJournalMissing, ErrTailMissing, ErrNewerFormat, ErrManifest, log.ErrCorrupt} {
			if errors.Is(err, kind) {
				outcome = kind.Error()
			}
		}
		_, slot := errors.AsType[*wal.SlotError](err)
		_, format := errors.AsType[*wal.FormatError](err)
		_, other := errors.AsType[*storage.ForeignWriterError](err)
		if outcome == "" && !slot && !format && !other {
			t.Errorf("%s: refused with %v, which is of no kind", what, err)
		}
		after := tree(t, mem, dataDir)
		delete(after, dataDir+"/"+datadir.LockFile)
		delete(before, dataDir+"/"+datadir.LockFile)
		sameTree(t, after, before)
		return "refused"
	}
	defer c.Close(t.Context())
	lost := 0
	for _, p := range c.all() {
		name := p.Partition.String()
		if p.err != nil {
			if !errors.Is(p.err, log.ErrCorrupt) {
				t.Errorf("%s: %s refuses with %v", what, name, p.err)
			}
			continue
		}
		got, want := values(t, c, p.Partition), b.want[name]
		switch {
		case slices.Equal(got, want):
		case len(got) < len(want) && slices.Equal(got, want[:len(got)]) && dropped.Load() && p.Topic == "a":
			lost += len(want) - len(got)
		default:
			t.Errorf("%s: %s has %d values, others than the %d that were acknowledged", what, name, len(got), len(want))
		}
	}
	if lost > 1 { // each run has one append
		t.Errorf("%s: %d appends are gone, more than the last run", what, lost)
	}
	if lost > 0 {
		return "dropped"
	}
	return "whole"
}

// TestOpen_BitFlipInJournalOrMappedFile changes bytes all over journal and mapped file: all
// bytes at the start and end of each block, and some between them.
func TestOpen_BitFlipInJournalOrMappedFile(t *testing.T) {
	sample.Slow(t)
	b := newCrashedStore(t)
	if got := b.judge(t, b.mem.KillClone(), "untouched"); got != "whole" {
		t.Fatalf("untouched: %s", got)
	}
	for _, name := range []string{wal.JournalFile, wal.BufferFile} {
		content, err := vfs.ReadFile(b.mem, filepath.Join(dataDir, name), 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		outcomes := map[string]int{}
		for pos := 0; pos < len(content); pos++ {
			in := pos % 4096
			if in >= 80 && in < 4096-16 && pos%211 != 0 || sample.Skips(in, 13) {
				continue
			}
			if zeros := content[pos&^4095 : min(pos|4095+1, len(content))]; pos > 2*4096 && len(slices.Compact(slices.Clone(zeros))) == 1 && in != 0 {
				continue // one byte of an empty block is enough
			}
			mem := b.mem.KillClone()
			flipAt(t, mem, filepath.Join(dataDir, name), int64(pos))
			outcomes[b.judge(t, mem, fmt.Sprintf("%s flipped at %d", name, pos))]++
			if t.Failed() {
				return
			}
		}
		t.Logf("%s: %v", name, outcomes)
		if outcomes["whole"] == 0 || outcomes["refused"] == 0 || name == wal.JournalFile && outcomes["dropped"] == 0 {
			t.Errorf("%s: outcomes %v, want some of each", name, outcomes)
		}
	}
}

func flipAt(t *testing.T, mem *vfs.Mem, name string, pos int64) {
	t.Helper()
	f, err := mem.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], pos); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 0x10
	if _, err := f.WriteAt(b[:], pos); err != nil {
		t.Fatal(err)
	}
}

// TestOpen_WrongSizeOfJournalOrMappedFile truncates journal and mapped file to many sizes, and
// extends them.
func TestOpen_WrongSizeOfJournalOrMappedFile(t *testing.T) {
	sample.Slow(t)
	b := newCrashedStore(t)
	for _, name := range []string{wal.JournalFile, wal.BufferFile} {
		path := filepath.Join(dataDir, name)
		info, err := b.mem.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		for size := int64(0); size <= info.Size()+4096; size += 512 {
			if size == info.Size() {
				continue
			}
			mem := b.mem.KillClone()
			f, err := mem.OpenFile(path, os.O_RDWR, 0)
			if err == nil {
				err = errors.Join(f.Truncate(size), f.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := b.judge(t, mem, fmt.Sprintf("%s cut to %d", name, size)); got == "dropped" {
				t.Errorf("%s cut to %d: a run is dropped", name, size)
			}
			if t.Failed() {
				return
			}
		}
	}
}

// TestOpen_ForeignJournalOrMappedFile: the files are missing, of another directory, or of a
// newer version.
func TestOpen_ForeignJournalOrMappedFile(t *testing.T) {
	b, other := newCrashedStore(t), newCrashedStore(t)
	replace := func(t *testing.T, mem *vfs.Mem, name string, change func(content []byte) []byte) {
		t.Helper()
		content, err := vfs.ReadFile(other.mem, filepath.Join(dataDir, name), 1<<30)
		if err == nil {
			err = vfs.Replace(mem, filepath.Join(dataDir, name), change(content))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name string
		do   func(t *testing.T, mem *vfs.Mem)
		want error
	}{
		{"no journal", func(t *testing.T, mem *vfs.Mem) { mem.Remove(dataDir + "/" + wal.JournalFile) }, ErrJournalMissing},
		{"no tail", func(t *testing.T, mem *vfs.Mem) { mem.Remove(dataDir + "/" + wal.BufferFile) }, ErrTailMissing},
		{"journal of another", func(t *testing.T, mem *vfs.Mem) {
			replace(t, mem, wal.JournalFile, func(b []byte) []byte { return b })
		}, ErrJournalMissing},
		{"tail of another", func(t *testing.T, mem *vfs.Mem) {
			replace(t, mem, wal.BufferFile, func(b []byte) []byte { return b })
		}, ErrTailMissing},
		{"tail of a newer version", func(t *testing.T, mem *vfs.Mem) {
			replace(t, mem, wal.BufferFile, func(b []byte) []byte { b[16] = 9; return b })
		}, ErrNewerFormat},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := b.mem.KillClone()
			c.do(t, mem)
			_, err := Open(b.options(mem))
			if !errors.Is(err, c.want) {
				t.Errorf("opens with %v, want %v", err, c.want)
			}
		})
	}
	// With other sizes in the options, the files are read, then created again.
	mem := b.mem.KillClone()
	o := b.options(mem)
	o.JournalBytes, o.TailBytes = 512<<10, 512<<10
	c := mustOpen(t, o)
	for name, want := range b.want {
		tp := at(name[:1], int32(name[2]-'0'))
		if got := values(t, c, tp); !slices.Equal(got, want) {
			t.Errorf("with other sizes %s has %d values, want %d", name, len(got), len(want))
		}
	}
	mustClose(t, c)
}

// A failed journal concerns all partitions: the error has the advice for that.
func TestAppend_JournalFailed(t *testing.T) {
	mem := newMem(t)
	fails := false
	o := crashedStore{}.options(mem)
	o.Log.FS = faultfs.New(mem, faultfs.Plan{Faults: []faultfs.Fault{{Effect: faultfs.Fail, Forever: true, Err: syscall.EIO,
		Kinds: []faultfs.Kind{faultfs.Sync}, Match: func(op faultfs.Op) bool { return fails && strings.HasSuffix(op.Name, wal.JournalFile) }}}})
	c := mustOpen(t, o)
	mustCreate(t, c, "a", TopicConfig{})
	mustAppend(t, c, at("a", 0), "x")
	fails = true
	_, err := appendTo(c, at("a", 0), record("y"))
	if !errors.Is(err, log.ErrLatched) || !errors.Is(err, wal.ErrFailed) || !strings.Contains(err.Error(), "close the store and open it again") {
		t.Errorf("an append ends with %v", err)
	}
}

// After a crash the directory of a partition is gone. What journal and mapped file have of it
// is kept, also over clean stops, and is there once the directory is back.
func TestOpen_PartitionMissingAfterCrash(t *testing.T) {
	if *direct {
		t.Skip("all is in the segments")
	}
	for _, level := range []log.Durability{log.DurabilityFsync, log.DurabilityOS} {
		t.Run(level.String(), func(t *testing.T) {
			mem := newMem(t)
			c := mustOpen(t, on(mem))
			mustCreate(t, c, "a", TopicConfig{Partitions: 2, Durability: level})
			mustAppend(t, c, at("a", 0), "x")
			mustAppend(t, c, at("a", 1), "y", "z")
			left := mem.KillClone()
			rename := func(from, to string) {
				t.Helper()
				if err := errors.Join(left.Rename(dataDir+"/"+from, dataDir+"/"+to), left.SyncDir(dataDir)); err != nil {
					t.Fatal(err)
				}
			}
			rename("a-1", "away")
			for range 2 {
				again := mustOpen(t, on(left))
				if _, err := again.Partition(at("a", 1)); !errors.Is(err, ErrPartitionMissing) {
					t.Errorf("the missing partition answers %v", err)
				}
				mustClose(t, again)
				if exists(left, checkpoint.CleanShutdownFile) {
					t.Error("a clean mark, with a partition that is not whole")
				}
			}
			rename("away", "a-1")
			again := mustOpen(t, on(left))
			if got := values(t, again, at("a", 1)); !slices.Equal(got, []string{"y", "z"}) {
				t.Errorf("put back it has %q, want y and z", got)
			}
			mustClose(t, again)
			if !exists(left, checkpoint.CleanShutdownFile) {
				t.Error("no clean mark, with all in place")
			}
			// If nothing is kept of it, a missing directory does not prevent the clean mark.
			rename("a-1", "away")
			mustClose(t, mustOpen(t, on(left)))
			if !exists(left, checkpoint.CleanShutdownFile) {
				t.Error("no clean mark, though nothing is held of what is missing")
			}
		})
	}
}

// fillFailing appends to a partition whose segment files cannot be written, until the write
// buffer is full and the partition fails. It returns the acknowledged values.
func fillFailing(t *testing.T, c *Catalog, tp topic.Partition) (acknowledged []string) {
	t.Helper()
	for i := range 10_000 {
		v := fmt.Sprintf("%d %s", i, strings.Repeat("x", 4000))
		_, err := appendTo(c, tp, record(v))
		if errors.Is(err, log.ErrLatched) {
			return acknowledged
		}
		if err != nil {
			t.Fatal(err)
		}
		acknowledged = append(acknowledged, v)
	}
	t.Fatal("the partition has not failed")
	return nil
}

// TestAppend_BesideFailedPartitions makes several partitions fail with a full write buffer.
// The others still take appends. Readers of a failed one get its records or the reason why
// not, and no acknowledged record is lost.
func TestAppend_BesideFailedPartitions(t *testing.T) {
	if *direct {
		t.Skip("there is no write buffer")
	}
	for _, segmentBytes := range []int64{1 << 20, 32 << 10} {
		t.Run(fmt.Sprint(segmentBytes), func(t *testing.T) {
			mem := newMem(t)
			fsys := faultfs.New(mem, faultfs.Plan{})
			o := on(fsys)
			o.MemoryBytes, o.SegmentBytes, o.JournalBytes = 256<<10, segmentBytes, 1<<20
			c := mustOpen(t, o)
			mustCreate(t, c, "failing", TopicConfig{Partitions: 3})
			mustCreate(t, c, "healthy", TopicConfig{})
			fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Forever: true, Err: syscall.EIO,
				Match: func(op faultfs.Op) bool { return strings.Contains(op.Name, "/failing-") }}}})

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // only a hang takes that long
			defer cancel()
			healthy, err := c.Partition(at("healthy", 0))
			if err != nil {
				t.Fatal(err)
			}
			want := map[topic.Partition][]string{}
			for i := range int32(3) {
				failing := at("failing", i)
				want[failing] = fillFailing(t, c, failing)
				for range 100 { // more than the write buffer holds
					v := strings.Repeat("y", 4000)
					if _, err := healthy.Append(ctx, record(v), log.AppendOptions{}); err != nil {
						t.Fatalf("append beside %s, which has failed: %v", failing, err)
					}
					want[at("healthy", 0)] = append(want[at("healthy", 0)], v)
				}
				all := readFailed(t, c, failing, want[failing])
				if i == 0 && segmentBytes > o.MemoryBytes && all { // it failed with a full write buffer
					t.Errorf("all of %s can be read: its write buffer was not released", failing)
				}
			}

			if !exists(mem, wal.RescueFile) { // half of the journal was freed meanwhile
				t.Error("there is no rescue file")
			}
			killed := mem.KillClone()
			if err := killed.Remove(dataDir + "/" + datadir.LockFile); err != nil {
				t.Fatal(err)
			}
			fsys.SetPlan(faultfs.Plan{})
			for i := range int32(3) {
				if err := c.Reopen(ctx, at("failing", i)); err != nil {
					t.Fatal(err)
				}
			}
			hasAll(t, c, want)
			mustClose(t, c)
			hasAll(t, mustOpen(t, on(killed)), want)
		})
	}
}

// readFailed reads a partition that has failed. Readers get its records in order, and the
// failure for those that are neither in the write buffer nor in the segments. It reports
// whether all can be read.
func readFailed(t *testing.T, c *Catalog, tp topic.Partition, want []string) (all bool) {
	t.Helper()
	l, err := c.Partition(tp)
	if err != nil {
		t.Fatal(err)
	}
	for i, w := range want {
		f, err := l.Read(int64(i), log.ReadOptions{BytesMax: 1})
		if errors.Is(err, log.ErrLatched) && errors.Is(err, syscall.EIO) {
			return false
		}
		if err != nil {
			t.Fatalf("read of record %d of %s: %v", i, tp, err)
		}
		for b := range f.Batches() {
			var records batch.Records
			if records.Reset(b); !records.Next() || string(records.Record().Value) != w {
				t.Errorf("record %d of %s is another one", i, tp)
			}
		}
		f.Close()
	}
	return true
}

// hasAll compares the records of partitions with the acknowledged ones. A partition may have
// one more, whose append failed.
func hasAll(t *testing.T, c *Catalog, want map[topic.Partition][]string) {
	t.Helper()
	for tp, acknowledged := range want {
		got := values(t, c, tp)
		if len(got) > len(acknowledged)+1 || !slices.Equal(got[:min(len(got), len(acknowledged))], acknowledged) {
			t.Errorf("%s has %d records, acknowledged were %d", tp, len(got), len(acknowledged))
		}
	}
}

// forgetful is a file system on which a write has failed, and whose SyncAll does not report that
// because another program has seen the error first. Only the descriptor of the lock still reports it, once.
type forgetful struct{ *faultfs.FS }

func (f forgetful) Lock(name string) (io.Closer, error) {
	lock, err := f.FS.Lock(name)
	return &earlyDescriptor{Closer: lock}, err
}

type earlyDescriptor struct {
	io.Closer
	reported atomic.Bool
}

func (d *earlyDescriptor) FailedWrite([]string) error {
	if d.reported.Swap(true) {
		return nil
	}
	return syscall.EIO
}

// TestSyncTogether_EarlierWriteError checks that the directory of each partition is synced by itself
// after such an error, once with its topic id and once with its segment, also for later topics.
func TestSyncTogether_EarlierWriteError(t *testing.T) {
	var synced atomic.Int64
	c := mustOpen(t, on(forgetful{faultfs.New(newMem(t), faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.SyncDir && strings.Contains(op.Name, "-") {
			synced.Add(1)
		}
		return nil
	}})}))
	for _, name := range []string{"a", "b"} {
		mustCreate(t, c, name, TopicConfig{Partitions: togetherMin})
		if n := synced.Swap(0); n < 2*togetherMin {
			t.Errorf("topic %s: %d syncs for the directories of %d partitions", name, n, togetherMin)
		}
	}
}
