package repair

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/vfs"
)

// The commands are pasted twice, in another partition that has files of the same names.
func TestExplain_IsSafeToPaste(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const partition = "Ann's $data"
	// Each file has its first path as its content. The values are their paths after the commands.
	moves := map[string]string{"kept/a": "a", "kept/b": "b", "a": "kept/replaced/a", "c": "kept/replaced/c"}
	for _, name := range []string{partition, "renamed"} {
		t.Chdir(t.TempDir())
		for _, dir := range []string{partition, "other"} {
			must(os.MkdirAll(filepath.Join(dir, "kept"), 0o755))
			for path := range moves {
				must(os.WriteFile(filepath.Join(dir, path), []byte(path), 0o644))
			}
		}
		a := prepared{Kept: partition + "/kept", p: &plan{}, fs: vfs.Machine(), dir: partition, files: []string{"a", "b"}, fresh: []string{"c"}}
		must(a.explain())
		readme, err := os.ReadFile(filepath.Join(a.Kept, keptReadme))
		must(err)
		if name != partition {
			must(os.Rename(partition, name))
		}
		_, commands, _ := strings.Cut(string(readme), ":\n\n")
		for _, succeeds := range []bool{name == partition, false} {
			shell := exec.CommandContext(t.Context(), "bash", "-c", commands)
			shell.Dir = "other/kept"
			if out, err := shell.CombinedOutput(); (err == nil) != succeeds {
				t.Errorf("in %s, the commands\n%sprint %q and return %v", name, commands, out, err)
			}
		}
		for before, after := range moves {
			if name != partition {
				after = before
			}
			for _, path := range []string{filepath.Join(name, after), filepath.Join("other", before)} {
				if got, err := os.ReadFile(path); string(got) != before {
					t.Errorf("%s has %q, %v, want %q", path, got, err, before)
				}
			}
		}
	}
}
