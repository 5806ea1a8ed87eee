package kernel

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/wrapfs"
	"github.com/oncelog/oncelog/internal/vfs"
)

// wrappers has one wrapper for each way in which package vfs reaches stale pages.
var wrappers = map[string]func(oncelog.FS) oncelog.FS{
	"embedding": wrapfs.Embedding,
	"renaming":  func(inner oncelog.FS) oncelog.FS { return wrapfs.Nameless(wrapfs.PlainFlags(inner)) },
	"header":    func(inner oncelog.FS) oncelog.FS { return wrapfs.WithHeader(inner, ".log") },
	"opaque":    wrapfs.Opaque,
}

// fileSystem returns the value of Options.FS.
func (s setup) fileSystem() oncelog.FS {
	if s.Wrapper == "" {
		return nil
	}
	return wrappers[s.Wrapper](vfs.Machine())
}

// TestFailedSync_Wrappers restarts a program that wraps the file system.
func TestFailedSync_Wrappers(t *testing.T) {
	requireDisks(t)
	restart := func(s setup) func(*testing.T) {
		return func(t *testing.T) {
			s.Checkpoint = 200 * time.Millisecond
			o, disk := onThinDisk(t, staleFileSystem, s)
			o.failSync(disk, segments)
			t.Logf("the stop returns: %v", o.stop())
			check(t, disk.Feed())
			o.checkStart("after the restart")
			o.checkDevice(disk.Remount)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(wrappers)) {
		t.Run(name+"/store", restart(setup{Wrapper: name}))
	}
	t.Run("renaming/node", restart(setup{Wrapper: "renaming", Node: true}))
}
