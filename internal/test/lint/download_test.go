package lint

import (
	"cmp"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The limits on the data in the module that users download. Data is everything but Go source files
// and documents, and everything in a testdata folder.
const (
	folderDataLimit = 300 << 10 // of one folder; a testdata folder includes the folders below it
	moduleDataLimit = 1536 << 10
)

// TestDownload_NoFixtures fails if the module that users download has large fixtures.
func TestDownload_NoFixtures(t *testing.T) {
	if _, err := os.Stat(filepath.Join(root, ".git")); err != nil {
		t.Skipf("only a clone shows which files are published: %v", err)
	}
	list, err := exec.CommandContext(t.Context(), "git", "-C", root, "ls-files", "-z").Output()
	if err != nil {
		t.Fatalf("git ls-files: %v", err)
	}
	var total, data int64
	folders := map[string]int64{}
	for _, name := range downloaded(strings.Split(strings.TrimSuffix(string(list), "\x00"), "\x00")) {
		info, err := os.Lstat(filepath.Join(root, name))
		if os.IsNotExist(err) {
			continue // The removal of the file is not committed yet.
		} else if err != nil {
			t.Fatal(err)
		}
		total += info.Size()
		if folder := dataFolder(name); folder != "" {
			data += info.Size()
			folders[folder] += info.Size()
		}
	}
	t.Logf("the module has %d KiB, of which %d KiB are data", total>>10, data>>10)
	const advice = "Keep fixtures in a testdata folder with a go.mod, like the one at the root."
	largest := slices.SortedFunc(maps.Keys(folders), func(a, b string) int { return cmp.Compare(folders[b], folders[a]) })
	for _, folder := range largest {
		if size := folders[folder]; size > folderDataLimit {
			t.Errorf("%s adds %d KiB of data to the module, at most %d KiB are allowed. %s",
				folder, size>>10, folderDataLimit>>10, advice)
		}
	}
	if data > moduleDataLimit {
		t.Errorf("the module has %d KiB of data, at most %d KiB are allowed. The largest folder is %s. %s",
			data>>10, moduleDataLimit>>10, largest[0], advice)
	}
}

// downloaded returns the files that the go command publishes, which are those outside nested modules.
func downloaded(files []string) []string {
	var nested []string
	for _, name := range files {
		if folder, ok := strings.CutSuffix(name, "/go.mod"); ok {
			nested = append(nested, folder)
		}
	}
	return slices.DeleteFunc(files, func(name string) bool {
		return slices.ContainsFunc(nested, func(folder string) bool { return within(name, folder) })
	})
}

// dataFolder returns the folder whose limit applies to a file, or "" if the file is not data.
func dataFolder(name string) string {
	parts := strings.Split(name, "/")
	if i := slices.Index(parts, "testdata"); i >= 0 {
		return path.Join(parts[:i+1]...)
	}
	if ext := path.Ext(name); ext == ".go" || ext == ".md" {
		return ""
	}
	return path.Dir(name)
}
