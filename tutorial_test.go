package oncelog_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/test/tutorial"
)

// TestLibraryTutorial builds the program of the library tutorial, runs the commands of that page
// and compares their output. The function in the README is compiled with the program.
func TestLibraryTutorial(t *testing.T) {
	sample.Slow(t)
	const page = "docs/getting-started/library.md"
	const readmeHead = "package main\n\nimport (\n\t\"context\"\n\n\t\"github.com/oncelog/oncelog\"\n)\n\n"
	dir := t.TempDir()
	runPage(t, page, filepath.Join(dir, "billing"), 3, saveFirstGoBlock(t, "README.md", readmeHead, filepath.Join(dir, "readme.go")))
}

// TestLogTutorial does the same for a log without a store.
func TestLogTutorial(t *testing.T) {
	sample.Slow(t)
	runPage(t, "docs/getting-started/log.md", filepath.Join(t.TempDir(), "notes"), 3)
}

// TestQueueGuide checks that the guide of the worker pool shows the code of its example.
func TestQueueGuide(t *testing.T) {
	const page = "docs/how-to/queues.md"
	example, err := os.ReadFile("example_pool_test.go")
	if err != nil {
		t.Fatal(err)
	}
	blocks, err := tutorial.Blocks(page, "go")
	if err != nil || len(blocks) == 0 {
		t.Fatalf("%s has no Go code: %v", page, err)
	}
	for _, block := range blocks {
		if !strings.Contains(string(example), block) {
			t.Errorf("example_pool_test.go lacks this code of %s:\n%s", page, block)
		}
	}
}

// runPage builds the first Go code of a page and other files into a program. It then runs the page's commands,
// of which there must be at least so many, in the directory of the program.
func runPage(t *testing.T, page, program string, commands int, files ...string) {
	dir := filepath.Dir(program)
	files = append(files, saveFirstGoBlock(t, page, "", filepath.Join(dir, "main.go")))
	build := exec.CommandContext(t.Context(), "go", append([]string{"build", "-o", program}, files...)...)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	steps, err := tutorial.Steps(page)
	if err != nil || len(steps) < commands {
		t.Fatalf("%s has %d commands: %v", page, len(steps), err)
	}
	for _, step := range steps {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", step.Command)
		cmd.Dir = dir
		if got, err := cmd.CombinedOutput(); err != nil || string(got) != step.Output {
			t.Fatalf("%s prints\n%s(%v), want\n%s", step.Command, got, err, step.Output)
		}
	}
}

// saveFirstGoBlock writes head and the first Go code of a page to a file, and returns its name.
func saveFirstGoBlock(t *testing.T, page, head, file string) string {
	t.Helper()
	blocks, err := tutorial.Blocks(page, "go")
	if err != nil || len(blocks) == 0 {
		t.Fatalf("%s has no Go code: %v", page, err)
	}
	if err := os.WriteFile(file, []byte(head+blocks[0]), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}
