package catalog

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/partition/wal"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// fullDevice opens a store with two topics and appends until the device is full.
func fullDevice(t *testing.T, copies bool) (*Catalog, *vfs.Mem) {
	t.Helper()
	mem := newMem(t)
	mem.SetCopyOnWrite(copies)
	c := mustOpen(t, on(mem))
	for _, name := range []string{"a", "b"} {
		mustCreate(t, c, name, TopicConfig{SegmentBytes: 64 << 10, Cleanup: CleanupDelete})
		mustAppend(t, c, at(name, 0), "first")
	}
	mem.SetCapacity(mem.Used() + 512<<10)
	for i := 0; ; i++ {
		_, err := appendTo(c, at([]string{"a", "b"}[i%2], 0), record(fmt.Sprintf("%d %s", i, strings.Repeat("x", 1000))))
		if errors.Is(err, log.ErrNoSpace) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	mem.SetCapacity(mem.Used())
	return c, mem
}

// takesAgain appends until the store accepts data again, which must happen soon.
func takesAgain(t *testing.T, c *Catalog, name string) {
	t.Helper()
	for begin := time.Now(); ; {
		_, err := appendTo(c, at(name, 0), record("after the shortage"))
		if err == nil || errors.Is(err, log.ErrOutcomeUnknown) {
			return
		}
		if !errors.Is(err, log.ErrNoSpace) || time.Since(begin) > 4*time.Second {
			t.Fatalf("append to %s: %v", name, err)
		}
		time.Sleep(time.Millisecond)
	}
}

func TestFullDevice_WhatFreesItWorks(t *testing.T) {
	for _, copies := range []bool{false, true} {
		for name, free := range map[string]func(c *Catalog) error{
			"delete topic": func(c *Catalog) error { return c.DeleteTopic(t.Context(), "b") },
			"delete records": func(c *Catalog) error {
				l, err := c.Partition(at("b", 0))
				if err == nil {
					_, err = l.DeleteRecords(t.Context(), -1)
				}
				return err
			},
			"retention": func(c *Catalog) error {
				err := c.AlterTopic(t.Context(), "b", TopicConfig{SegmentBytes: 64 << 10, Cleanup: CleanupDelete, RetentionBytes: 1})
				c.retain(t.Context())
				return err
			},
			"retention of all records": func(c *Catalog) error {
				err := c.AlterTopic(t.Context(), "b", TopicConfig{SegmentBytes: 64 << 10, Cleanup: CleanupDelete, RetentionAge: time.Millisecond})
				c.retain(t.Context())
				return err
			},
		} {
			t.Run(fmt.Sprintf("copy-on-write=%t/%s", copies, name), func(t *testing.T) {
				c, mem := fullDevice(t, copies)
				if err := free(c); err != nil {
					t.Errorf("with the store that filled it: %v", err)
				}
				takesAgain(t, c, "a")
				mustClose(t, c)
				if _, err := mem.Stat(dataDir + "/" + ReserveFile); err == nil {
					t.Error("a closed store keeps room")
				}

				c, mem = fullDevice(t, copies)
				killed := mem.KillClone()
				again := mustOpen(t, on(killed))
				if err := free(again); err != nil {
					t.Errorf("after a crash: %v", err)
				}
				takesAgain(t, again, "a")
				mustClose(t, again)
				mem.SetCapacity(0)
				_ = c.Close(t.Context())
			})
		}
	}
}

// Transactions can begin and end, in the space that is reserved for them.
func TestFullDevice_ReservedAppends(t *testing.T) {
	c, mem := fullDevice(t, false)
	l, err := c.Partition(at("a", 0))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.ReserveIDs(t.Context(), 1000); err != nil {
		t.Errorf("producer ids: %v", err)
	}
	end := l.Frontiers().LogEnd
	for i := range 20 {
		// Together more than MarkerReserve, and less than the half of the reserve that the
		// journal's checkpoints leave.
		b := record(strings.Repeat("d", 1200))
		if _, err := l.Append(t.Context(), b, log.AppendOptions{Reserve: log.ReserveHalf}); err != nil {
			t.Fatalf("decision %d: %v", i, err)
		}
	}
	if got := l.Frontiers().LogEnd; got != end+20 {
		t.Errorf("the log ends at %d after 20 decisions from %d on", got, end)
	}
	if _, err := l.Append(t.Context(), record("data"), log.AppendOptions{}); !errors.Is(err, log.ErrNoSpace) {
		t.Errorf("data goes into the reserve: %v", err)
	}
	mem.SetCapacity(0)
	takesAgain(t, c, "a")
	mustClose(t, c)
}

// A store that crashed on a full device opens with the space of its write buffer, if there is
// no other, and then deletes a topic. It also opens if it crashes during that.
func TestFullDevice_WriteBufferGivesItsRoom(t *testing.T) {
	if *direct {
		t.Skip("there is no write buffer")
	}
	mem := newMem(t)
	c := mustOpen(t, on(mem))
	for _, name := range []string{"a", "b"} {
		mustCreate(t, c, name, TopicConfig{Durability: log.DurabilityOS})
		mustAppend(t, c, at(name, 0), "first")
	}
	path := filepath.Join(dataDir, wal.BufferFile)
	for crash := range 40 {
		killed := mem.KillClone()
		info, err := killed.Stat(filepath.Join(dataDir, ReserveFile))
		if err != nil {
			t.Fatal(err)
		}
		// Recovery takes some of the reserve, which then cannot be allocated again.
		killed.SetCapacity(killed.Used() - info.Size()/2)
		began, left := false, crash
		var mu sync.Mutex // partitions are opened side by side
		fsys := faultfs.New(killed, faultfs.Plan{Hook: func(op faultfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			began = began || op.Kind == faultfs.Rename && op.Name == path
			if began {
				left--
			}
			if began && left < 0 {
				return syscall.EIO
			}
			return nil
		}})
		first, err := Open(on(fsys))
		if !began {
			t.Fatal("the write buffer kept its room")
		}
		if err == nil {
			_ = first.Close(t.Context()) // it may have been killed
		}
		again := mustOpen(t, on(killed.KillClone()))
		for _, name := range []string{"a", "b"} {
			if got := values(t, again, at(name, 0)); !slices.Equal(got, []string{"first"}) {
				t.Errorf("crash %d: %s has %q", crash, name, got)
			}
		}
		if err := again.DeleteTopic(t.Context(), "b"); err != nil {
			t.Errorf("crash %d: %v", crash, err)
		}
		takesAgain(t, again, "a")
		mustClose(t, again)
	}
}

// A new topic does not take the space that was given up for operations that free more.
func TestFullDevice_NoNewTopic(t *testing.T) {
	c, mem := fullDevice(t, false)
	for c.reserve.GiveUp() {
	}
	for what, err := range map[string]error{
		"a topic":    c.CreateTopic(t.Context(), "new", TopicConfig{}),
		"partitions": c.AddPartitions(t.Context(), "a", 2),
	} {
		if !errors.Is(err, log.ErrNoSpace) {
			t.Errorf("%s in the reserve: %v", what, err)
		}
	}
	if err := c.DeleteTopic(t.Context(), "b"); err != nil {
		t.Error(err)
	}
	mem.SetCapacity(0)
	mustCreate(t, c, "new", TopicConfig{})
	mustClose(t, c)
}
