package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// node is one process of a broker.
type node struct {
	id         int
	dir        string
	address    string // for clients
	tlsAddress string // for clients with TLS, if the broker has a certificate

	peerAddress       string // where it listens for replication
	controllerAddress string // of Kafka's controller

	process *exec.Cmd // nil: it does not run
	output  bytes.Buffer
	ended   chan error
}

func (n *node) start(process *exec.Cmd) error {
	n.output.Reset()
	process.Stdout, process.Stderr = &n.output, &n.output
	process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C is for this program, which stops the others
	if err := process.Start(); err != nil {
		return err
	}
	n.process, n.ended = process, make(chan error, 1)
	go func() { n.ended <- process.Wait() }()
	return nil
}

// ready returns when the node answers a request.
func (n *node) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	client, err := n.client()
	if err != nil {
		return err
	}
	defer client.Close()
	for client.Ping(ctx) != nil {
		select {
		case err := <-n.ended:
			n.process = nil
			return fmt.Errorf("has ended: %w\n%s", err, n.output.Bytes())
		case <-ctx.Done():
			ended := n.end(syscall.SIGKILL) // its output is complete then
			return errors.Join(fmt.Errorf("does not answer: %w\n%s", ctx.Err(), n.output.Bytes()), ended)
		case <-time.After(2 * time.Millisecond):
		}
	}
	return nil
}

// client returns a client with these options. It retries a connection at once, so that a start
// is measured exactly.
func (n *node) client(o ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(n.options(o...)...)
}

// options returns those of a client of the node that retries quickly, followed by some more.
func (n *node) options(more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{kgo.SeedBrokers(n.address), kgo.RetryBackoffFn(func(int) time.Duration { return 2 * time.Millisecond }),
		kgo.MetadataMinAge(100 * time.Millisecond)}, more...)
}

// end sends a signal and waits for the end of the process, if it runs.
func (n *node) end(by syscall.Signal) error {
	if n.process == nil {
		return nil
	}
	process := n.process
	n.process = nil
	if err := process.Process.Signal(by); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-n.ended: // the exit status after a signal says nothing
		return nil
	case <-time.After(stopMax):
		return errors.Join(fmt.Errorf("it still runs after %v", stopMax), process.Process.Kill())
	}
}

// usage returns the processor time that the node has used, and its memory. Pages of mapped
// files do not count: they are page cache, which every broker uses.
func (n *node) usage() (processor time.Duration, memory int64, err error) {
	pid := n.process.Process.Pid
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil { // the clock of clock_getcpuclockid(3)
		return 0, 0, err
	}
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, 0, err
	}
	var mapped, resident, ofFiles int64 // pages
	_, err = fmt.Sscan(string(statm), &mapped, &resident, &ofFiles)
	return time.Duration(used.Nano()), (resident - ofFiles) * int64(os.Getpagesize()), err
}
