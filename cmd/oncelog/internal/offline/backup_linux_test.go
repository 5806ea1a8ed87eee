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
		isPeer, warns  bool
	}{
		{source: 0o700, target: 0o777, warns: true},
		{source: 0o700, target: 0o750},
		{source: 0o755, target: 0o755},
		{source: 0o755, target: 0o755, isPeer: true, warns: true},
		{source: 0o755, target: 0o750, isPeer: true},
	} {
		var stderr strings.Builder
		b := &backup{fs: vfs.Machine(), dir: t.TempDir(), to: t.TempDir()}
		b.Stderr = &stderr
		if err := errors.Join(os.Chmod(b.dir, c.source), os.Chmod(b.to, c.target)); err != nil {
			t.Fatal(err)
		}
		if c.isPeer {
			b.dir = ""
		}
		b.checkPlace()
		if strings.Contains(stderr.String(), "other users can read") != c.warns {
			t.Errorf("%+v: %q", c, &stderr)
		}
	}
}
