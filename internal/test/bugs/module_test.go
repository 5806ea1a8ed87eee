package main

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const (
	source = `package a // The package has a comment.

import "os"

func f() {
	write("//a") // The line has a comment.

	// A comment is between the lines.
	sync( )
	write("//b")
	sync()
}
`
	unsynced = `# The patch has a comment.
@@ a.go os time
 	write("//a")
-	sync()
+	if !plant.Is(plant.Unsynced) {
+		sync()
+	}
`
)

func moduleWith(patch string) fstest.MapFS {
	return fstest.MapFS{
		"a.go":                       {Data: []byte(source)},
		"internal/test/bugs/a.patch": {Data: []byte(patch)},
		plantDir + "/plant.go":       {Data: []byte("const (\n\tNone Bug = \"\"\n\tUnsynced Bug = \"not synced\"\n)")},
	}
}

func TestPatchModule_IgnoresCommentsAndSpacing(t *testing.T) {
	files, err := patchModule(moduleWith(unsynced + "@@ a.go time\n+before()\n write(\"//b\")\n+after()"))
	if err != nil {
		t.Fatal(err)
	}
	const want = `package a; import "github.com/oncelog/oncelog/internal/test/plant"; import "time"
		import "os"
		func f() {
			write("//a")
			if !plant.Is(plant.Unsynced) {
				sync()
			}
			before()
			write("//b")
			after()
			sync()
		}`
	code := func(text string) (lines []string) {
		for l := range strings.Lines(text) {
			if l, _, _ = strings.Cut(l, "// "); strings.TrimSpace(l) != "" {
				lines = append(lines, strings.TrimSpace(l))
			}
		}
		return lines
	}
	if !slices.Equal(code(files["a.go"]), code(want)) {
		t.Errorf("the patched file is:\n%s", files["a.go"])
	}
}

func TestPatchModule_Refuses(t *testing.T) {
	for _, c := range []struct{ name, patch, want string }{
		{"stale", unsynced + "@@ a.go\n-write(\"//c\")", "a.patch:8: the hunk matches 0 places"},
		{"ambiguous", unsynced + "@@ a.go\n-sync()", "matches 2 places"},
		{"only new lines", unsynced + "@@ a.go\n+sync()", "matches 0 places"},
		{"overlap", unsynced + "@@ a.go\n-sync()\n write(\"//b\")", "overlaps"},
		{"missing file", unsynced + "@@ b.go\n-sync()", "a.patch:8: open b.go"},
		{"no sign", unsynced + "sync()", "a.patch:8: want"},
		{"no header", "-sync()", "a.patch:1: want"},
		{"bug only in a comment", "@@ a.go\n func f() {\n+g() // plant.Is(plant.Unsynced)", "Unsynced has no patch"},
	} {
		if _, err := patchModule(moduleWith(c.patch)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}
