package offline

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// A target stays open if the user of the command does not own it.
func TestBackup_WarnsOfOpenTarget(t *testing.T) {
	for _, c := range []struct {
		source, target os.FileMode
		warns          bool
	}{{0o700, 0o777, true}, {0o700, 0o750, false}, {0o755, 0o755, false}} {
		var stderr strings.Builder
		b := &backup{fs: vfs.Machine(), dir: t.TempDir(), to: t.TempDir()}
		b.Stderr = &stderr
		if err := errors.Join(os.Chmod(b.dir, c.source), os.Chmod(b.to, c.target)); err != nil {
			t.Fatal(err)
		}
		b.checkPlace()
		if strings.Contains(stderr.String(), "other users can read") != c.warns {
			t.Errorf("from %v to %v: %q", c.source, c.target, &stderr)
		}
	}
}
