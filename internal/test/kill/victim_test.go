package kill

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// victim is a child process that the parent kills.
type victim struct {
	cmd    *exec.Cmd
	stderr bytes.Buffer
	lines  chan string // output of the child; closed when it has ended
	said   []string
	opened time.Duration // time to open the directory; 0: opening did not complete
}

// sayLimit is the longest time that a child may take for the next step. On the emulated processors of "make kernels",
// afterTurns takes half a minute with bulk data, and over a minute if the host is busy.
const sayLimit = 3 * time.Minute

// start starts a child with a kind of work and its orders.
func start(ctx context.Context, what string, orders any) (*victim, error) {
	executable, err := os.Executable()
	if err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(orders)
	if err != nil {
		return nil, err
	}
	v := &victim{cmd: exec.CommandContext(ctx, executable), lines: make(chan string, 1000)}
	v.cmd.Env = append(os.Environ(), childEnv+"="+what)
	v.cmd.Stderr = &v.stderr
	in, err := v.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := v.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := v.cmd.Start(); err != nil {
		return nil, err
	}
	go func() { // ends with the child
		defer close(v.lines)
		for s := bufio.NewScanner(out); s.Scan(); {
			v.lines <- s.Text()
		}
	}()
	if _, err := in.Write(append(encoded, '\n')); err != nil { // stays open until Wait
		return nil, v.end(fmt.Errorf("send orders to the child: %w", err))
	}
	return v, nil
}

// await reads the output of the child until the line what.
func (v *victim) await(what string) error {
	timer := time.NewTimer(sayLimit)
	defer timer.Stop()
	begin := time.Now()
	for {
		select {
		case line, ok := <-v.lines:
			if !ok {
				return v.end(fmt.Errorf("the child ended before %q", what))
			}
			v.said = append(v.said, line)
			if line == what {
				return nil
			}
			if strings.HasPrefix(line, saysHolds) && v.opened == 0 {
				v.opened = time.Since(begin)
			}
		case <-timer.C:
			return v.end(fmt.Errorf("the child did not get to %q in %v; its last lines: %q", what, sayLimit, v.said[max(len(v.said)-2, 0):]))
		}
	}
}

// kill kills the child, calls then without waiting for its end, and reads the rest of its
// output. It returns an error if the child had already ended.
func (v *victim) kill(then func() error) error {
	if err := v.cmd.Process.Kill(); err != nil {
		return v.end(err)
	}
	if err := then(); err != nil {
		return v.end(err)
	}
	for line := range v.lines {
		v.said = append(v.said, line)
	}
	err := v.cmd.Wait()
	if status, ok := v.cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || !status.Signaled() || status.Signal() != syscall.SIGKILL {
		return fmt.Errorf("the child ended by itself: %v\n%s", err, v.stderr.Bytes())
	}
	return nil
}

// end kills a child after an error, and adds its error output to err.
func (v *victim) end(err error) error {
	_ = v.cmd.Process.Kill() // it may have ended
	for range v.lines {
	}
	return fmt.Errorf("%w: %v\n%s", err, v.cmd.Wait(), v.stderr.Bytes())
}
