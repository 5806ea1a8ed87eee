package catalog

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// The disk has a slot of oncelog.tail with the batch, although the partition's log no longer appends to that file.
func TestTruncate_BatchOfEarlierWriterStaysRemoved(t *testing.T) {
	tp := at("a", 0)
	for name, change := range map[string]func(*testing.T, *Catalog, *faultfs.FS) error{
		"reopened": func(t *testing.T, c *Catalog, fsys *faultfs.FS) error {
			fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Forever: true}}})
			if c.Sync(t.Context()) == nil {
				t.Fatal("no sync has failed")
			}
			fsys.SetPlan(faultfs.Plan{})
			return c.Reopen(t.Context(), tp)
		},
		"with fsync durability": func(t *testing.T, c *Catalog, _ *faultfs.FS) error {
			return c.AlterTopic(t.Context(), "a", TopicConfig{Durability: log.DurabilityFsync})
		},
	} {
		t.Run(name, func(t *testing.T) {
			mem := newMem(t)
			fsys := faultfs.New(mem, faultfs.Plan{})
			o := on(fsys)
			o.Manual, o.Log.Replicated = true, true
			c := mustOpen(t, o)
			mustCreate(t, c, "a", TopicConfig{Durability: log.DurabilityOS})
			_, err := mustLog(t, c, "a", 0).Append(t.Context(), record("removed"), log.AppendOptions{NoWait: true})
			mem.WriteBack(vfs.CrashOptions{Rand: rand.New(rand.NewPCG(1, 1)), KeepUnsynced: 1})
			err = errors.Join(err, change(t, c, fsys))
			if err := errors.Join(err, mustLog(t, c, "a", 0).Truncate(t.Context(), 0)); err != nil {
				t.Fatal(err)
			}

			o.Log.FS = mem.CrashClone(vfs.CrashOptions{})
			if end := mustLog(t, mustOpen(t, o), "a", 0).Frontiers().LogEnd; end != 0 {
				t.Errorf("after a power loss, the truncated log ends at %d", end)
			}
		})
	}
}
