package catalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// filled creates a directory with two topics and 100 records in each of three partitions, over
// several segments, and closes it cleanly.
func filled(t testing.TB, fsys vfs.FS) {
	t.Helper()
	c := mustOpen(t, on(fsys))
	mustCreate(t, c, "a", TopicConfig{Partitions: 2})
	mustCreate(t, c, "b", TopicConfig{Durability: log.DurabilityOS})
	for _, tp := range c.all() {
		mustAppend(t, c, tp.Partition, numbers(100)...)
	}
	mustClose(t, c)
}

func checkFilled(t testing.TB, c *Catalog) {
	t.Helper()
	n := 0
	for _, p := range c.all() {
		if got := values(t, c, p.Partition); !slices.Equal(got, numbers(100)) {
			t.Errorf("%s holds %d records, want 100", p.Partition, len(got))
		}
		n++
	}
	if n != 3 {
		t.Errorf("%d partitions, want 3", n)
	}
}

func TestOpen_AfterClose(t *testing.T) {
	for name, fsys := range map[string]vfs.FS{"memory": newMem(t), "machine": vfs.Machine()} {
		t.Run(name, func(t *testing.T) {
			o := on(fsys)
			if name == "machine" {
				o.Dir = filepath.Join(t.TempDir(), "made")
			}
			c := mustOpen(t, o)
			mustCreate(t, c, "a", TopicConfig{Partitions: 2, SegmentBytes: 1 << 10})
			want := numbers(60)
			mustAppend(t, c, at("a", 1), want...)
			for range 3 {
				mustClose(t, c)
				if err := c.Close(t.Context()); err != nil {
					t.Fatalf("second Close: %v", err)
				}
				if _, err := c.Partition(at("a", 1)); !errors.Is(err, log.ErrClosed) {
					t.Fatalf("after Close: %v", err)
				}
				c = mustOpen(t, o)
				if got := values(t, c, at("a", 1)); !slices.Equal(got, want) {
					t.Fatalf("got %v", got)
				}
				if got := values(t, c, at("a", 0)); len(got) > 0 {
					t.Fatalf("got %v", got)
				}
				if topics := c.Topics(); len(topics) != 1 || topics[0].Config.SegmentBytes != 1<<10 || !topics[0].Stored || topics[0].Foreign || !slices.Equal(topics[0].Partitions, []int32{0, 1}) {
					t.Fatalf("got %+v", topics)
				}
				mustAppend(t, c, at("a", 1), "more")
				want = append(want, "more")
			}
		})
	}
}

// The clean mark exists only while the directory is closed, and Close leaves only Kafka's
// files and our own at the root.
func TestCleanMark(t *testing.T) {
	mem := newMem(t)
	put(t, mem, checkpoint.CleanShutdownFile, `{"version":0,"brokerEpoch":119}`)
	c := mustOpen(t, on(mem))
	mustCreate(t, c, "a", TopicConfig{})
	mustAppend(t, c, at("a", 0), "1")
	if exists(mem.CrashClone(vfs.CrashOptions{}), checkpoint.CleanShutdownFile) {
		t.Error("the mark is there while the directory is open")
	}
	mustClose(t, c)
	if got, want := content(t, mem.CrashClone(vfs.CrashOptions{}), checkpoint.CleanShutdownFile), `{"version":0,"brokerEpoch":119}`; got != want {
		t.Errorf("the mark is %q, want %q", got, want)
	}
	entries, err := mem.ReadDir(dataDir)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if want := []string{checkpoint.CleanShutdownFile, datadir.LockFile, "a-0", ClockFile, datadir.ManifestFile, checkpoint.RecoveryPointFile, checkpoint.HighWatermarkFile}; !slices.Equal(names, want) {
		t.Errorf("root holds %v, want %v", names, want)
	}
}

func TestOpen_DirectoryInUse(t *testing.T) {
	for name, fsys := range map[string]vfs.FS{"memory": newMem(t), "machine": vfs.Machine()} {
		t.Run(name, func(t *testing.T) {
			o := on(fsys)
			if name == "machine" {
				o.Dir = t.TempDir()
			}
			c := mustOpen(t, o)
			mustCreate(t, c, "a", TopicConfig{})
			mustAppend(t, c, at("a", 0), "1")
			before := tree(t, fsys, o.Dir)
			_, err := Open(o)
			if !errors.Is(err, vfs.ErrLocked) || !strings.Contains(err.Error(), fmt.Sprint(os.Getpid())) {
				t.Errorf("got %v, want ErrLocked with the holder's process id", err)
			}
			sameTree(t, tree(t, fsys, o.Dir), before)
			o.ReadOnly = true
			r := mustOpen(t, o)
			if got := values(t, r, at("a", 0)); !slices.Equal(got, []string{"1"}) {
				t.Errorf("read-only beside it: %v", got)
			}
			mustClose(t, r)
			sameTree(t, tree(t, fsys, o.Dir), before)
			mustClose(t, c)
			o.ReadOnly = false
			mustClose(t, mustOpen(t, o))
		})
	}
}

// Each operation of reading fails once: Open fails, and the directory is byte for byte as
// before.
func TestOpen_FailureChangesNothing(t *testing.T) {
	sample.Slow(t)
	for _, state := range []string{"clean", "killed", "empty", "missing"} {
		t.Run(state, func(t *testing.T) {
			mem := newMem(t)
			switch state {
			case "clean":
				filled(t, mem)
			case "killed":
				filled(t, mem)
				c := mustOpen(t, on(mem))
				mustAppend(t, c, at("a", 0), "lost?")
				mem = mem.KillClone()
				// The id of the dead process, which the next lock removes.
				put(t, mem, datadir.LockFile, "")
			case "missing":
				mem = vfs.NewMem()
			}
			failures := 0
			for n := 0; ; n++ {
				clone := mem.KillClone()
				before := tree(t, clone, dataDir)
				var mu sync.Mutex // Open uses many goroutines
				changed, hit := false, faultfs.Op{}
				fsys := faultfs.New(clone, faultfs.FailNth(n, nil).And(faultfs.Plan{Hook: func(op faultfs.Op) error {
					mu.Lock()
					defer mu.Unlock()
					// Recovery has begun when the removal of the mark is synced.
					changed = changed || op.Kind == faultfs.SyncDir && op.Name == dataDir
					if op.N == n {
						hit = op
					}
					return nil
				}}))
				c, err := Open(on(fsys))
				fired := fsys.Fired()
				fsys.SetPlan(faultfs.Plan{})
				if err == nil {
					mustClose(t, c)
					if !fired {
						break
					}
					continue // the failure had no consequence: a cache, or a close
				}
				failures++
				if !changed && hit.Kind != faultfs.Remove { // otherwise undoing has failed
					sameTree(t, tree(t, clone, dataDir), before)
				}
				c, err = Open(on(clone))
				if err != nil {
					t.Fatalf("after a failed Open at operation %d: %v", n, err)
				}
				if state == "clean" {
					checkFilled(t, c)
				}
				mustClose(t, c)
			}
			if failures == 0 {
				t.Error("no Open failed")
			}
		})
	}
}

// Reasons to refuse a whole directory. Each error has what to do.
func TestOpen_DirectoryRefused(t *testing.T) {
	filledMem := newMem(t)
	filled(t, filledMem)
	newer := "{\n  \"version\": 7,\n"
	newer += fmt.Sprintf("  \"checksum\": \"%016x\"\n}\n", xxhash.Sum64String(newer))
	for _, c := range []struct {
		name    string
		prepare func(t *testing.T, mem *vfs.Mem)
		plan    faultfs.Plan
		change  func(o *Options)
		want    error
		text    string
	}{
		{"newer manifest", func(t *testing.T, mem *vfs.Mem) { put(t, mem, datadir.ManifestFile, newer) }, faultfs.Plan{}, nil, ErrNewerFormat, "use a newer one"},
		{"damaged manifest", func(t *testing.T, mem *vfs.Mem) { flip(t, mem, datadir.ManifestFile, 20) }, faultfs.Plan{}, nil, ErrManifest, "data/oncelog.manifest"},
		{"no permission", nil, failAll(syscall.EACCES, faultfs.Lock), nil, fs.ErrPermission, "give this user"},
		{"no permission to read", nil, failAll(syscall.EACCES, faultfs.ReadDir), nil, fs.ErrPermission, "give this user"},
		{"read-only file system", nil, failAll(syscall.EROFS, faultfs.Lock), nil, syscall.EROFS, "open the directory read-only"},
		{"too many files", nil, faultfs.FailFrom(20, syscall.EMFILE, faultfs.Open), nil, syscall.EMFILE, "ulimit"},
		{"file", nil, faultfs.Plan{}, func(o *Options) { o.Dir = dataDir + "/" + datadir.ManifestFile }, nil, "it is a file"},
		{"partition", nil, faultfs.Plan{}, func(o *Options) { o.Dir = dataDir + "/a-1" }, ErrPartitionDir, "open data, and in it the partition a-1"},
		{"partition, read-only", nil, faultfs.Plan{}, func(o *Options) { o.Dir, o.ReadOnly = dataDir+"/a-1", true }, ErrPartitionDir, "open data"},
		{"no parent", nil, faultfs.Plan{}, func(o *Options) { o.Dir = "x/y" }, fs.ErrNotExist, "parent directory"},
		{"missing, read-only", nil, faultfs.Plan{}, func(o *Options) { o.Dir, o.ReadOnly = "x", true }, fs.ErrNotExist, "check the path"},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := filledMem.KillClone()
			if c.prepare != nil {
				c.prepare(t, mem)
			}
			before := tree(t, mem, ".")
			o := on(faultfs.New(mem, c.plan))
			if c.change != nil {
				c.change(&o)
			}
			_, err := Open(o)
			if err == nil || c.want != nil && !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text) {
				t.Fatalf("got %v, want %v with %q", err, c.want, c.text)
			}
			sameTree(t, tree(t, mem, "."), before)
		})
	}
}

func failAll(err error, kinds ...faultfs.Kind) faultfs.Plan {
	return faultfs.FailFrom(0, err, kinds...)
}

// Damage below the recovery point, old formats and missing directories concern one partition.
// It is refused with the details, is not changed, and can be deleted. While it exists there is
// no clean mark.
func TestOpen_PartitionRefused(t *testing.T) {
	segment := "a-1/00000000000000000000.log"
	for _, c := range []struct {
		name   string
		damage func(t *testing.T, mem *vfs.Mem)
		want   error
		marked bool // Close leaves a clean mark
	}{
		{"bit flipped in the last segment", func(t *testing.T, mem *vfs.Mem) {
			flip(t, mem, lastSegment(t, mem, "a-1"), 70)
			// Otherwise an index entry behind the damage would hide it from Open.
			for _, ext := range []string{".index", ".timeindex"} {
				if err := mem.Remove(dataDir + "/" + strings.TrimSuffix(lastSegment(t, mem, "a-1"), ".log") + ext); err != nil {
					t.Fatal(err)
				}
			}
		}, log.ErrCorrupt, false},
		{"old message format", func(t *testing.T, mem *vfs.Mem) {
			for name := range tree(t, mem, dataDir+"/a-1") {
				if name != dataDir+"/a-1" {
					if err := mem.Remove(name); err != nil {
						t.Fatal(err)
					}
				}
			}
			put(t, mem, segment, legacyMessage)
		}, batch.ErrLegacyMagic, false},
		{"directory missing", func(t *testing.T, mem *vfs.Mem) {
			if err := removeTree(mem, dataDir+"/a-1"); err != nil {
				t.Fatal(err)
			}
		}, ErrPartitionMissing, true},
		{"another topic's directory", func(t *testing.T, mem *vfs.Mem) {
			m := checkpoint.AppendPartitionMetadata(nil, checkpoint.PartitionMetadata{TopicID: checkpoint.TopicID{1}})
			put(t, mem, "a-1/"+checkpoint.PartitionMetadataFile, string(m))
		}, ErrPartitionMissing, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := newMem(t)
			filled(t, mem)
			c.damage(t, mem)
			before := tree(t, mem, dataDir+"/a-1")
			var reported events
			o := on(mem)
			o.Events = reported.add
			s := mustOpen(t, o)
			_, err := s.Partition(at("a", 1))
			if !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			if got := reported.of(storage.EventPartitionRefused); len(got) != 1 || got[0].Partition != at("a", 1) || !errors.Is(got[0].Err, c.want) {
				t.Errorf("reported %+v", got)
			}
			mustAppend(t, s, at("a", 0), "x")
			mustAppend(t, s, at("b", 0), "x")
			mustClose(t, s)
			sameTree(t, tree(t, mem, dataDir+"/a-1"), before)
			if exists(mem, checkpoint.CleanShutdownFile) != c.marked {
				t.Errorf("clean mark: %v, want %v", !c.marked, c.marked)
			}
			s = mustOpen(t, on(mem))
			if _, err := s.Partition(at("a", 1)); !errors.Is(err, c.want) {
				t.Errorf("when opened again: got %v, want %v", err, c.want)
			}
			if err := s.DeleteTopic(t.Context(), "a"); err != nil {
				t.Error(err)
			}
			mustClose(t, s)
			if !exists(mem, checkpoint.CleanShutdownFile) {
				t.Error("no clean mark although nothing refuses")
			}
		})
	}
}

// Files that cannot be used concern one partition. It is refused and keeps everything, the
// others serve, and there is no clean mark. Once its files can be used it serves again.
func TestOpen_UnusableFiles(t *testing.T) {
	logFile := func(op faultfs.Op) bool {
		return strings.HasPrefix(op.Name, dataDir+"/a-1/") && strings.HasSuffix(op.Name, ".log")
	}
	inside := func(op faultfs.Op) bool { return strings.HasPrefix(op.Name, dataDir+"/a-1/") }
	itself := func(op faultfs.Op) bool { return op.Name == dataDir+"/a-1" }
	for _, c := range []struct {
		name  string
		kind  faultfs.Kind
		match func(op faultfs.Op) bool
		err   error
	}{
		{"bad sector", faultfs.Read, logFile, syscall.EIO},
		{"no permission", faultfs.Open, logFile, syscall.EACCES},
		{"directory without permission", faultfs.ReadDir, itself, syscall.EACCES},
		{"damaged file system", faultfs.Open, inside, syscall.Errno(117)},
		{"write of recovery", faultfs.Write, inside, syscall.EIO},
		{"sync of recovery", faultfs.Sync, inside, syscall.EIO},
	} {
		for _, level := range []log.Durability{log.DurabilityFsync, log.DurabilityOS} {
			if level == log.DurabilityOS && (c.kind == faultfs.Sync || c.kind == faultfs.Write && *direct) {
				continue // that comes after the opening: see TestBehind_SyncFails and TestBehind_WriteFails
			}
			for _, how := range []string{"reopened", "opened again", "killed and opened again"} {
				t.Run(fmt.Sprintf("%s/%s/%s", c.name, level, how), func(t *testing.T) {
					mem := newMem(t)
					s := mustOpen(t, on(mem))
					mustCreate(t, s, "a", TopicConfig{Partitions: 3, Durability: level})
					for i := range int32(3) {
						mustAppend(t, s, at("a", i), "1", "2")
					}
					mem = mem.KillClone()
					fsys := faultfs.New(mem, faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{c.kind}, Match: c.match, Err: c.err, Forever: true}}})
					s = mustOpen(t, on(fsys))
					if _, err := s.Partition(at("a", 1)); !errors.Is(err, c.err) || !strings.Contains(err.Error(), "reopen") {
						t.Fatalf("got %v, want %v", err, c.err)
					} else if strings.Contains(err.Error(), "unmount") != (c.err == syscall.EIO) {
						t.Errorf("got %v, want the advice to mount again only for an I/O error", err)
					}
					for _, i := range []int32{0, 2} { // enough to use journal and mapped file again
						mustAppend(t, s, at("a", i), numbers(50)...)
					}
					switch how {
					case "reopened":
						fsys.SetPlan(faultfs.Plan{})
						if err := s.Reopen(t.Context(), at("a", 1)); err != nil {
							t.Fatal(err)
						}
					case "opened again":
						mustClose(t, s)
						if exists(mem, checkpoint.CleanShutdownFile) {
							t.Error("a clean mark although a partition refuses")
						}
						s = mustOpen(t, on(mem))
					default:
						s = mustOpen(t, on(mem.KillClone()))
					}
					for i, n := range []int{52, 2, 52} {
						if got := values(t, s, at("a", int32(i))); len(got) != n {
							t.Errorf("a-%d holds %d records, want %d", i, len(got), n)
						}
					}
					mustAppend(t, s, at("a", 1), "3")
				})
			}
		}
	}
}

// A directory that is not in the manifest and cannot be inspected may be what an unfinished
// creation left, so it becomes no topic. It may also be one of Kafka's, so there is no clean
// mark.
func TestOpen_UnknownDirectoryUnreadable(t *testing.T) {
	mem := newMem(t)
	filled(t, mem)
	for _, dir := range []string{"left-0", "a-2"} {
		if err := mem.Mkdir(dataDir+"/"+dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	unreadable := func(op faultfs.Op) bool { return op.Name == dataDir+"/left-0" || op.Name == dataDir+"/a-2" }
	fsys := faultfs.New(mem, faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.ReadDir}, Match: unreadable, Forever: true}}})
	var reported events
	o := on(fsys)
	o.Events = reported.add
	c := mustOpen(t, o)
	checkFilled(t, c)
	if got := reported.of(storage.EventPartitionRefused); len(got) != 2 || !errors.Is(got[0].Err, syscall.EIO) {
		t.Errorf("reported %+v", got)
	}
	mustClose(t, c)
	if exists(mem, checkpoint.CleanShutdownFile) {
		t.Error("a clean mark although not everything was seen")
	}
	c = mustOpen(t, on(mem))
	checkFilled(t, c)
	mustClose(t, c)
	if !exists(mem, checkpoint.CleanShutdownFile) {
		t.Error("no clean mark although all was seen")
	}
}

// legacyMessage is a message of format 1 without key, and with value "v".
const legacyMessage = "\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x00\x17" + "\x5b\xa3\x2c\x10" + "\x01\x00" + "\x00\x00\x00\x00\x00\x00\x00\x01" + "\xff\xff\xff\xff" + "\x00\x00\x00\x01v"

// lastSegment returns the name of the newest .log file of a partition.
func lastSegment(t testing.TB, fsys vfs.FS, dir string) string {
	t.Helper()
	last := ""
	for name := range tree(t, fsys, dataDir+"/"+dir) {
		if strings.HasSuffix(name, ".log") && name > last {
			last = name
		}
	}
	return strings.TrimPrefix(last, dataDir+"/")
}

// Directories with fixed names of Kafka's that are no partitions stay as they are.
func TestOpen_LeavesKafkaDirectories(t *testing.T) {
	mem := newMem(t)
	c := mustOpen(t, on(mem))
	mustCreate(t, c, "t", TopicConfig{})
	mustClose(t, c)
	for _, dir := range []string{
		"__cluster_metadata-0", "t-0.0123456789abcdef0123456789abcdef-delete", "t-1.0123456789abcdef0123456789abcdef-stray",
		"t-2.0123456789abcdef0123456789abcdef-future", "lost+found", "u-0", "-1", "t-01", "backup",
	} {
		if err := mem.Mkdir(dataDir+"/"+dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if dir != "u-0" { // it is empty, as an unfinished creation leaves it
			put(t, mem, dir+"/00000000000000000000.log", "rubbish")
		}
	}
	for name, content := range map[string]string{"bootstrap.checkpoint": "x", "meta.properties": "version=1\n", "v-0": "a file", "cleaner-offset-checkpoint": "0\n1\nt 0 5\n", "x.tmp": ""} {
		put(t, mem, name, content)
	}
	before := tree(t, mem, dataDir)
	c = mustOpen(t, on(mem))
	if got := c.all(); len(got) != 1 || got[0].Partition != at("t", 0) {
		t.Errorf("partitions %v", got)
	}
	mustClose(t, c)
	after := tree(t, mem, dataDir)
	sameTree(t, after, before)
}

// A process that died while it created or removed journal or mapped file leaves a file that is
// not in use. The next opening removes that file, and no other.
func TestOpen_RemovesUnusedFiles(t *testing.T) {
	all := []string{wal.JournalFile, wal.BufferFile, wal.JournalFile + ".tmp", wal.BufferFile + ".tmp"}
	for _, c := range []struct {
		name  string
		level log.Durability // level of an append; 0: there is none
		used  string         // file that stays until the store is closed
	}{
		{"nothing in use", log.DurabilityDefault, ""},
		{"journal in use", log.DurabilityFsync, wal.JournalFile},
		{"tail in use", log.DurabilityOS, wal.BufferFile},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := newMem(t)
			o := on(mem)
			o.Direct, o.MemoryBytes, o.JournalBytes, o.TailBytes = false, 1<<20, wal.JournalBytesMin, 256<<10
			s := mustOpen(t, o)
			mustCreate(t, s, "a", TopicConfig{Durability: c.level})
			if c.used != "" {
				mustAppend(t, s, at("a", 0), "x")
			}
			left := mem.KillClone()
			for _, name := range all {
				if name != c.used {
					if err := vfs.Replace(left, filepath.Join(dataDir, name), []byte("unfinished")); err != nil {
						t.Fatal(err)
					}
				}
			}
			o.Log.FS = left
			s = mustOpen(t, o)
			there := func() (names []string) {
				for name := range tree(t, left, dataDir) {
					if slices.Contains(all, filepath.Base(name)) {
						names = append(names, filepath.Base(name))
					}
				}
				return names
			}
			if names := there(); len(names) > 1 || len(names) == 1 && names[0] != c.used {
				t.Errorf("opened with %v, want %q", names, c.used)
			}
			if c.used != "" && !slices.Equal(values(t, s, at("a", 0)), []string{"x"}) {
				t.Errorf("the partition has %v", values(t, s, at("a", 0)))
			}
			mustClose(t, s)
			if names := there(); len(names) > 0 {
				t.Errorf("closed with %v", names)
			}
		})
	}
}

// Without the manifest it is not known to which topics the contents of journal and mapped file
// belong. A directory that has lost it is refused, and not changed.
func TestOpen_ManifestMissing(t *testing.T) {
	if *direct {
		return // appends leave nothing that needs a manifest
	}
	for level, name := range map[log.Durability]string{log.DurabilityFsync: wal.JournalFile, log.DurabilityOS: wal.BufferFile} {
		mem := newMem(t)
		c := mustOpen(t, on(mem))
		mustCreate(t, c, "t", TopicConfig{Durability: level})
		mustAppend(t, c, at("t", 0), "a")
		killed := mem.KillClone()
		manifest, err := vfs.ReadFile(killed, filepath.Join(dataDir, datadir.ManifestFile), 1<<20)
		if err == nil {
			err = killed.Remove(filepath.Join(dataDir, datadir.ManifestFile))
		}
		if err != nil {
			t.Fatal(err)
		}
		_, err = Open(on(killed))
		if _, ok := errors.AsType[*ManifestError](err); !ok || !strings.Contains(err.Error(), name) {
			t.Errorf("level %s: opens without a manifest: %v, want a *ManifestError that names %s", level, err, name)
		}
		if err := vfs.Replace(killed, filepath.Join(dataDir, datadir.ManifestFile), manifest); err != nil {
			t.Fatal(err)
		}
		again := mustOpen(t, on(killed))
		if got := values(t, again, at("t", 0)); len(got) != 1 || got[0] != "a" {
			t.Errorf("level %s: with the manifest back it has %q, want a", level, got)
		}
	}
}

// If an opener created the directory and died before its name was durable, the next opener
// makes it durable before it acknowledges anything.
func TestOpen_DirectoryNameIsDurable(t *testing.T) {
	mem := vfs.NewMem()
	dying := faultfs.New(mem, faultfs.FailFrom(0, syscall.EIO, faultfs.SyncDir, faultfs.Remove))
	if c, err := Open(on(dying)); err == nil {
		c.Close(context.Background())
		t.Fatal("opened")
	}
	c := mustOpen(t, on(mem))
	mustCreate(t, c, "t", TopicConfig{})
	mustAppend(t, c, at("t", 0), "kept")
	lost := mem.CrashClone(vfs.CrashOptions{KeepUnsynced: vfs.KeepNone})
	after := mustOpen(t, on(lost))
	if got := values(t, after, at("t", 0)); len(got) != 1 || got[0] != "kept" {
		t.Fatalf("got %q after a power loss, want the record that was acknowledged", got)
	}
}

// Points that could not be recorded do not apply: a partition that is opened again starts
// where it did before.
func TestCheckpoint_FailedPointsDoNotApply(t *testing.T) {
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	c := mustOpen(t, on(fsys))
	mustCreate(t, c, "t", TopicConfig{Cleanup: CleanupDelete})
	mustAppend(t, c, at("t", 0), numbers(5)...)
	before := c.checkpoints.Get(at("t", 0))
	fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{
		Kinds: []faultfs.Kind{faultfs.Write}, Err: syscall.EIO,
		Match: func(op faultfs.Op) bool { return op.Name == dataDir+"/log-start-offset-checkpoint.tmp" },
	}}})
	l, err := c.Partition(at("t", 0))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := l.DeleteRecords(t.Context(), 3); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	if got := c.checkpoints.Get(at("t", 0)); got.LogStart != before.LogStart {
		t.Fatalf("the points are %+v after a failure, they were %+v", got, before)
	}
	if got := l.Frontiers().LogStart; got != 0 {
		t.Fatalf("the log starts at %d after a failure, want 0", got)
	}
}

// TestOpen_NoSpaceForMappedFile opens a store after a crash on a device that has no space to
// map or change the mapped file. It opens without one, and creates it again later.
func TestOpen_NoSpaceForMappedFile(t *testing.T) {
	if *direct {
		t.Skip("there is no write buffer")
	}
	for _, cause := range []error{syscall.ENOSPC, vfs.ErrFault} {
		mem := newMem(t)
		c := mustOpen(t, on(mem))
		mustCreate(t, c, "a", TopicConfig{Durability: log.DurabilityOS})
		mustAppend(t, c, at("a", 0), "one")
		killed := mem.KillClone()
		mustClose(t, c)

		path := filepath.Join(dataDir, wal.BufferFile)
		fsys := faultfs.New(killed, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Map && op.Name == path {
				return cause
			}
			return nil
		}})
		c = mustOpen(t, on(fsys))
		if _, err := killed.Stat(path); err == nil {
			t.Errorf("%v: the old write buffer is still there", cause)
		}
		fsys.SetPlan(faultfs.Plan{})
		mustAppend(t, c, at("a", 0), "two")
		if _, err := killed.Stat(path); err != nil {
			t.Errorf("%v: there is no new write buffer: %v", cause, err)
		}
		l, err := c.Partition(at("a", 0))
		if err != nil {
			t.Fatal(err)
		}
		if end := l.Frontiers().LogEnd; end != 2 {
			t.Errorf("%v: the log ends at %d", cause, end)
		}
		mustClose(t, c)
	}
}

// TestOpen_RecoveryPointsUnreadable: the journal does not have what was checkpointed. Without
// recovery points, where it ends must not be taken for the end of a log.
func TestOpen_RecoveryPointsUnreadable(t *testing.T) {
	mem := newMem(t)
	c := mustOpen(t, on(mem))
	mustCreate(t, c, "a", TopicConfig{})
	mustAppend(t, c, at("a", 0), "one", "two")
	if err := c.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	if j := c.journal(); j != nil {
		j.CloseHalf()
		if err := c.space.free(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for name, lose := range map[string]func(killed *vfs.Mem) error{
		"flipped": func(killed *vfs.Mem) error { flipIn(t, killed, checkpoint.RecoveryPointFile, 0); return nil },
		"missing": func(killed *vfs.Mem) error {
			return killed.Remove(filepath.Join(dataDir, checkpoint.RecoveryPointFile))
		},
	} {
		killed := mem.KillClone()
		if err := lose(killed); err != nil {
			t.Fatal(err)
		}
		if got := values(t, mustOpen(t, on(killed)), at("a", 0)); len(got) != 2 {
			t.Errorf("%s: records %q are left of two", name, got)
		}
	}
}
