package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog/internal/test/servermodel/load"
)

// errorLinesMax limits the output of a failed round, which can have the stacks of thousands of goroutines.
const errorLinesMax = 60

var errStalled = errors.New("the round did not end in time: a goroutine spins and stops the virtual clock, the engine hangs, or -timeout is too short")

// runRound runs one round in a process of its own.
func (s *settings) runRound(ctx context.Context, work load.Work) (result load.Result, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, s.timeout, errStalled)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.engine, fmt.Sprint("-cores=", s.cores), fmt.Sprint("-drive=", s.gbps), work.String())
	cmd.Env = append(cmd.Environ(), "GOMAXPROCS=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // It prints its stacks.
	cmd.WaitDelay = 5 * time.Second
	var stdout, stderr bytes.Buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	err = cmd.Run()
	if err == nil {
		err = json.Unmarshal(withoutHeaders(stdout.Bytes()), &result)
		return result, err
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if stderr.Len() == 0 || errors.Is(err, context.Canceled) {
		return result, err
	}
	lines := strings.Split(strings.TrimSpace(string(withoutHeaders(stderr.Bytes()))), "\n")
	return result, fmt.Errorf("%w\n%s", err, strings.Join(lines[:min(len(lines), errorLinesMax)], "\n"))
}

// With a virtual clock, each write to the standard streams begins with a mark, 8 bytes of time and 4 bytes of length.
const (
	headerMark  = "\x00\x00PB"
	headerBytes = 16
)

// withoutHeaders returns the output of a program without the headers of the virtual clock.
func withoutHeaders(output []byte) (text []byte) {
	for len(output) >= headerBytes && bytes.HasPrefix(output, []byte(headerMark)) {
		size := int(binary.BigEndian.Uint32(output[headerBytes-4:]))
		end := min(headerBytes+size, len(output))
		text = append(text, output[headerBytes:end]...)
		output = output[end:]
	}
	return append(text, output...)
}
