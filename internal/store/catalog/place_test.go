package catalog

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// A directory in a lower layer of overlayfs (EXDEV) or a mount point (EBUSY) cannot be
// renamed, and a mount point cannot be removed.
func TestDeleteTopic_DirectoryCannotBeRenamed(t *testing.T) {
	for _, c := range []struct {
		err    error
		remove bool
	}{{syscall.EXDEV, true}, {syscall.EBUSY, false}} {
		t.Run(fmt.Sprint(c.err), func(t *testing.T) {
			dir := dataDir + "/a-0"
			store := mustOpen(t, on(faultfs.New(newMem(t), faultfs.Plan{Hook: func(op faultfs.Op) error {
				if op.Name == dir && (op.Kind == faultfs.Rename || op.Kind == faultfs.Remove && !c.remove) {
					return c.err
				}
				return nil
			}})))
			for range 2 { // the name can be used again
				mustCreate(t, store, "a", TopicConfig{})
				mustAppend(t, store, at("a", 0), "first")
				if err := store.DeleteTopic(t.Context(), "a"); err != nil {
					t.Fatal(err)
				}
				if left := store.manifest.Deletions; len(left) > 0 {
					t.Errorf("%d deletions are pending", len(left))
				}
				entries, err := store.fs.ReadDir(dir)
				if gone := err != nil; gone != c.remove || len(entries) > 0 {
					t.Errorf("the directory holds %v, %v", entries, err)
				}
			}
			mustClose(t, store)
		})
	}
}

// Without /proc/sys it is not known whether the machine was restarted, and so whether a mapped
// file is complete.
func TestOpen_WithoutBootID(t *testing.T) {
	if *direct {
		t.Skip("no tail")
	}
	mem := newMem(t)
	o := on(mem)
	o.Durability = log.DurabilityOS
	c := mustOpen(t, o)
	mustCreate(t, c, "a", TopicConfig{})
	mustAppend(t, c, at("a", 0), "1", "2")
	killed := mem.KillClone()
	mustClose(t, c)

	killed.SetPlace(vfs.Place{Name: "memory", NoBoot: true})
	o.Log.FS = killed
	for want := 2; want < 4; want++ {
		c = mustOpen(t, o)
		if got := values(t, c, at("a", 0)); len(got) != want {
			t.Errorf("%d records, want %d", len(got), want)
		}
		mustAppend(t, c, at("a", 0), "more")
		if _, err := killed.Stat(dataDir + "/" + wal.BufferFile); err == nil {
			t.Error("there is a mapped tail")
		}
		mustClose(t, c)
	}
}
