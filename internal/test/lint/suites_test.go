package lint

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// suitesIndex is the page that describes each folder beside it.
const suitesIndex = "internal/test/README.md"

// foldersWithoutRow returns the folders for which no table row of the page begins with a link to the folder.
// TestDocuments finds the opposite mistake, a row whose folder is gone.
func foldersWithoutRow(page *document, folders []string) (missing []string) {
	for _, folder := range folders {
		start := fmt.Sprintf("| [`%s`](%s) |", folder, folder)
		if !slices.ContainsFunc(page.lines, func(line string) bool { return strings.HasPrefix(line, start) }) {
			missing = append(missing, folder)
		}
	}
	return missing
}

func TestDocuments_EverySuiteHasRow(t *testing.T) {
	page, err := readDocument(suitesIndex)
	if err != nil {
		t.Fatal(err)
	}
	entries, err := os.ReadDir(filepath.Join(root, path.Dir(suitesIndex)))
	if err != nil {
		t.Fatal(err)
	}
	var folders []string
	for _, entry := range entries {
		if entry.IsDir() {
			folders = append(folders, entry.Name())
		}
	}
	for _, folder := range foldersWithoutRow(page, folders) {
		t.Errorf("the folder %s is missing in %s: add a table row with its link and its purpose", folder, suitesIndex)
	}
}

func TestDocuments_SuiteLacksRow(t *testing.T) {
	page := newDocument(suitesIndex, "| [`txnsim`](txnsim) | x |\n| `kill` | 7 minutes |\nSee [`rig`](rig).\n")
	want := []string{"kill", "rig", "sim"}
	if got := foldersWithoutRow(page, []string{"kill", "rig", "sim", "txnsim"}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
