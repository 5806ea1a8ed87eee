package measure

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/ui"
)

// interruptWhen sends the process a signal when a certain text is written to it.
type interruptWhen struct {
	bytes.Buffer
	text   string
	signal syscall.Signal
	sent   bool
}

func (w *interruptWhen) Write(b []byte) (int, error) {
	n, err := w.Buffer.Write(b)
	if !w.sent && strings.Contains(w.String(), w.text) {
		w.sent = true
		return n, syscall.Kill(os.Getpid(), w.signal)
	}
	return n, err
}

// TestBench_Interrupted checks that a run of an hour ends after a signal, with exit status 3
// and without leaving files.
func TestBench_Interrupted(t *testing.T) {
	for name, signal := range map[string]syscall.Signal{"ctrl-c": syscall.SIGINT, "term": syscall.SIGTERM} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			var stdout bytes.Buffer
			// This text is printed after the signals are handled.
			stderr := &interruptWhen{text: "at most ", signal: signal}
			code := ui.Execute(NewCommand(), []string{"append", "--dir", dir, "--length", "1h", "--warmup", "1h"}, &stdout, stderr)
			if code != exitStopped {
				t.Errorf("status %d, want %d: %s", code, exitStopped, stderr.String())
			}
			if !strings.Contains(stderr.String(), "stopped; the figures are of the completed rounds") {
				t.Errorf("it says %s", stderr.String())
			}
			if _, err := os.Stat(filepath.Join(dir, benchDirName)); !os.IsNotExist(err) {
				t.Errorf("something was left: %v", err)
			}
		})
	}
}
