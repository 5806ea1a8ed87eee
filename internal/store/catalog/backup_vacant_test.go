package catalog

import (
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
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// newVolume creates copyDir with what a new volume may have.
func newVolume(t *testing.T, fsys vfs.FS) {
	t.Helper()
	err := errors.Join(fsys.Mkdir(copyDir, 0o755), fsys.Mkdir(filepath.Join(copyDir, "lost+found"), 0o700),
		fsys.Mkdir(filepath.Join(copyDir, "notes-1"), 0o755), vfs.Replace(fsys, filepath.Join(copyDir, "notes-1", "text"), []byte("no partition")),
		vfs.Replace(fsys, filepath.Join(copyDir, "oncelog.properties"), []byte("of the user")), fsys.SyncDir("."))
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

func TestSnapshot_FillsWhatOpenTakesAsEmpty(t *testing.T) {
	for name, c := range map[string]struct {
		property, file string
		topic          bool
		refusal        string
	}{
		"a store that was only started": {property: kraft.ClusterProperty},
		"a store with a topic":          {topic: true, refusal: "not empty"},
		"a store with users":            {property: "access.users", refusal: "not empty"},
		"a formatted Kafka node":        {file: "meta.properties", refusal: "not empty"},
		"a node of a cluster":           {file: datadir.NodeFile, refusal: "not empty"},
		"a file that the source has":    {file: "README", refusal: "would replace the file README"},
	} {
		t.Run(name, func(t *testing.T) {
			mem := newMem(t)
			source := busyStore(t, mem)
			newVolume(t, mem)
			o := on(mem)
			o.Dir = copyDir
			earlier := mustOpen(t, o)
			if c.topic {
				mustCreate(t, earlier, "a", TopicConfig{})
			}
			var err error
			if c.property != "" {
				err = earlier.SetProperty(t.Context(), c.property, "text")
			}
			if mustClose(t, earlier); c.file != "" {
				err = errors.Join(vfs.Replace(mem, filepath.Join(copyDir, c.file), []byte("one")), vfs.Replace(mem, filepath.Join(dataDir, "README"), []byte("two")))
			}
			if err != nil {
				t.Fatal(err)
			}
			before := namesIn(t, mem, copyDir)
			_, err = source.Snapshot(t.Context(), copyDir)
			if c.refusal != "" {
				if !errors.Is(err, ErrSnapshotTarget) || !strings.Contains(err.Error(), c.refusal) || !slices.Equal(before, namesIn(t, mem, copyDir)) {
					t.Errorf("it leaves %v of %v: %v", namesIn(t, mem, copyDir), before, err)
				}
				return
			}
			if names := namesIn(t, mem, copyDir); err != nil || !slices.Contains(names, "lost+found") || !slices.Contains(names, "oncelog.properties") {
				t.Fatalf("it leaves %v: %v", names, err)
			}
			wantCopy(t, mem.CrashClone(vfs.CrashOptions{}), copyDir)
		})
	}
}

// After a failure the volume is as it was. After a kill or a power loss it is whole, or empty, or
// refused, and the next snapshot fills it.
func TestSnapshot_InterruptedInAVolume(t *testing.T) {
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
