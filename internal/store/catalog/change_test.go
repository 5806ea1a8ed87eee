package catalog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// manifestFault lets the next manifest be renamed, but not durably, and lets all later writes
// of a manifest fail.
func manifestFault() faultfs.Plan {
	var renamed, failed atomic.Bool
	return faultfs.Plan{Hook: func(op faultfs.Op) error {
		ours := strings.HasPrefix(op.Name, dataDir+"/"+datadir.ManifestFile)
		switch {
		case !renamed.Load():
			renamed.Store(ours && op.Kind == faultfs.Rename)
		case ours, op.Kind == faultfs.SyncDir && op.Name == dataDir && !failed.Swap(true):
			return syscall.EIO
		}
		return nil
	}}
}

// doubtful returns a catalog whose last change is in doubt: the file has it.
func doubtful(t *testing.T, change func(c *Catalog) error) (*Catalog, *vfs.Mem, *faultfs.FS) {
	t.Helper()
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	c := mustOpen(t, on(fsys))
	mustCreate(t, c, "a", TopicConfig{})
	mustCreate(t, c, "other", TopicConfig{})
	mustAppend(t, c, at("a", 0), "before")
	mustAppend(t, c, at("other", 0), "before")
	fsys.SetPlan(manifestFault())
	if err := change(c); !errors.Is(err, log.ErrOutcomeUnknown) || !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want ErrOutcomeUnknown and the cause", err)
	}
	return c, mem, fsys
}

// A topic whose deletion is in doubt takes no more appends. The deletion is finished as soon
// as the manifest can be written. If a crash undoes it, nothing is lost.
func TestDeleteTopic_InDoubt(t *testing.T) {
	remove := func(c *Catalog) error { return c.DeleteTopic(t.Context(), "a") }
	for _, how := range []string{"change", "tick", "close", "kill"} {
		t.Run(how, func(t *testing.T) {
			c, mem, fsys := doubtful(t, remove)
			if _, err := appendTo(c, at("a", 0), record("lost")); !errors.Is(err, ErrUnknownPartition) {
				t.Errorf("append while in doubt: %v", err)
			}
			mustAppend(t, c, at("other", 0), "after")
			fsys.SetPlan(faultfs.Plan{})
			switch how {
			case "change":
				mustCreate(t, c, "a", TopicConfig{}) // finishes the deletion first
				if got := values(t, c, at("a", 0)); len(got) > 0 {
					t.Errorf("made again it holds %v", got)
				}
				if err := c.DeleteTopic(t.Context(), "a"); err != nil {
					t.Fatal(err)
				}
			case "tick":
				c.tryResolveDoubt()
				if exists(mem, "a-0") || len(c.manifest.Deletions) > 0 {
					t.Error("the deletion is not finished")
				}
			case "close":
				mustClose(t, c)
				if !exists(mem, checkpoint.CleanShutdownFile) {
					t.Error("no clean mark")
				}
			}
			left := mem
			if how != "close" {
				left = mem.KillClone()
			}
			again := mustOpen(t, on(left))
			if _, err := again.Partition(at("a", 0)); !errors.Is(err, ErrUnknownPartition) {
				t.Errorf("opened again: %v", err)
			}
			if got := values(t, again, at("other", 0)); len(got) != 2 {
				t.Errorf("the other topic holds %v", got)
			}
			if exists(left, "a-0") {
				t.Error("its directory is still there")
			}
		})
	}
}

// While a deletion is in doubt, a crash may bring the topic back. Then it has all its records,
// whatever was freed of the journal.
func TestDeleteTopic_InDoubtThenCrash(t *testing.T) {
	var old string
	c, mem, fsys := doubtful(t, func(c *Catalog) error {
		old = content(t, c.fs, datadir.ManifestFile)
		return c.DeleteTopic(t.Context(), "a")
	})
	put(t, mem, datadir.ManifestFile, old) // as if the rename was lost
	if j := c.journal(); j != nil {
		j.CloseHalf()
		if err := c.space.free(t.Context()); !errors.Is(err, log.ErrOutcomeUnknown) {
			t.Errorf("the journal is freed: %v", err)
		}
	}
	for _, left := range []*vfs.Mem{mem.KillClone(), mem.CrashClone(vfs.CrashOptions{})} {
		again := mustOpen(t, on(left))
		if got := values(t, again, at("a", 0)); len(got) != 1 {
			t.Errorf("it holds %v", got)
		}
	}
	if err := c.Close(t.Context()); !errors.Is(err, syscall.EIO) {
		t.Errorf("closed in doubt: %v", err)
	}
	if exists(mem, checkpoint.CleanShutdownFile) {
		t.Error("a clean mark although the manifest is in doubt")
	}
	fsys.SetPlan(faultfs.Plan{})
}

// Other changes in doubt have no effect at the next opening, once the store has changed
// anything else.
func TestChange_InDoubtIsUndone(t *testing.T) {
	for name, c := range map[string]struct {
		change func(c *Catalog) error
		check  func(t *testing.T, c *Catalog)
	}{
		"create": {
			func(c *Catalog) error { return c.CreateTopic(t.Context(), "b", TopicConfig{}) },
			func(t *testing.T, c *Catalog) {
				if _, err := c.Partition(at("b", 0)); !errors.Is(err, ErrUnknownPartition) {
					t.Errorf("the topic: %v", err)
				}
			},
		},
		"grow": {
			func(c *Catalog) error { return c.AddPartitions(t.Context(), "a", 3) },
			func(t *testing.T, c *Catalog) {
				if _, err := c.Partition(at("a", 1)); !errors.Is(err, ErrUnknownPartition) {
					t.Errorf("the partition: %v", err)
				}
			},
		},
		"alter": {
			func(c *Catalog) error {
				return c.AlterTopic(t.Context(), "a", TopicConfig{Cleanup: CleanupDelete, RetentionBytes: 1})
			},
			func(t *testing.T, c *Catalog) {
				if got := c.Topics()[0].Config; got != (TopicConfig{}) {
					t.Errorf("configuration %+v", got)
				}
			},
		},
	} {
		for _, how := range []string{"tick", "close", "change"} {
			t.Run(name+"/"+how, func(t *testing.T) {
				s, mem, fsys := doubtful(t, c.change)
				mustAppend(t, s, at("a", 0), "acknowledged") // it still serves
				fsys.SetPlan(faultfs.Plan{})
				left := mem
				switch how {
				case "tick":
					s.tryResolveDoubt()
					left = mem.KillClone()
				case "change":
					if err := s.Reopen(t.Context(), at("a", 0)); err != nil {
						t.Fatal(err)
					}
					left = mem.KillClone()
				case "close":
					mustClose(t, s)
				}
				again := mustOpen(t, on(left))
				c.check(t, again)
				if got := values(t, again, at("a", 0)); len(got) != 2 {
					t.Errorf("got %v", got)
				}
			})
		}
	}
}

// If a change of the level is in doubt, the partitions are refused, because recovery uses the
// level in the manifest.
func TestAlterTopic_LevelInDoubt(t *testing.T) {
	for _, level := range []log.Durability{log.DurabilityOS, log.DurabilityFsync} {
		mem := newMem(t)
		fsys := faultfs.New(mem, faultfs.Plan{})
		c := mustOpen(t, on(fsys))
		mustCreate(t, c, "a", TopicConfig{Durability: log.DurabilityOS + log.DurabilityFsync - level})
		mustAppend(t, c, at("a", 0), "before")
		fsys.SetPlan(manifestFault())
		if err := c.AlterTopic(t.Context(), "a", TopicConfig{Durability: level}); !errors.Is(err, log.ErrOutcomeUnknown) {
			t.Fatalf("got %v", err)
		}
		if _, err := appendTo(c, at("a", 0), record("lost")); !errors.Is(err, log.ErrOutcomeUnknown) {
			t.Errorf("append while in doubt: %v", err)
		}
		for _, left := range []*vfs.Mem{mem.KillClone(), mem.CrashClone(vfs.CrashOptions{})} {
			again := mustOpen(t, on(left))
			if got := values(t, again, at("a", 0)); len(got) != 1 {
				t.Errorf("after a crash in doubt it holds %v", got)
			}
		}
		if err := c.Reopen(t.Context(), at("a", 0)); !errors.Is(err, syscall.EIO) {
			t.Errorf("reopened in doubt: %v", err)
		}
		fsys.SetPlan(faultfs.Plan{})
		if err := c.Reopen(t.Context(), at("a", 0)); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, c, at("a", 0), "after")
		again := mustOpen(t, on(mem.KillClone()))
		if got := values(t, again, at("a", 0)); len(got) != 2 {
			t.Errorf("it holds %v", got)
		}
		mustClose(t, c)
	}
}

// The maintenance loop resolves a change in doubt, and reports an error while it cannot.
func TestMaintenance_ResolvesDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reported events
		mem := newMem(t)
		fsys := faultfs.New(mem, faultfs.Plan{})
		o := on(fsys)
		o.Events = reported.add
		c := mustOpen(t, o)
		mustCreate(t, c, "a", TopicConfig{})
		fsys.SetPlan(manifestFault())
		if err := c.DeleteTopic(t.Context(), "a"); !errors.Is(err, log.ErrOutcomeUnknown) {
			t.Fatalf("got %v", err)
		}
		time.Sleep(5 * time.Second)
		if got := reported.of(storage.EventMaintenanceFailed); len(got) == 0 || got[0].File != "manifest" || got[0].Partition != (topic.Partition{}) {
			t.Errorf("reported %+v", reported.all)
		}
		fsys.SetPlan(faultfs.Plan{})
		time.Sleep(5 * time.Second)
		if c.inDoubt.Load() || exists(mem, "a-0") {
			t.Error("it is still in doubt")
		}
		mustClose(t, c)
	})
}

// TestChange_EndsWithContext makes changes on a device that hangs. Each returns when its
// context ends, and takes effect once the device continues.
func TestChange_EndsWithContext(t *testing.T) {
	for name, change := range map[string]func(ctx context.Context, c *Catalog) error{
		"create": func(ctx context.Context, c *Catalog) error { return c.CreateTopic(ctx, "b", TopicConfig{}) },
		"add":    func(ctx context.Context, c *Catalog) error { return c.AddPartitions(ctx, "a", 2) },
		"alter": func(ctx context.Context, c *Catalog) error {
			return c.AlterTopic(ctx, "a", TopicConfig{SegmentBytes: 1 << 20})
		},
		"delete":  func(ctx context.Context, c *Catalog) error { return c.DeleteTopic(ctx, "a") },
		"reserve": func(ctx context.Context, c *Catalog) error { _, err := c.ReserveIDs(ctx, 1); return err },
	} {
		t.Run(name, func(t *testing.T) {
			fsys := faultfs.New(newMem(t), faultfs.Plan{})
			c := mustOpen(t, on(fsys))
			mustCreate(t, c, "a", TopicConfig{})
			before := c.manifestNow()
			plan, inside, release := stuck(faultfs.Sync)
			fsys.SetPlan(plan)
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				<-inside
				cancel()
			}()
			if err := change(ctx, c); !errors.Is(err, context.Canceled) || !errors.Is(err, log.ErrOutcomeUnknown) {
				t.Errorf("on a hung device: %v", err)
			}
			late, stop := context.WithTimeout(t.Context(), time.Millisecond)
			defer stop()
			if err := change(late, c); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("behind it: %v", err)
			}
			release()
			if c.manifestNow() == before {
				t.Error("the change was not made")
			}
			mustClose(t, c)
		})
	}
}

// manifestNow returns the manifest once no change is in progress.
func (c *Catalog) manifestNow() *datadir.Manifest {
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	return c.manifest
}

// TestDeleteTopic_FrozenPartition deletes a topic with a frozen partition.
func TestDeleteTopic_FrozenPartition(t *testing.T) {
	c := mustOpen(t, on(newMem(t)))
	mustCreate(t, c, "a", TopicConfig{})
	l, err := c.Partition(at("a", 0))
	if err != nil {
		t.Fatal(err)
	}
	if err := owner.Inside(l).Freeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := c.DeleteTopic(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the end of the context", err)
	}
	owner.Inside(l).Thaw()
	c.manifestNow()
	if _, err := c.Partition(at("a", 0)); !errors.Is(err, ErrUnknownPartition) {
		t.Errorf("the topic is not deleted: %v", err)
	}
	mustClose(t, c)
}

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
