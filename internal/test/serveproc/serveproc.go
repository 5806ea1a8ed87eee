// Package serveproc runs "oncelog serve" as a process for tests. It starts the process, keeps its output in a
// log, waits until it is ready, and stops it. On Linux the process never outlives the test.
package serveproc

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"syscall"
	"testing"
	"time"
)

const (
	// patience is how long a process may take to become ready, or to end.
	patience = 3 * time.Minute
	// tailBytes is how much of the output an error shows.
	tailBytes = 6000
)

// readyLine matches the line with which a broker reports that it serves, and finds its first address.
var readyLine = regexp.MustCompile(`(?m)^oncelog serves .*?(127\.0\.0\.1:\d+).*\n`)

// Process is a process that was started. Its methods are safe for concurrent use.
type Process struct {
	Cmd *exec.Cmd // Do not call its Wait.

	log   string
	from  int64 // the position in the log at which the output of this process begins
	ended chan struct{}
	err   error // of Cmd.Wait; set before ended is closed
}

// Command returns the command line "program serve args".
func Command(program string, args ...string) *exec.Cmd {
	return exec.Command(program, append([]string{"serve"}, args...)...)
}

// Start starts a command, and appends its output to the file log. A Stdout that the command has is kept.
func Start(cmd *exec.Cmd, log string) (*Process, error) { return StartOnThread(cmd, log, nil) }

// StartOnThread is Start, but first calls prepare on the thread whose attributes the process inherits.
// That thread ends with the process. prepare may be nil.
func StartOnThread(cmd *exec.Cmd, log string, prepare func(ended <-chan struct{})) (*Process, error) {
	out, err := os.OpenFile(log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	p := &Process{Cmd: cmd, log: log, ended: make(chan struct{})}
	if p.from, err = out.Seek(0, io.SeekEnd); err != nil {
		return nil, err
	}
	if cmd.Stderr = out; cmd.Stdout == nil {
		cmd.Stdout = out
	}
	EndWithParent(cmd)
	started := make(chan error)
	go func() { // ends with the process
		defer close(p.ended)
		runtime.LockOSThread() // The process is killed when this thread ends, so no other goroutine may use it.
		if prepare != nil {
			prepare(p.ended)
		}
		err := cmd.Start()
		if started <- err; err == nil {
			p.err = cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// StartForTest is Start with a temporary log. The end of the test kills the process, and shows its last output
// if the test has failed.
func StartForTest(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := Start(cmd, filepath.Join(t.TempDir(), "serve.log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			t.Logf("the output of %v ends with:\n%s", cmd, p.Tail())
		}
	})
	return p
}

// Ready waits until the broker serves, and returns its first address. After an error the process has ended.
func (p *Process) Ready() (address string, err error) {
	for late := time.After(patience); ; {
		if found := readyLine.FindStringSubmatch(p.Output()); found != nil {
			return found[1], nil
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-p.ended:
			return "", p.failure("has ended before it was ready")
		case <-late:
			p.Kill()
			return "", p.failure("has not become ready")
		}
	}
}

// Stop sends a signal, and waits for the end of the process. It returns an error if the process had already
// ended, or does not end as it should: killed after SIGKILL, and otherwise with the exit status 0.
func (p *Process) Stop(signal syscall.Signal) error {
	if err := p.Cmd.Process.Signal(signal); err != nil {
		p.Kill()
		return errors.Join(err, p.failure("has not received the signal"))
	}
	select {
	case <-p.ended:
	case <-time.After(patience):
		p.Kill()
		return p.failure("has not stopped in time")
	}
	expected := p.err == nil
	if signal == syscall.SIGKILL {
		expected = p.Cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() == signal
	}
	if !expected {
		return p.failure("has ended badly")
	}
	return nil
}

// Kill ends the process if it still runs, and waits for that.
func (p *Process) Kill() {
	_ = p.Cmd.Process.Kill() // It may have ended.
	<-p.ended
}

// Ended returns a channel that is closed when the process has ended. Cmd.ProcessState is set by then.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Output returns what the process has written to its log, or the reason why that cannot be read.
func (p *Process) Output() string {
	b, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(b[min(p.from, int64(len(b))):])
}

// Tail returns the end of Output.
func (p *Process) Tail() string {
	out := p.Output()
	return out[max(0, len(out)-tailBytes):]
}

// failure returns the error for a process that has ended.
func (p *Process) failure(what string) error {
	return fmt.Errorf("%v %s (%v):\n%s", p.Cmd, what, p.Cmd.ProcessState, p.Tail())
}
