package repair

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

func TestExplain_IsSafeToPaste(t *testing.T) {
	for _, hasMoved := range []bool{false, true} {
		dir, elsewhere := filepath.Join(t.TempDir(), "Ann's $data"), t.TempDir()
		a := prepared{Kept: filepath.Join(dir, "kept"), p: &plan{}, fs: vfs.Machine(), dir: dir, files: []string{"old"}, fresh: []string{"new"}}
		create := func(dir, name string) error { return os.WriteFile(filepath.Join(dir, name), nil, 0o644) }
		has := func(dir, name string) bool {
			_, err := os.Stat(filepath.Join(dir, name))
			return err == nil
		}
		err := errors.Join(os.MkdirAll(a.Kept, 0o755), create(a.Kept, "old"), create(dir, "new"), create(elsewhere, "new"), a.explain())
		if err != nil {
			t.Fatal(err)
		}
		readme, err := os.ReadFile(filepath.Join(a.Kept, keptReadme))
		if err == nil && hasMoved {
			err = os.Rename(dir, dir+"2")
		}
		if err != nil {
			t.Fatal(err)
		}
		_, commands, _ := strings.Cut(string(readme), "and then:")
		shell := exec.CommandContext(t.Context(), "bash", "-c", commands)
		shell.Dir = filepath.Join(elsewhere, "kept")
		if err := os.Mkdir(shell.Dir, 0o755); err != nil {
			t.Fatal(err)
		}
		out, err := shell.CombinedOutput()
		if (err != nil) != hasMoved || has(dir, "old") == hasMoved || has(dir, "new") || !has(elsewhere, "new") {
			t.Errorf("the directory has moved: %t; wrong files are left by%s%s(%v)", hasMoved, commands, out, err)
		}
	}
}
