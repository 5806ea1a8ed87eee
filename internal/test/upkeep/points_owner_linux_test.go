//go:build !portable

package upkeep

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog"
)

// An administrator restores as root into the volume of a broker that runs as another user.
func TestRestore_KeepsTheOwnerOfAVolume(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give a directory to another user")
	}
	const user, group = 4711, 4712
	s, volume := newTieredSite(t), t.TempDir()
	must(t, errors.Join(os.Mkdir(filepath.Join(volume, "lost+found"), 0o700), os.Chown(volume, user, group)))
	_, err := oncelog.Restore(ctx, s.bucket, volume, oncelog.RestoreOptions{})
	must(t, err)
	must(t, filepath.Walk(volume, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Name() != "lost+found" {
			if owner := info.Sys().(*syscall.Stat_t); owner.Uid != user || owner.Gid != group {
				t.Errorf("%s belongs to %d:%d", path, owner.Uid, owner.Gid)
			}
		}
		return err
	}))
}
