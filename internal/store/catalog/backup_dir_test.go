package catalog

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// newVolume creates copyDir as a new file system has it.
func newVolume(t *testing.T, fsys vfs.FS) {
	t.Helper()
	err := errors.Join(fsys.Mkdir(copyDir, 0o755), fsys.Mkdir(filepath.Join(copyDir, "lost+found"), 0o700), fsys.SyncDir("."))
	if err != nil {
		t.Fatal(err)
	}
}

func namesIn(t *testing.T, fsys vfs.FS, dir string) (names []string) {
	t.Helper()
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// A backup needs an empty directory. A restore also takes a data directory in which Open would find nothing.
func TestTarget_OfBackupAndRestore(t *testing.T) {
	for name, c := range map[string]struct {
		property, file, dir string
		topic               bool
		backup, restore     bool // it is accepted
	}{
		"a new volume":                  {backup: true, restore: true},
		"a volume that shows snapshots": {dir: ".zfs", backup: true, restore: true},
		"a file of the user":            {file: "oncelog.properties", restore: true},
		"a hidden file":                 {file: ".profile", restore: true},
		"an earlier backup":             {dir: "monday", restore: true},
		"a store that was only started": {property: kraft.ClusterProperty, restore: true},
		"a store that has had policies": {property: datadir.RevisionProperty, restore: true},
		"a store with a topic":          {topic: true},
		"a store with users":            {property: "access.users"},
		"a formatted Kafka node":        {file: "meta.properties"},
		"a node of a cluster":           {file: datadir.NodeFile},
	} {
		t.Run(name, func(t *testing.T) {
			mem := newMem(t)
			source := busyStore(t, mem)
			newVolume(t, mem)
			var err error
			switch {
			case c.file != "":
				err = vfs.Replace(mem, filepath.Join(copyDir, c.file), []byte("text"))
			case c.dir != "":
				err = mem.Mkdir(filepath.Join(copyDir, c.dir), 0o755)
			case c.topic || c.property != "":
				err = leaveStore(t, mem, c.property)
			}
			if err != nil {
				t.Fatal(err)
			}
			before := namesIn(t, mem, copyDir)
			check := func(what string, fsys vfs.FS, accepted bool, err error) {
				after := namesIn(t, fsys, copyDir)
				refused := errors.Is(err, ErrSnapshotTarget) && strings.Contains(err.Error(), "not empty") && slices.Equal(before, after)
				kept := err == nil && slices.Contains(after, cmp.Or(c.file, c.dir, "lost+found"))
				if (accepted && !kept) || (!accepted && !refused) {
					t.Fatalf("a %s leaves %v of %v: %v", what, after, before, err)
				}
			}
			clone := mem.KillClone()
			r := &Restoration{Manifest: &datadir.Manifest{}, FS: clone, Parallelism: 1, Fill: func(string) error { return nil }}
			check("restore", clone, c.restore, r.Write(t.Context(), "a bucket", copyDir))
			_, err = source.Snapshot(t.Context(), copyDir)
			check("backup", mem, c.backup, err)
			if c.backup {
				wantCopy(t, mem.CrashClone(vfs.CrashOptions{}), copyDir)
			}
		})
	}
}

// leaveStore makes copyDir a store with a property, or without one a store with a topic.
func leaveStore(t *testing.T, mem *vfs.Mem, property string) error {
	o := on(mem)
	o.Dir = copyDir
	c := mustOpen(t, o)
	defer mustClose(t, c)
	if property != "" {
		return c.SetProperty(t.Context(), property, "text")
	}
	mustCreate(t, c, "a", TopicConfig{})
	return nil
}

// A backup that fails at its last step has copied the user's files too. The next one must find the volume empty.
func TestSnapshot_RepeatedInAVolume(t *testing.T) {
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	c := busyStore(t, fsys)
	newVolume(t, mem)
	if err := vfs.Replace(mem, filepath.Join(dataDir, "README"), []byte("text")); err != nil {
		t.Fatal(err)
	}
	isManifest := func(op faultfs.Op) bool { return op.To == filepath.Join(copyDir, datadir.ManifestFile) }
	fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{N: 1, Match: isManifest}}})
	if _, err := c.Snapshot(t.Context(), copyDir); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the first backup returns %v", err)
	}
	if _, err := c.Snapshot(t.Context(), copyDir); err != nil {
		t.Fatal(err)
	}
}

// After a failure the volume is as it was. After a kill or a power loss it is whole, or empty, or
// refused, and the next snapshot fills it.
func TestSnapshot_InterruptedInAVolume(t *testing.T) {
	sample.Slow(t)
	refused := 0
	for n, fired := 0, true; fired; n += 1 + n/8 {
		mem := newMem(t)
		fsys := faultfs.New(mem, faultfs.Plan{})
		c := busyStore(t, fsys)
		newVolume(t, mem)
		before := namesIn(t, mem, copyDir)
		var mu sync.Mutex // The partitions are copied in parallel.
		var images []*vfs.Mem
		onCopy := func(op faultfs.Op) bool { return strings.HasPrefix(op.Name, copyDir) }
		random := rand.New(rand.NewPCG(uint64(n), 0))
		fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{N: n, Err: syscall.EIO, Match: onCopy}}, Hook: func(op faultfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if onCopy(op) && len(images) < 2 && op.N%97 == n%97 {
				images = append(images, mem.CrashClone(vfs.CrashOptions{KeepUnsynced: 0.5, Rand: random}))
			}
			return nil
		}})
		_, err := c.Snapshot(t.Context(), copyDir)
		fired = fsys.Fired()
		fsys.SetPlan(faultfs.Plan{})
		if names := namesIn(t, mem, copyDir); err != nil && !slices.Equal(names, before) {
			t.Fatalf("n = %d: %v leaves %v", n, err, names)
		}
		mustClose(t, c)
		for _, image := range images {
			m, err := datadir.ReadManifest(image, copyDir)
			if err == nil && len(m.Topics) > 0 {
				o := on(image)
				o.Dir = copyDir
				whole := mustOpen(t, o)
				if got := values(t, whole, snapshotTopics[1]); !slices.Equal(got, numbers(60)) {
					t.Errorf("n = %d: the copy opens with %v", n, got)
				}
				mustClose(t, whole)
				continue
			}
			if errors.Is(err, datadir.ErrIncomplete) {
				refused++
			} else if err != nil || slices.Contains(namesIn(t, image, copyDir), "fsync-0") {
				t.Fatalf("n = %d: it leaves %v: %v", n, namesIn(t, image, copyDir), err)
			}
			again := mustOpen(t, on(image))
			if _, err := again.Snapshot(t.Context(), copyDir); err != nil {
				t.Fatalf("n = %d: the next snapshot: %v", n, err)
			}
			mustClose(t, again)
		}
	}
	if refused < 10 {
		t.Errorf("only %d copies were left incomplete", refused)
	}
}
