package guides_test

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/test/tutorial"
)

const (
	root        = "../../../"
	produceRead = root + "docs/how-to/produce-and-read.md"
	queues      = root + "docs/how-to/queues.md"
	embed       = root + "docs/how-to/embed-cluster.md"
)

// TestGuides_ShowTestedCode checks all blocks of Go code but the first of each page, which is its complete program.
// TestQueueGuide in the root package does that for the guide to queues.
func TestGuides_ShowTestedCode(t *testing.T) {
	for page, files := range map[string][]string{
		produceRead: {"example_test.go", "crash_test.go"},
		embed:       {root + "cluster/examples/kv/main.go"},
	} {
		var tested []byte
		for _, name := range files {
			tested = append(tested, must(os.ReadFile(name))...)
		}
		for _, block := range must(tutorial.Blocks(page, "go"))[1:] {
			if !strings.Contains(string(tested), block) {
				t.Errorf("%v lack this code of %s:\n%s", files, page, block)
			}
		}
	}
}

func TestProduceAndRead_Commands(t *testing.T) {
	play(t, produceRead, buildProgram(t, produceRead, "orders"), strings.NewReplacer())
}

func TestQueues_Commands(t *testing.T) {
	play(t, queues, buildProgram(t, queues, "jobs"), strings.NewReplacer())
}

// TestEmbed_Commands starts the page's broker on a free port, runs the page's clients, and stops it as Ctrl-C does.
func TestEmbed_Commands(t *testing.T) {
	dir := buildProgram(t, embed, "billing")
	build(t, filepath.Join(dir, "oncelog"), root+"cmd/oncelog")
	server := exec.CommandContext(t.Context(), filepath.Join(dir, "billing"), "127.0.0.1:0")
	server.Dir = dir
	server.Stderr = os.Stderr
	out := must(server.StdoutPipe())
	check(server.Start())
	defer func() {
		check(server.Process.Signal(os.Interrupt))
		if err := server.Wait(); err != nil {
			t.Errorf("the stop has failed: %v", err)
		}
	}()
	line := must(bufio.NewReader(out).ReadString('\n'))
	address, found := strings.CutPrefix(strings.TrimSpace(line), "listening on ")
	if !found {
		t.Fatalf("the program prints %q", line)
	}
	play(t, embed, dir, strings.NewReplacer("localhost:9092", address, "oncelog ", "./oncelog "))
}

// buildProgram builds the first Go code of a page, and returns the directory of the program.
func buildProgram(t *testing.T, page, name string) string {
	t.Helper()
	sample.Slow(t)
	dir := t.TempDir()
	source := filepath.Join(dir, "main.go")
	check(os.WriteFile(source, []byte(must(tutorial.Blocks(page, "go"))[0]), 0o644))
	build(t, filepath.Join(dir, name), source)
	return dir
}

func build(t *testing.T, program, source string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, source).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// play runs the commands of the page's first console block in dir, and compares their output with that of the page.
func play(t *testing.T, page, dir string, local *strings.Replacer) {
	t.Helper()
	commands := strings.Count("\n"+must(tutorial.Blocks(page, "console"))[0], "\n$ ")
	if commands < 2 {
		t.Fatalf("%s has %d commands", page, commands)
	}
	for _, step := range must(tutorial.Steps(page))[:commands] {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", local.Replace(step.Command))
		cmd.Dir = dir
		if got, err := cmd.CombinedOutput(); err != nil || string(got) != step.Output {
			t.Fatalf("%s prints\n%s(%v), want\n%s", step.Command, got, err, step.Output)
		}
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
