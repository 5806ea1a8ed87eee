package offline

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// A target stays open if its file system has fixed permissions.
func TestBackup_WarnsOfOpenTarget(t *testing.T) {
	for _, c := range []struct {
		target, lock os.FileMode
		warns        bool
	}{
		{target: 0o777, lock: 0o644, warns: true},
		{target: 0o777, lock: 0o640},
		{target: 0o750, lock: 0o644},
	} {
		var stderr strings.Builder
		b := &backup{fs: vfs.Machine(), to: t.TempDir()}
		b.Stderr = &stderr
		lock := filepath.Join(b.to, vfs.StoreLock)
		if err := errors.Join(os.WriteFile(lock, nil, 0o600), os.Chmod(lock, c.lock), os.Chmod(b.to, c.target)); err != nil {
			t.Fatal(err)
		}
		b.checkPlace()
		if strings.Contains(stderr.String(), "other users can read") != c.warns {
			t.Errorf("%+v: %q", c, &stderr)
		}
	}
}
