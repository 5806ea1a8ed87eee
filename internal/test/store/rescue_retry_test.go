package store

import (
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/vfs"
	"github.com/oncelog/oncelog/internal/wal"
)

// TestRescue_RetriesAddNothing rescues a partition again and again, as a store does while it cannot free its journal.
func TestRescue_RetriesAddNothing(t *testing.T) {
	disk := oncelog.NewMemFS()
	s := must(oncelog.Open("data", oncelog.Options{FS: disk, Manual: true}))
	defer func() { check(s.Close(t.Context())) }()
	check(s.CreateTopic(t.Context(), "t", oncelog.TopicConfig{}))
	mustAppend(t, s, partition(0), "a")
	image, key := disk.CrashClone(vfs.CrashOptions{}), wal.Key{Topic: must(s.Topic("t")).ID}
	for range 3 {
		check(wal.SetAside(image, "data", []wal.Key{key}))
	}
	if pieces := must(wal.ReadRecovery(image, "data", wal.State{}, true)).Pieces(key); len(pieces) != 1 {
		t.Errorf("the rescue file has %d pieces for one append", len(pieces))
	}
}
