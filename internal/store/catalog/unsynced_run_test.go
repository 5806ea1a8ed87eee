package catalog

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oncelog/oncelog/internal/partition/topic"
	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// The tests of this file queue an append to a-0 and then one to b-0. The second must never survive without the first.

// twoTopics returns a catalog whose topics a and b have one durable record each.
func twoTopics(t *testing.T, manual bool) (*Catalog, *vfs.Mem, *faultfs.FS) {
	if *direct {
		t.Skip("there is no journal")
	}
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	o := on(fsys)
	o.Manual, o.Parallelism = manual, 1
	c := mustOpen(t, o)
	for _, name := range []string{"a", "b"} {
		mustCreate(t, c, name, TopicConfig{})
		mustAppend(t, c, at(name, 0), "durable")
	}
	return c, mem, fsys
}

func queuePair(t *testing.T, c *Catalog) {
	t.Helper()
	for _, name := range []string{"a", "b"} {
		l, err := c.Partition(at(name, 0))
		if err == nil {
			_, err = l.Append(t.Context(), record("queued"), log.AppendOptions{NoWait: true})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// wantPrefix opens a directory after queuePair.
func wantPrefix(t *testing.T, mem *vfs.Mem) {
	t.Helper()
	c := mustOpen(t, on(mem))
	defer mustClose(t, c)
	a, b := values(t, c, at("a", 0)), values(t, c, at("b", 0))
	if slices.Contains(b, "queued") && !slices.Contains(a, "queued") {
		t.Errorf("b has %q, and a only %q", b, a)
	}
}

func onJournal(kind faultfs.Kind, err error) faultfs.Plan {
	return faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{kind}, Forever: true, Err: err,
		Match: func(op faultfs.Op) bool { return filepath.Base(op.Name) == wal.JournalFile }}}}
}

func rescueNow(t *testing.T, c *Catalog, tp topic.Partition) error {
	t.Helper()
	c.space.mu.Lock()
	defer c.space.mu.Unlock()
	return c.space.rescue([]topic.Partition{tp})
}

// TestRescue_RetriesAddNothing rescues a partition again and again, as a store does while it cannot free its journal.
func TestRescue_RetriesAddNothing(t *testing.T) {
	c, mem, _ := twoTopics(t, true)
	for range 3 {
		if err := rescueNow(t, c, at("a", 0)); err != nil {
			t.Fatal(err)
		}
	}
	wantOneRescued(t, mem, c.keyOf(at("a", 0)))
}

func wantOneRescued(t *testing.T, mem *vfs.Mem, key wal.Key) {
	t.Helper()
	r, err := wal.ReadRecovery(mem, dataDir, wal.State{}, true)
	if err != nil {
		t.Fatal(err)
	}
	if pieces := r.Pieces(key); len(pieces) != 1 {
		t.Errorf("the rescue file has %d pieces for one durable append", len(pieces))
	}
}

// TestRescue_RunNotSynced writes and fails to sync a run just when the rescue of a partition opens the journal.
func TestRescue_RunNotSynced(t *testing.T) {
	c, mem, fsys := twoTopics(t, true)
	queuePair(t, c)
	fsys.SetPlan(onJournal(faultfs.Sync, nil).And(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Open && filepath.Base(op.Name) == wal.JournalFile {
			c.journal().TryFlush()
		}
		return nil
	}}))
	if err := rescueNow(t, c, at("b", 0)); err != nil || c.journal().Err() == nil {
		t.Fatalf("the rescue returns %v, and the journal %v", err, c.journal().Err())
	}
	wantOneRescued(t, mem, c.keyOf(at("b", 0)))
	if err := rescueNow(t, c, at("a", 0)); !errors.Is(err, wal.ErrFailed) {
		t.Errorf("a rescue from the failed journal returns %v", err)
	}
	wantPrefix(t, mem.CrashClone(vfs.CrashOptions{}))
}

// TestClose_FlushFails closes a store whose disk has no space for the last run, and has some again after the first log
// is closed.
func TestClose_FlushFails(t *testing.T) {
	c, mem, fsys := twoTopics(t, true)
	queuePair(t, c)
	full := true
	fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
		if op.Kind == faultfs.Close && strings.Contains(op.Name, "a-0") {
			full = false
		}
		if full && op.Kind == faultfs.Write && filepath.Base(op.Name) == wal.JournalFile {
			return syscall.ENOSPC
		}
		return nil
	}})
	if c.Close(t.Context()) == nil {
		t.Error("Close has not reported the full disk")
	}
	wantPrefix(t, mem.KillClone())
}

// TestClose_GivesUpBeforeFlush ends the context of Close before the queued appends are flushed. The journal's goroutine
// must not flush those that remain when the first log has been abandoned.
func TestClose_GivesUpBeforeFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, mem, fsys := twoTopics(t, false)
		fsys.SetPlan(faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Close && strings.Contains(op.Name, "a-0") {
				time.Sleep(time.Second)
			}
			return nil
		}})
		queuePair(t, c)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if c.Close(ctx) == nil {
			t.Error("Close has not reported the end of its context")
		}
		mustClose(t, c) // This waits for the first call.
		wantPrefix(t, mem.KillClone())
	})
}

// TestClose_DeletionInDoubt closes a store in which the manifest cannot record the deletion of a. The topic comes back.
func TestClose_DeletionInDoubt(t *testing.T) {
	c, mem, fsys := twoTopics(t, true)
	queuePair(t, c)
	fsys.SetPlan(faultfs.FailFrom(0, nil, faultfs.Rename))
	if c.DeleteTopic(t.Context(), "a") == nil || !c.InDoubt() || c.Close(t.Context()) == nil {
		t.Fatal("the deletion is not in doubt")
	}
	wantPrefix(t, mem.KillClone())
}

// TestRepair_RunNotSynced repairs b after a sync of the journal has failed, and loses power at every sync.
func TestRepair_RunNotSynced(t *testing.T) {
	c, mem, fsys := twoTopics(t, true)
	mustAppend(t, c, at("b", 0), numbers(100)...)
	if err := c.emptyJournal(t.Context()); err != nil {
		t.Fatal(err)
	}
	queuePair(t, c)
	fsys.SetPlan(onJournal(faultfs.Sync, nil))
	if c.Sync(t.Context()) == nil {
		t.Fatal("the journal has not failed")
	}
	mem = mem.KillClone()
	flip(t, mem, "b-0/00000000000000000000.log", 70)
	var images []*vfs.Mem
	var mu sync.Mutex // The logs are closed in parallel.
	mustRepair(t, faultfs.New(mem, faultfs.Plan{Hook: func(op faultfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == faultfs.Sync {
			images = append(images, mem.CrashClone(vfs.CrashOptions{}))
		}
		return nil
	}}), true)
	for _, image := range images {
		mustRepair(t, image, true)
		wantPrefix(t, image)
	}
}
