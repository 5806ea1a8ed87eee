package lint

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// manualIndex is the page that lists all other pages of the manual.
const manualIndex = "docs/README.md"

// missingInIndex returns the Markdown files to which the index has no link. Their names begin at the root of the module.
func missingInIndex(index *document, files []string) (missing []string) {
	listed := map[string]bool{index.path: true}
	for _, line := range index.lines {
		for _, m := range linkPattern.FindAllStringSubmatch(line, -1) {
			file, _, _ := strings.Cut(m[2], "#")
			listed[path.Join(path.Dir(index.path), file)] = true
		}
	}
	for _, name := range files {
		if path.Ext(name) == ".md" && !listed[name] {
			missing = append(missing, name)
		}
	}
	return missing
}

func TestDocuments_IndexListsEveryPage(t *testing.T) {
	index, err := readDocument(manualIndex)
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range missingInIndex(index, slices.Sorted(maps.Keys(filesBelow(t, "docs")))) {
		t.Errorf("%s is missing in %s: add a line with its link and its subject", page, manualIndex)
	}
}

func TestDocuments_IndexLacksPage(t *testing.T) {
	index := newDocument(manualIndex, "- [A](how-to/a.md): x\n- [B](b.md#part): y\n```\n[C](c.md)\n```\n")
	files := []string{manualIndex, "docs/a.md", "docs/b.md", "docs/c.md", "docs/how-to/a.md", "docs/images/a.png"}
	want := []string{"docs/a.md", "docs/c.md"}
	if got := missingInIndex(index, files); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
