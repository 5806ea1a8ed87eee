package broker_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// checkPrivate fails unless some files below a directory have hashes, and only their owner can read them.
func checkPrivate(t *testing.T, when, dir string, want int) {
	t.Helper()
	found := 0
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err != nil || info.Size() > 1<<20 {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte("stored_key")) {
			if found++; info.Mode()&0o077 != 0 {
				t.Errorf("%s: %s has mode %o", when, path, info.Mode())
			}
		}
		return err
	})
	if err != nil || found != want {
		t.Errorf("%s: %d files have hashes, want %d: %v", when, found, want, err)
	}
}

// TestUsers_HashesArePrivate follows the hashes of passwords into every file that gets them. The
// directory is one that a group shares, where other files are open to the group.
func TestUsers_HashesArePrivate(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	manifest := filepath.Join(dir, "oncelog.manifest")
	expose := func(path string, content []byte) {
		must(os.WriteFile(path, content, 0o666))
		must(os.Chmod(path, 0o666))
	}
	must(os.Chmod(dir, 0o775))
	b := start(t, dir, broker.Options{})
	expose(manifest+".tmp", nil) // as after a crash
	altered, err := admin(t, b).AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "apples"}})
	must(err)
	must(altered.Error())
	checkPrivate(t, "with the first user", dir, 1)
	stop(t, b)

	content, err := os.ReadFile(manifest)
	must(err)
	expose(manifest, content)
	expose(manifest+".1.kept", content)
	b = start(t, dir, broker.Options{})
	checkPrivate(t, "after an earlier release", dir, 2)

	must(os.Mkdir(filepath.Join(dir, "__cluster_metadata-0"), 0o755))
	expose(filepath.Join(dir, "__cluster_metadata-0", "00000000000000000000.log"), []byte("stored_key"))
	expose(filepath.Join(dir, "bootstrap.checkpoint"), []byte("stored_key"))
	backup := filepath.Join(t.TempDir(), "backup")
	must(b.Store().Snapshot(t.Context(), backup))
	checkPrivate(t, "in a backup with Kafka's metadata", backup, 3)
	stop(t, b)
	must(os.RemoveAll(filepath.Join(dir, "__cluster_metadata-0")))
	must(os.Remove(filepath.Join(dir, "bootstrap.checkpoint")))

	content, err = os.ReadFile(manifest)
	must(err)
	content[bytes.Index(content, []byte("alice"))] ^= 1
	expose(manifest, content)
	_, err = oncelog.Repair(t.Context(), dir, oncelog.RepairOptions{Apply: true})
	must(err)
	checkPrivate(t, "after a repair", dir, 3)
}
