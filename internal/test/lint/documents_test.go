package lint

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

// document is one Markdown file, without its blocks of code.
type document struct {
	path  string   // from the root of the module
	lines []string // those of blocks of code are empty
}

func readDocument(relative string) (*document, error) {
	content, err := os.ReadFile(filepath.Join(root, relative))
	if err != nil {
		return nil, err
	}
	return newDocument(relative, string(content)), nil
}

func newDocument(relative, content string) *document {
	d := &document{path: relative}
	inCode := false
	for line := range strings.Lines(content) {
		line = strings.TrimRight(line, "\n")
		fence := strings.HasPrefix(strings.TrimSpace(line), "```")
		if fence || inCode {
			line = ""
		}
		if fence {
			inCode = !inCode
		}
		d.lines = append(d.lines, line)
	}
	return d
}

// anchors returns the names by which GitHub links to the headings.
func (d *document) anchors() map[string]bool {
	all := map[string]bool{}
	for _, line := range d.lines {
		if !strings.HasPrefix(line, "#") {
			continue
		}
		heading := strings.TrimSpace(strings.TrimLeft(line, "#"))
		heading = linkPattern.ReplaceAllString(heading, "$1")
		name := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsNumber(r):
				return unicode.ToLower(r)
			}
			return -1
		}, heading)
		unique := name
		for n := 1; all[unique]; n++ {
			unique = fmt.Sprintf("%s-%d", name, n)
		}
		all[unique] = true
	}
	return all
}

var (
	linkPattern   = regexp.MustCompile(`\[([^\]]*)\]\(([^)\s]+)\)`)
	symbolPattern = regexp.MustCompile("`(\\w+)` in \\[[^\\]]*\\]\\(([^)\\s]+\\.go)\\)")
	testPattern   = regexp.MustCompile("`(Test\\w+)…?`")
	codePattern   = regexp.MustCompile("`[^`]*`")
	homePattern   = regexp.MustCompile(`(^|[^\w.])/(work|root|home)/`)
)

// check returns complaints about links that lead nowhere, names that are not in the file
// they are said to be in, tests that do not exist, ragged tables, and paths of one machine.
// tests has the text of all test files.
func (d *document) check(tests string) (complaints []string) {
	report := func(n int, format string, args ...any) {
		complaints = append(complaints, fmt.Sprintf("%s:%d: %s", d.path, n+1, fmt.Sprintf(format, args...)))
	}
	columns := 0
	for n, line := range d.lines {
		for _, m := range linkPattern.FindAllStringSubmatch(line, -1) {
			if err := d.follow(m[2]); err != nil {
				report(n, "link %s: %v", m[2], err)
			}
		}
		for _, m := range symbolPattern.FindAllStringSubmatch(line, -1) {
			code, err := os.ReadFile(filepath.Join(root, filepath.Dir(d.path), m[2]))
			if err == nil && !regexp.MustCompile(`\b`+m[1]+`\b`).Match(code) {
				report(n, "%s is not in %s any more: say where it is now", m[1], m[2])
			}
		}
		for _, m := range testPattern.FindAllStringSubmatch(line, -1) {
			if !strings.Contains(tests, "\nfunc "+m[1]) {
				report(n, "there is no %s: say which test shows it now", m[1])
			}
		}
		if homePattern.MatchString(line) {
			report(n, "a path that only one machine has")
		}
		if !strings.HasPrefix(line, "|") {
			columns = 0
			continue
		}
		cells := strings.Count(codePattern.ReplaceAllString(strings.ReplaceAll(line, `\|`, ""), ""), "|") - 1
		if columns == 0 {
			columns = cells
		}
		if cells != columns {
			report(n, "row of %d cells in a table of %d", cells, columns)
		}
	}
	return complaints
}

// follow returns an error if a relative link has no file or no heading.
func (d *document) follow(link string) error {
	if strings.Contains(link, "://") {
		return nil
	}
	file, anchor, _ := strings.Cut(link, "#")
	target, to := d.path, d
	if file != "" {
		target = filepath.Join(filepath.Dir(d.path), file)
		if _, err := os.Stat(filepath.Join(root, target)); err != nil {
			return fmt.Errorf("there is no %s", target)
		}
		if anchor == "" || filepath.Ext(target) != ".md" {
			return nil
		}
		var err error
		if to, err = readDocument(target); err != nil {
			return err
		}
	}
	if !to.anchors()[anchor] {
		return fmt.Errorf("%s has no heading #%s", target, anchor)
	}
	return nil
}

// TestDocuments checks every document of the repository.
func TestDocuments(t *testing.T) {
	var tests strings.Builder
	for _, s := range load(t) {
		if s.isTest() {
			tests.Write(s.content)
		}
	}
	checked := 0
	err := filepath.WalkDir(root, func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		isBuilt := name == filepath.Join(root, "bin") // Suites unpack other projects there.
		if e.IsDir() && name != root && (isBuilt || strings.HasPrefix(e.Name(), ".")) {
			return filepath.SkipDir
		}
		if filepath.Ext(name) != ".md" {
			return nil
		}
		relative, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}
		d, err := readDocument(relative)
		if err != nil {
			return err
		}
		checked++
		for _, complaint := range d.check(tests.String()) {
			t.Error(complaint)
		}
		return nil
	})
	if err != nil || checked < 10 {
		t.Fatalf("%d documents checked: %v", checked, err)
	}
}

// TestArchitecture_Packages checks that docs/internals/architecture.md has one row for each
// layer.
func TestArchitecture_Packages(t *testing.T) {
	d, err := readDocument("docs/internals/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, complaint := range checkLayerRows(d.lines, layers) {
		t.Errorf("%s: %s", d.path, complaint)
	}
}

// checkLayerRows requires one table row for each layer, in the order of the layers. The
// row begins with the layer's name, and then lists its folders.
func checkLayerRows(lines []string, layers []layer) (complaints []string) {
	previous := -1
	for _, l := range layers {
		var folders []string
		for _, folder := range l.folders {
			folders = append(folders, "`"+cmp.Or(folder, ".")+"`")
		}
		start := fmt.Sprintf("| %s | %s |", l.name, strings.Join(folders, ", "))
		row := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, start) })
		if row < 0 {
			complaints = append(complaints, fmt.Sprintf("no row begins with %q", start))
			continue
		}
		if row < previous {
			complaints = append(complaints, fmt.Sprintf("the row of %q is out of order", l.name))
		}
		previous = row
	}
	return complaints
}

func TestArchitecture_WrongRows(t *testing.T) {
	two := []layer{{"Low", []string{"a", "b"}}, {"High", []string{""}}}
	for rows, want := range map[string]string{
		"| Low | `a`, `b` | x |\n| High | `.` | y |": "",
		"| Low | `a`, `b` | x |":                     "no row",
		"| Low | `a` | x |\n| High | `.` | y |":      "no row",
		"| High | `.` | y |\n| Low | `a`, `b` | x |": "out of order",
	} {
		got := strings.Join(checkLayerRows(strings.Split(rows, "\n"), two), "\n")
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", rows, got, want)
		}
	}
}

// TestDocumentRules checks that each offence is found, and what is allowed is not.
func TestDocumentRules(t *testing.T) {
	for _, c := range []struct{ name, content, want string }{
		{"link", "see [lint](../internal/test/lint/doc.go), [x](https://example.com/#y)", ""},
		{"link to no file", "see [lint](../internal/test/lint/gone.go)", "there is no internal/test/lint/gone.go"},
		{"anchor", "# What `Open` does: Kafka's way\n[x](#what-open-does-kafkas-way)", ""},
		{"second of a name", "# A\n# A\n[x](#a-1)", ""},
		{"no anchor", "# A\n[x](#b)", "no heading #b"},
		{"heading in code", "```\n# b\n```\n[x](#b)", "no heading #b"},
		{"symbol", "`root` in [lint](../internal/test/lint/lint_test.go)", ""},
		{"symbol that moved", "`rooot` in [lint](../internal/test/lint/lint_test.go)", "rooot is not in"},
		{"test", "`TestHere`, `TestHe…`", ""},
		{"test that is gone", "`TestGone`", "there is no TestGone"},
		{"table", "| a | b |\n|---|---|\n| `x|y` | a \\| b |\n\n| c |\n|---|", ""},
		{"ragged table", "| a | b |\n|---|---|\n| c |", "row of 1 cells in a table of 2"},
		{"path", "in /var/lib/oncelog and a/home/b", ""},
		{"path of one machine", "in `/ho" + "me/me/data`", "only one machine"},
	} {
		t.Run(strings.ReplaceAll(c.name, " ", "-"), func(t *testing.T) {
			got := newDocument("docs/x.md", c.content).check("package x\nfunc TestHere(t *testing.T) {\n")
			if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0], c.want)) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
