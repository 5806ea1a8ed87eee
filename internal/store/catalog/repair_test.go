package catalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/fsck"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/partition/wal/journal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// usedDirectory returns a directory with two topics, one at each level, whose records are in
// segments and in memory. If killed is set, the process was killed.
func usedDirectory(t testing.TB, killed bool) *vfs.Mem {
	t.Helper()
	mem := newMem(t)
	o := on(mem)
	o.JournalBytes = 1 << 20 // large enough for everything after the checkpoint
	c := mustOpen(t, o)
	mustCreate(t, c, "a", TopicConfig{Partitions: 2})
	mustCreate(t, c, "b", TopicConfig{Durability: log.DurabilityOS})
	for i := range 100 {
		mustAppend(t, c, at("a", int32(i%2)), fmt.Sprint("a", i))
		mustAppend(t, c, at("b", 0), fmt.Sprint("b", i))
	}
	if killed {
		if err := c.Checkpoint(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			mustAppend(t, c, at("a", int32(i%2)), fmt.Sprint("late a", i))
			mustAppend(t, c, at("b", 0), fmt.Sprint("late b", i))
		}
		return mem.KillClone()
	}
	mustClose(t, c)
	return mem
}

// flipIn changes one byte of a file. A negative pos counts from the end.
func flipIn(t testing.TB, fsys vfs.FS, name string, pos int) {
	t.Helper()
	path := filepath.Join(dataDir, name)
	b, err := vfs.ReadFile(fsys, path, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	if pos < 0 {
		pos += len(b)
	}
	b[pos] ^= 0x21
	if err := errors.Join(vfs.WriteTemp(fsys, path, b), fsys.SyncDir(dataDir)); err != nil {
		t.Fatal(err)
	}
}

// flipRun changes a byte of a valid run of the journal. Which part of the file has such runs
// depends on when the store freed the others.
func flipRun(t testing.TB, fsys vfs.FS) {
	t.Helper()
	for pos := 8192 + 70; ; pos += 4096 {
		flipIn(t, fsys, wal.JournalFile, pos)
		c, err := journal.Read(fsys, dataDir)
		if errors.Is(err, wal.ErrDamaged) {
			return
		}
		if err = errors.Join(err, c.Close()); err != nil {
			t.Fatal(err)
		}
		flipIn(t, fsys, wal.JournalFile, pos)
	}
}

// repairWith repairs the directory that is opened with o.
func repairWith(ctx context.Context, o Options, apply bool) (*storage.RepairReport, error) {
	return fsck.Repair(ctx, fsck.RepairOptions{FS: o.Log.FS, Dir: o.Dir, Now: o.withDefaults().Log.Now, Apply: apply,
		Recover: func(ctx context.Context) error { return Recover(ctx, o) }})
}

func mustRepair(t testing.TB, fsys vfs.FS, apply bool) *storage.RepairReport {
	t.Helper()
	r, err := repairWith(t.Context(), on(fsys), apply)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// segmentOf returns the name of the n-th segment of a partition that has records.
func segmentOf(t testing.TB, fsys vfs.FS, partition string, n int) string {
	t.Helper()
	entries, err := fsys.ReadDir(filepath.Join(dataDir, partition))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".log") {
			continue
		}
		if n == 0 {
			return filepath.Join(partition, e.Name())
		}
		n--
	}
	t.Fatalf("%s has no such segment", partition)
	return ""
}

// damageCase is a kind of damage.
type damageCase struct {
	name    string
	killed  bool
	damage  func(t testing.TB, fsys vfs.FS)
	files   int // damaged files that are reported at the root
	a, b    int // records that are left at least, of 100 in each topic, or 120 if killed
	nothing bool
	memory  bool // the damage is in journal or write buffer
}

var damageCases = []damageCase{
	{name: "sound", damage: func(testing.TB, vfs.FS) {}, a: 100, b: 100, nothing: true},
	{name: "killed", killed: true, damage: func(testing.TB, vfs.FS) {}, a: 120, b: 120, nothing: true},
	{name: "a batch", damage: func(t testing.TB, f vfs.FS) { flipIn(t, f, segmentOf(t, f, "a-0", 0), batch.HeaderSize+9) }, a: 99, b: 100},
	{name: "a batch, killed", killed: true, damage: func(t testing.TB, f vfs.FS) { flipIn(t, f, segmentOf(t, f, "b-0", 0), batch.HeaderSize+9) }, a: 120, b: 119},
	{name: "manifest, a bit", damage: func(t testing.TB, f vfs.FS) { flipBit(t, f, datadir.ManifestFile) }, files: 1, a: 100, b: 100},
	{name: "manifest", damage: func(t testing.TB, f vfs.FS) { flipIn(t, f, datadir.ManifestFile, 30) }, files: 1, a: 100, b: 100},
	{name: "manifest, killed", killed: true, damage: func(t testing.TB, f vfs.FS) { flipIn(t, f, datadir.ManifestFile, 30) }, files: 1, a: 120, b: 120},
	{name: "journal", killed: true, memory: true, damage: flipRun, files: 1, a: 119, b: 120},
	{name: "no journal", killed: true, memory: true, damage: func(t testing.TB, f vfs.FS) { removeIn(t, f, wal.JournalFile) }, files: 1, a: 100, b: 120},
	{name: "write buffer", killed: true, memory: true, damage: func(t testing.TB, f vfs.FS) { flipIn(t, f, wal.BufferFile, 0) }, files: 1, a: 120, b: 100},
	{name: "recovery points", killed: true, damage: func(t testing.TB, f vfs.FS) { flipIn(t, f, checkpoint.RecoveryPointFile, 0) }, files: 1, a: 120, b: 120},
	{name: "recovery points and a batch", killed: true, damage: func(t testing.TB, f vfs.FS) {
		flipIn(t, f, checkpoint.RecoveryPointFile, 0)
		flipIn(t, f, segmentOf(t, f, "a-0", 0), batch.HeaderSize+9)
	}, files: 1, a: 119, b: 120},
	{name: "topic id of the first partition", damage: func(t testing.TB, f vfs.FS) { flipID(t, f, "a-0") }, files: 1, a: 100, b: 100},
	{name: "topic id of the second partition, killed", killed: true, damage: func(t testing.TB, f vfs.FS) { flipID(t, f, "a-1") }, files: 1, a: 120, b: 120},
	{name: "topic id of the only partition, killed", killed: true, damage: func(t testing.TB, f vfs.FS) { flipID(t, f, "b-0") }, files: 1, a: 120, b: 120},
	{name: "topic id and a batch, killed", killed: true, damage: func(t testing.TB, f vfs.FS) {
		flipID(t, f, "b-0")
		flipIn(t, f, segmentOf(t, f, "b-0", 0), batch.HeaderSize+9)
	}, files: 1, a: 120, b: 119},
}

// TestRepair checks that Repair shows what it would do without changing anything, does it, and
// then finds nothing more to do.
func TestRepair(t *testing.T) {
	for _, c := range damageCases {
		if c.memory && *direct {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			mem := usedDirectory(t, c.killed)
			c.damage(t, mem)
			sameVerdict(t, mem, uint64(len(c.name)))
			before := tree(t, mem, dataDir)
			shown := mustRepair(t, mem, false)
			same(t, mem, before)
			if shown.Needed() == c.nothing || shown.Sound != c.nothing || len(shown.Files) != c.files {
				t.Errorf("shown: %+v", shown)
			}
			done := mustRepair(t, mem, true)
			if !done.Sound || done.Needed() != shown.Needed() {
				t.Errorf("done: %+v", done)
			}
			for _, f := range done.Files {
				if _, err := mem.Stat(f.Kept); err != nil && c.name != "no journal" {
					t.Errorf("no copy of %s: %v", f.Path, err)
				}
			}
			before = tree(t, mem, dataDir)
			if r := mustRepair(t, mem, true); r.Needed() || !r.Sound {
				t.Errorf("again: %+v", r)
			}
			same(t, mem, before)
			c.works(t, mem)
		})
	}
}

// works checks that a repaired store has its records and takes more.
func (c *damageCase) works(t testing.TB, mem *vfs.Mem) {
	t.Helper()
	o := mustOpen(t, on(mem))
	a, b := len(values(t, o, at("a", 0)))+len(values(t, o, at("a", 1))), len(values(t, o, at("b", 0)))
	if a < c.a || b < c.b {
		t.Errorf("%d and %d records, want %d and %d", a, b, c.a, c.b)
	}
	mustAppend(t, o, at("a", 0), "more")
	mustAppend(t, o, at("b", 0), "more")
	mustClose(t, o)
}

var errKilled = errors.New("the process is dead")

// TestRepair_Interrupted ends a repair at file operations spread over all of it, by killing
// the process and by a power loss. The next repair loses no more.
func TestRepair_Interrupted(t *testing.T) {
	for _, c := range damageCases {
		if c.nothing || c.memory && *direct || testing.Short() {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			damaged := usedDirectory(t, c.killed)
			c.damage(t, damaged)
			damaged.WriteBack(vfs.CrashOptions{KeepUnsynced: vfs.KeepAll}) // level os promises less
			total := 0
			run := func(mem *vfs.Mem, last int) error {
				o := on(faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
					total = max(total, op.N)
					if op.N >= last {
						return errKilled
					}
					return nil
				}}))
				o.Manual = true
				_, err := repairWith(context.Background(), o, true)
				return err
			}
			if err := run(damaged.KillClone(), math.MaxInt); err != nil {
				t.Fatal(err)
			}
			step := total/24 + 1
			for n := step / 2; n < total; n += step {
				mem := damaged.KillClone()
				if err := run(mem, n); !errors.Is(err, errKilled) {
					t.Fatalf("ended at operation %d: %v", n, err)
				}
				for _, left := range []*vfs.Mem{mem.KillClone(), mem.CrashClone(vfs.CrashOptions{})} {
					if r := mustRepair(t, left, true); !r.Sound {
						t.Errorf("ended at operation %d of %d: %+v", n, total, r)
					}
					c.works(t, left)
				}
				if t.Failed() {
					t.Fatalf("ended at operation %d of %d", n, total)
				}
			}
		})
	}
}

func same(t testing.TB, fsys vfs.FS, before map[string]string) {
	t.Helper()
	after := tree(t, fsys, dataDir)
	for name, content := range before {
		if now, there := after[name]; !there || now != content && filepath.Base(name) != datadir.LockFile { // the lock file has the id of a dead process
			t.Errorf("%s has changed", name)
		}
	}
	if len(after) != len(before) {
		t.Errorf("%d files and directories, were %d", len(after), len(before))
	}
}

func flipBit(t testing.TB, fsys vfs.FS, name string) {
	t.Helper()
	path := filepath.Join(dataDir, name)
	b, err := vfs.ReadFile(fsys, path, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	b[slices.Index(b, '2')] ^= 1
	if err := vfs.WriteTemp(fsys, path, b); err != nil {
		t.Fatal(err)
	}
}

func removeIn(t testing.TB, fsys vfs.FS, name string) {
	t.Helper()
	if err := fsys.Remove(filepath.Join(dataDir, name)); err != nil {
		t.Fatal(err)
	}
}

func TestRepair_DirectoryInUse(t *testing.T) {
	mem := newMem(t)
	mustOpen(t, on(mem))
	for _, apply := range []bool{false, true} {
		if _, err := repairWith(t.Context(), on(mem), apply); !errors.Is(err, vfs.ErrLocked) {
			t.Errorf("apply %v: %v", apply, err)
		}
	}
	o := on(mem)
	o.Dir = "none"
	if _, err := repairWith(t.Context(), o, false); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no directory: %v", err)
	}
}

// TestRepair_AnotherProgramWrote: where journal and segment have different batches, those of
// the other program stay, and no other batches are lost.
func TestRepair_AnotherProgramWrote(t *testing.T) {
	mem := writtenOver(t)
	if r := mustRepair(t, mem, false); len(r.Files) != 1 || r.Sound {
		t.Errorf("shown: %+v", r)
	}
	r := mustRepair(t, mem, true)
	if len(r.Files) != 1 || !r.Sound {
		t.Errorf("done: %+v", r)
	}
	c := mustOpen(t, on(mem))
	if a, b := values(t, c, at("a", 0)), values(t, c, at("b", 0)); !slices.Equal(a, []string{"other"}) || !slices.Equal(b, []string{"ours"}) {
		t.Errorf("a has %q, b has %q", a, b)
	}
	mustAppend(t, c, at("a", 0), "more")
}

// TestRepair_BadSector checks that an unreadable sector costs only the batches that are in it.
func TestRepair_BadSector(t *testing.T) {
	mem := usedDirectory(t, false)
	bad := filepath.Join(dataDir, segmentOf(t, mem, "b-0", 0))
	var replaced atomic.Bool // by a file on other sectors
	fsys := faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Rename && op.To == bad {
			replaced.Store(true)
		}
		if op.Kind == faultfs.Read && op.Name == bad && op.Pos < 100 && !replaced.Load() {
			return syscall.EIO
		}
		return nil
	}})
	r := mustRepair(t, fsys, true)
	if !r.Sound || !r.Needed() {
		t.Errorf("%+v", r)
	}
	fsys.SetPlan(faultfs.Plan{})
	if n := len(values(t, mustOpen(t, on(fsys)), at("b", 0))); n == 0 || n == 100 {
		t.Errorf("%d of 100 records are left", n)
	}
}

// TestRepair_DeviceFull checks that nothing changes unless there is space for every step that
// needs some.
func TestRepair_DeviceFull(t *testing.T) {
	mem := usedDirectory(t, false)
	flipIn(t, mem, segmentOf(t, mem, "a-0", 0), batch.HeaderSize+9)
	flipIn(t, mem, segmentOf(t, mem, "b-0", 1), batch.HeaderSize+9)
	before := tree(t, mem, dataDir)
	full := 0
	for room := int64(0); ; room += 4096 {
		tight := mem.KillClone()
		tight.SetCapacity(tight.Used() + room)
		_, err := repairWith(t.Context(), on(tight), true)
		if err == nil {
			break
		}
		if !errors.Is(err, log.ErrNoSpace) && !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("%d bytes of room: %v", room, err)
		}
		if strings.Contains(err.Error(), "nothing was changed") {
			same(t, tight, before)
			full++
		}
		tight.SetCapacity(1 << 40)
		if r := mustRepair(t, tight, true); !r.Sound {
			t.Fatalf("%d bytes of room, and then enough: %+v", room, r)
		}
	}
	if full == 0 {
		t.Error("it was never full")
	}
}

// flipID changes one bit of the topic id in a partition.metadata, so that it is another id.
func flipID(t testing.TB, fsys vfs.FS, partition string) {
	t.Helper()
	path := filepath.Join(dataDir, partition, checkpoint.PartitionMetadataFile)
	b, err := vfs.ReadFile(fsys, path, 1000)
	if err != nil {
		t.Fatal(err)
	}
	is, err := checkpoint.ReadPartitionMetadata(b)
	if err != nil {
		t.Fatal(err)
	}
	for bit := range 7 {
		b[len(b)-5] ^= 1 << bit
		if m, err := checkpoint.ReadPartitionMetadata(b); err == nil && m.TopicID != is.TopicID {
			if err := errors.Join(vfs.WriteTemp(fsys, path, b), fsys.SyncDir(filepath.Dir(path))); err != nil {
				t.Fatal(err)
			}
			return
		}
		b[len(b)-5] ^= 1 << bit
	}
	t.Fatal("no bit gives another id")
}

// TestRepair_RescueFile changes single bytes of the rescue file, which has records that two
// refused partitions lack. Each change is reported and costs at most the records in one block
// of the file: one batch, unless the byte is in the positions of batches.
func TestRepair_RescueFile(t *testing.T) {
	sample.Slow(t)
	if *direct {
		t.Skip("there is no journal")
	}
	mem := usedDirectory(t, true)
	for _, partition := range []string{"a-0", "a-1"} {
		flipIn(t, mem, segmentOf(t, mem, partition, 0), batch.HeaderSize+9)
	}
	mustClose(t, mustOpen(t, on(mem)))
	file, err := vfs.ReadFile(mem, filepath.Join(dataDir, wal.RescueFile), 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	const late, inBlock, step = 10, 28, 397 // records of a partition that only the file has, and the most in one block
	changed, exact := 0, 0
	for pos := 0; pos < len(file); pos += step {
		damaged := mem.KillClone()
		flipIn(t, damaged, wal.RescueFile, pos)
		_, err := journal.ReadRescue(damaged, dataDir)
		hit := errors.Is(err, wal.ErrDamaged)
		r := mustRepair(t, damaged, true)
		if !r.Sound || hit != (len(r.Files) == 1 && strings.HasSuffix(r.Files[0].Path, wal.RescueFile)) {
			t.Fatalf("byte %d, damaged %v: %+v", pos, hit, r)
		}
		c := mustOpen(t, on(damaged))
		a, b := len(values(t, c, at("a", 0)))+len(values(t, c, at("a", 1))), len(values(t, c, at("b", 0)))
		mustClose(t, c)
		if b != 120 || a < 118-min(late, inBlock) || !hit && a != 118 {
			t.Errorf("byte %d, damaged %v: %d and %d records", pos, hit, a, b)
		}
		if hit {
			changed++
			if a >= 116 {
				exact++
			}
		}
	}
	if changed == 0 || exact < changed/2 {
		t.Errorf("of %d wrong bytes %d cost no more than what they hit", changed, exact)
	}
}
