package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/tutorial"
	"github.com/oncelog/oncelog/log/bucket"
)

// TestBackupGuide_Restores runs the commands of the guide on a data directory that must stay, as a mount point must.
func TestBackupGuide_Restores(t *testing.T) {
	t.Parallel()
	blocks, err := tutorial.Blocks("../../docs/how-to/backup.md", "sh")
	noError(t, err)
	i := slices.IndexFunc(blocks, func(code string) bool { return strings.Contains(code, "/backup/replaced") })
	if i < 0 {
		t.Fatal("the guide has no commands for a restore")
	}
	original, backups, data := t.TempDir(), t.TempDir(), newShop(t).where
	store, err := oncelog.Open(original, oncelog.Options{Direct: true})
	noError(t, err)
	addHistory(t, store, "events", oncelog.TopicConfig{}, 1980, 1990) // A backup can share its finished segments.
	noError(t, store.Close(t.Context()))
	shop{t, original}.want(0, "", "backup WHERE", filepath.Join(backups, "today"))
	noError(t, os.Mkdir(filepath.Join(data, "lost+found"), 0o700))
	if os.Geteuid() == 0 {
		noError(t, os.Chown(data, 4711, 4712))
	}
	before, err := os.Stat(data)
	noError(t, err)

	code := strings.NewReplacer("/var/lib/private/oncelog", data, "/backup/", backups+"/").Replace(blocks[i])
	if out, err := exec.Command("sh", "-c", code).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	shop{t, data}.column("topics WHERE", "topic", "topic", "events")
	shop{t, filepath.Join(backups, "replaced")}.want(0, "", "consume WHERE --topic orders")
	wantPrivate(t, filepath.Join(backups, "replaced"))
	if after, err := os.Stat(data); err != nil || !os.SameFile(before, after) {
		t.Errorf("the data directory was replaced: %v", err)
	}
	want := before.Sys().(*syscall.Stat_t).Uid
	noError(t, filepath.Walk(data, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Name() != "lost+found" && info.Sys().(*syscall.Stat_t).Uid != want {
			t.Errorf("%s has another owner than the data directory", path)
		}
		return err
	}))
}

func TestCopies_WarnOfTmpfs(t *testing.T) {
	t.Parallel()
	var system syscall.Statfs_t
	const tmpfs = 0x01021994
	if err := syscall.Statfs("/dev/shm", &system); err != nil || system.Type != tmpfs {
		t.Skip("/dev/shm is no tmpfs")
	}
	memory, err := os.MkdirTemp("/dev/shm", "oncelog")
	noError(t, err)
	defer os.RemoveAll(memory)
	data, objects := t.TempDir(), t.TempDir()
	b, err := bucket.NewDir(nil, objects)
	noError(t, err)
	store, err := oncelog.Open(data, oncelog.Options{Direct: true, Tier: oncelog.TierOptions{Bucket: b}})
	noError(t, err)
	addHistory(t, store, "events", oncelog.TopicConfig{}, 1980)
	noError(t, store.SyncTier(t.Context()))
	noError(t, store.Close(t.Context()))

	const warning = "is lost with the machine or container, because it lies on tmpfs"
	shop{t, data}.want(0, warning, "backup WHERE", filepath.Join(memory, "today"))
	shop{t, bucketURL(objects)}.want(0, warning, "restore WHERE", filepath.Join(memory, "restored"))
	wantPrivate(t, filepath.Join(memory, "restored"))
}
