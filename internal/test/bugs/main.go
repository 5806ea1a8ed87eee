// Command bugs applies the seeded bugs to copies of the source files. It runs in the root of the module,
// writes the copies into a directory, and prints the name of a file for the go command's flag -overlay:
//
//	go test -tags 'invariants plant' -overlay "$(go run ./internal/test/bugs bin/bugs)" -run Planted ./internal/cluster/replica
//
// One build has all bugs, and package plant activates one at a time. The patch files in this folder
// consist of hunks:
//
//	# This is a comment.
//	@@ log/read.go
//	-	if from >= next {
//	+	if from >= next || plant.Is(plant.GapPassed) {
//	 		return nil
//
// The first line names the file, and then any packages other than plant that the new lines import. As in
// a diff, a line with a minus sign is removed, one with a plus sign is added, and an indented one stays.
// Together, the lines without a plus sign must occur exactly once in the unchanged file. Comments, spacing
// and empty lines do not count.
//
// The command fails if a hunk does not apply, or if no hunk has a bug that package plant declares.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go run ./internal/test/bugs DIR")
		os.Exit(2)
	}
	overlay, err := writeOverlay(os.Args[1])
	if err != nil {
		fmt.Fprintf(os.Stderr, "%v\nSee \"Seeded bugs\" in internal/test/README.md.\n", err)
		os.Exit(1)
	}
	fmt.Println(overlay)
}

// writeOverlay writes the patched files and their list into dir, and returns the name of the list.
func writeOverlay(dir string) (string, error) {
	root, err := os.Getwd()
	if err != nil {
		return "", err
	}
	resolved, err := filepath.EvalSymlinks(root) // the go command uses this name after its flag -C
	if err != nil {
		return "", err
	}
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(root, dir)
	}
	files, err := patchModule(os.DirFS(root))
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for name, content := range files {
		patched := filepath.Join(dir, name+".txt") // so that the pattern ./... finds no package there
		if err := update(patched, []byte(content)); err != nil {
			return "", err
		}
		replace[filepath.Join(root, name)], replace[filepath.Join(resolved, name)] = patched, patched
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, update(overlay, list)
}

// update writes a file unless it has that content already, because another build may be reading it.
func update(name string, content []byte) error {
	if old, err := os.ReadFile(name); err == nil && bytes.Equal(old, content) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return os.WriteFile(name, content, 0o644)
}
