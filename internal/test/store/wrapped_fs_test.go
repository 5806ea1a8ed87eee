package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/wrapfs"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// smallBuffers returns options with small files, for tests that open many stores.
func smallBuffers(fsys oncelog.FS) oncelog.Options {
	return oncelog.Options{FS: fsys, MemoryBytes: 4 << 20, JournalBytes: 1 << 20, TailBytes: 2 << 20}
}

// afterFailedSegmentSync returns what a new process finds after the syncs of a segment have failed, and the
// records that were acknowledged.
func afterFailedSegmentSync(t *testing.T, wrap func(oncelog.FS) oncelog.FS) (mem *vfs.Mem, acknowledged []string) {
	mem = vfs.NewMem()
	failing := faultfs.New(mem, faultfs.Plan{})
	s := newStore(t, 1, smallBuffers(wrap(failing)))
	for i := range 500 {
		acknowledged = append(acknowledged, fmt.Sprintf("%076d", i))
	}
	mustAppend(t, s, partition(0), acknowledged...)
	isSegment := func(op faultfs.Op) bool { return strings.HasSuffix(op.Name, ".log") }
	failing.SetPlan(faultfs.Plan{Faults: []faultfs.Fault{{Kinds: []faultfs.Kind{faultfs.Sync}, Match: isSegment, Forever: true, Effect: faultfs.Lose}}})
	if s.Close(t.Context()) == nil {
		t.Fatal("no sync has failed")
	}
	return mem.KillClone(), acknowledged
}

// TestWrappedFS_AfterFailedSync restarts with a wrapper after a failed sync, and then cuts the power.
func TestWrappedFS_AfterFailedSync(t *testing.T) {
	failed, acknowledged := afterFailedSegmentSync(t, func(inner oncelog.FS) oncelog.FS { return inner })
	rooted := wrapfs.Kind{Name: "changes names", Wrap: func(inner oncelog.FS) oncelog.FS { return wrapfs.Nameless(wrapfs.Rooted(inner, "/")) }}
	for _, kind := range append(slices.Clone(wrapfs.Kinds), rooted) {
		t.Run(kind.Name, func(t *testing.T) {
			mem := failed.KillClone()
			want := slices.Clone(acknowledged)
			for _, value := range []string{"after the first start", "after the second start"} {
				s := must(oncelog.Open("data", smallBuffers(kind.Wrap(mem))))
				mustAppend(t, s, partition(0), value)
				want = append(want, value)
				mustCloseStore(t, s)

				s = must(oncelog.Open("data", smallBuffers(mem.CrashClone(vfs.CrashOptions{}))))
				if got := valuesOf(t, s, oncelog.ReadUncommitted); !slices.Equal(got, want) {
					t.Errorf("%s, a power loss leaves %d of %d records", value, len(got), len(want))
				}
				mustCloseStore(t, s)
			}
		})
	}
}

// TestWrappedFS_UnwrapWithAHeader does the same with a wrapper whose Unwrap leads to a file with other positions.
func TestWrappedFS_UnwrapWithAHeader(t *testing.T) {
	for _, header := range []int64{100, 4096} {
		wrap := func(inner oncelog.FS) oncelog.FS { return wrapfs.Unwrapping(inner, "", header) }
		mem, want := afterFailedSegmentSync(t, wrap)
		mustCloseStore(t, must(oncelog.Open("data", smallBuffers(wrap(mem)))))
		s := must(oncelog.Open("data", smallBuffers(wrap(mem.CrashClone(vfs.CrashOptions{})))))
		if got := valuesOf(t, s, oncelog.ReadUncommitted); !slices.Equal(got, want) {
			t.Errorf("with a header of %d bytes, a power loss leaves %d of %d records", header, len(got), len(want))
		}
		mustCloseStore(t, s)
	}
}

// TestWrappedFS_HidesEverything does the same with wrappers that hide their files and prevent direct writes.
func TestWrappedFS_HidesEverything(t *testing.T) {
	for name, wrap := range map[string]func(oncelog.FS) oncelog.FS{
		"drops flags": func(inner oncelog.FS) oncelog.FS { return wrapfs.Opaque(wrapfs.PlainFlags(inner)) },
		"misaligns":   func(inner oncelog.FS) oncelog.FS { return wrapfs.Opaque(wrapfs.WithHeader(inner, "")) },
	} {
		t.Run(name, func(t *testing.T) {
			mem, want := afterFailedSegmentSync(t, wrap)
			s := must(oncelog.Open("data", smallBuffers(wrap(mem))))
			mustAppend(t, s, partition(0), "after the start")
			want = append(want, "after the start")
			mustCloseStore(t, s)
			s = must(oncelog.Open("data", smallBuffers(wrap(mem.CrashClone(vfs.CrashOptions{})))))
			defer mustCloseStore(t, s)
			if got := valuesOf(t, s, oncelog.ReadUncommitted); !slices.Equal(got, want) {
				t.Errorf("a power loss leaves %d of %d records", len(got), len(want))
			}
		})
	}
}

// TestWrappedFS_SyncsDoNothing checks that a start after a kill does not take skipped syncs for failed ones.
func TestWrappedFS_SyncsDoNothing(t *testing.T) {
	for _, kind := range wrapfs.Kinds {
		t.Run(kind.Name, func(t *testing.T) {
			mem := vfs.NewMem()
			mustAppend(t, newStore(t, 1, smallBuffers(kind.Wrap(wrapfs.Unsynced(mem)))), partition(0), "a", "b")
			s := must(oncelog.Open("data", smallBuffers(kind.Wrap(wrapfs.Unsynced(mem.KillClone())))))
			defer mustCloseStore(t, s)
			if got := valuesOf(t, s, oncelog.ReadUncommitted); !slices.Equal(got, []string{"a", "b"}) {
				t.Errorf("the store has %q", got)
			}
		})
	}
}
