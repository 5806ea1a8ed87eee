package datadir

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/oncelog/oncelog/internal/partition/checkpoint"
	"github.com/oncelog/oncelog/internal/storage"
	"github.com/oncelog/oncelog/internal/vfs"
)

// A store that has changed policies and deleted its topics can join a cluster, and gets that cluster's manifest.
func TestDetach_ForgetsTheRevisionOfAnEarlierStore(t *testing.T) {
	mem := newMem(t)
	earlier := new(Manifest).withRevision(5)
	ofCluster := &Manifest{Topics: []Topic{{Name: "a", ID: [16]byte{1}, Partitions: 1, Config: &TopicConfig{Cleanup: storage.CleanupCompact}}}}
	err := errors.Join(
		earlier.Write(mem, dataDir),
		earlier.RecordRevision(mem, dataDir),
		vfs.Replace(mem, filepath.Join(dataDir, checkpoint.CleanShutdownFile), nil),
		Enroll(t.Context(), mem, dataDir, [16]byte{7}, func(*Manifest) *Manifest { return ofCluster }),
		Detach(t.Context(), mem, dataDir, 1),
	)
	if err != nil {
		t.Fatal(err)
	}
	m, err := ReadManifest(mem.CrashClone(vfs.CrashOptions{}), dataDir)
	if err != nil || m.IsMember() || len(m.Topics) != 1 {
		t.Errorf("the manifest is %+v, %v", m, err)
	}
}
