package catalog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/store/datadir"
	"github.com/oncelog/oncelog/internal/test/verdict"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
	"github.com/oncelog/oncelog/log"
)

// judged implements verdict.Store.
type judged struct{ *Catalog }

func (j judged) Backup(ctx context.Context, dir string) error {
	_, err := j.Snapshot(ctx, dir)
	return err
}

// sameVerdict checks that opening the directory again gives the same verdict and the same records.
func sameVerdict(t testing.TB, mem *vfs.Mem, seed uint64) {
	t.Helper()
	if err := asDirectory(mem).Stable(seed); err != nil {
		t.Error(err)
	}
}

func asDirectory(mem *vfs.Mem) verdict.Directory {
	return verdict.Directory{Mem: mem, Dir: dataDir, Open: func(v verdict.Options) (verdict.Store, error) {
		o := on(v.FS)
		o.Dir, o.ReadOnly, o.Direct, o.Durability, o.Manual = v.Dir, v.ReadOnly, v.Direct, v.Durability, true
		c, err := Open(o)
		return judged{c}, err
	}}
}

// A partition fails while the store is open, and Reopen finds that an acknowledged large batch is gone. The
// clean stop that follows removes the journal.
func TestReopen_RefusalOutlastsTheStore(t *testing.T) {
	if *direct {
		t.Skip("there is no journal")
	}
	mem := newMem(t)
	fsys := faultfs.New(mem, faultfs.Plan{})
	o := on(fsys)
	o.Manual = true
	c, tp := mustOpen(t, o), at("a", 0)
	mustCreate(t, c, "a", TopicConfig{SegmentBytes: 1 << 20})
	want := []string{strings.Repeat("x", 100<<10), "small"}
	mustAppend(t, c, tp, want...)
	fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Forever: true,
		Match: func(op faultfs.Op) bool { return strings.HasSuffix(op.Name, ".log") }}}})
	if err := c.Checkpoint(t.Context()); err == nil {
		t.Fatal("the partition has not failed")
	}
	fsys.SetPlan(faultfs.Plan{})
	name := segmentOf(t, mem, "a-0", 0)
	flip(t, mem, name, 1000)
	if err := c.Reopen(t.Context(), tp); !errors.Is(err, log.ErrCorrupt) {
		t.Fatalf("Reopen returns %v, want damage", err)
	}
	mustClose(t, c)
	if !exists(mem, datadir.RefusedFile) {
		t.Errorf("there is no %s", datadir.RefusedFile)
	}
	c = mustOpen(t, o)
	if _, err := c.Partition(tp); !errors.Is(err, log.ErrCorrupt) {
		t.Fatalf("after a restart the partition returns %v, want damage", err)
	}
	flip(t, mem, name, 1000)
	if err := c.Reopen(t.Context(), tp); err != nil {
		t.Fatal(err)
	}
	if got := values(t, c, tp); !slices.Equal(got, want) {
		t.Errorf("%d records, want both", len(got))
	}
}

// Startup does not give up the clean mark unless it can record what the mark proves.
func TestOpen_RefusalCannotBeRecorded(t *testing.T) {
	mem := usedDirectory(t, false)
	removeIn(t, mem, segmentOf(t, mem, "a-0", 0))
	before := tree(t, mem, dataDir)
	fsys := faultfs.New(mem, faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Write}, Forever: true,
		Match: func(op faultfs.Op) bool { return strings.HasPrefix(filepath.Base(op.Name), datadir.RefusedFile) }}}})
	if _, err := Open(on(fsys)); !strings.Contains(fmt.Sprint(err), datadir.RefusedFile) {
		t.Fatalf("Open returns %v, want the error of the write", err)
	}
	same(t, mem, before)
}

// A sync fails and loses its pages, the process is killed, and an earlier segment is lost. The damaged partition then shows
// records that only the page cache has.
func TestOpen_RefusedPartitionAfterFailedSync(t *testing.T) {
	for _, level := range []log.Durability{log.DurabilityFsync, log.DurabilityOS} {
		t.Run(level.String(), func(t *testing.T) {
			mem := newMem(t)
			fsys := faultfs.New(mem, faultfs.Plan{})
			o := on(fsys)
			o.Manual, o.Direct = true, true
			c, tp := mustOpen(t, o), at("a", 0)
			mustCreate(t, c, "a", TopicConfig{Durability: level})
			mustAppend(t, c, tp, "first")
			l := mustLog(t, c, "a", 0)
			if err := l.Roll(); err != nil {
				t.Fatal(err)
			}
			mustAppend(t, c, tp, "second")
			if err := c.Checkpoint(t.Context()); err != nil {
				t.Fatal(err)
			}
			mustAppend(t, c, tp, "third")
			if err := errors.Join(l.Roll(), c.Sync(t.Context())); err != nil {
				t.Fatal(err)
			}
			fsys.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Effect: faultfs.Lose, Forever: true}}})
			_, err := appendTo(c, tp, record("unsynced"))
			if errors.Join(err, c.Sync(t.Context())) == nil {
				t.Fatal("no sync has failed")
			}
			killed := mem.KillClone()
			removeIn(t, killed, segmentOf(t, killed, "a-0", 1))
			o.Log.FS = killed.KillClone()
			if l, err := mustOpen(t, o).Partition(tp); !errors.Is(err, log.ErrCorrupt) || l.Frontiers().LogEnd != 4 {
				t.Fatalf("the partition returns %v, want damage and all four offsets", err)
			}

			if err := asDirectory(killed).StableAfter(0, verdict.CleanStop, verdict.PowerLoss); err != nil {
				t.Error(err)
			}
		})
	}
}
