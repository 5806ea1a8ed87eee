package main

import (
	"bufio"
	"context"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/test/tutorial"
)

// readyLine matches the parts of the broker's first line that differ between runs and file systems.
var readyLine = regexp.MustCompile(`serves \S+ on (\S+), ready in \S+ Acknowledged records survive (?:power loss|.* ends with the machine or container)\.`)

// TestBrokerTutorial runs the commands of the broker tutorial in a shell, and compares their
// output. The broker gets free ports instead of those on the page.
func TestBrokerTutorial(t *testing.T) {
	steps, err := tutorial.Steps(filepath.Join(repository, "docs/getting-started/broker.md"))
	if err != nil || len(steps) < 8 {
		t.Fatalf("the tutorial has %d commands: %v", len(steps), err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	dir, address := t.TempDir(), ""
	shell := func(command string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, "bash", "-c", strings.NewReplacer("localhost:9092", address, "localhost:9644", "127.0.0.1:0").Replace(command))
		cmd.Dir = dir
		return cmd
	}
	var running *exec.Cmd
	defer func() {
		if cancel(); running != nil {
			_ = running.Wait() // the context has killed it
		}
	}()
	for _, step := range steps {
		var got string
		if strings.HasPrefix(step.Command, "oncelog serve ") {
			if running != nil {
				_ = running.Wait() // the tutorial has killed it
			}
			running = shell("exec " + step.Command + " --default-listen 127.0.0.1:0")
			got, address = startInTutorial(t, running)
		} else {
			cmd := shell(step.Command)
			cmd.Stderr = t.Output()
			out, err := cmd.Output()
			if got = string(out); err != nil {
				t.Fatalf("%s: %v", step.Command, err)
			}
		}
		if readyLine.ReplaceAllString(got, "") != readyLine.ReplaceAllString(step.Output, "") {
			t.Fatalf("%s prints\n%swant\n%s", step.Command, got, step.Output)
		}
	}
}

// startInTutorial starts a broker, and returns its first line and its address.
func startInTutorial(t *testing.T, cmd *exec.Cmd) (line, address string) {
	out, err := cmd.StdoutPipe()
	noError(t, err)
	cmd.Stderr = t.Output()
	noError(t, cmd.Start())
	line, err = bufio.NewReader(out).ReadString('\n')
	found := readyLine.FindStringSubmatch(line)
	if found == nil {
		t.Fatalf("the broker prints %q: %v", line, err)
	}
	return line, found[1]
}
