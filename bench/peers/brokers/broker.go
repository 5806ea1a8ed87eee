package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// broker is one of the programs that are compared.
type broker struct {
	name    string // for the flags
	title   string // for the table
	dir     string
	forgets bool // keeps its records in memory only
	command func(ctx context.Context, dir, address string) (*exec.Cmd, error)

	address string
	process *exec.Cmd
	output  bytes.Buffer
	ended   chan error
}

// Limits for a start and a stop.
const (
	startMax = 3 * time.Minute
	stopMax  = 2 * time.Minute
)

// start starts the broker and returns when it answers a request.
func (b *broker) start(ctx context.Context) error {
	if b.address == "" {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		b.address = l.Addr().String()
		if err := l.Close(); err != nil {
			return err
		}
	}
	process, err := b.command(ctx, b.dir, b.address)
	if err != nil {
		return fmt.Errorf("start %s: %w", b.title, err)
	}
	b.output.Reset()
	process.Stdout, process.Stderr = &b.output, &b.output
	process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C is for this program, which stops the others
	if err := process.Start(); err != nil {
		return fmt.Errorf("start %s: %w", b.title, err)
	}
	b.process, b.ended = process, make(chan error, 1)
	go func() { b.ended <- process.Wait() }()
	return b.ready(ctx)
}

func (b *broker) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	client, err := b.client()
	if err != nil {
		return err
	}
	defer client.Close()
	for client.Ping(ctx) != nil {
		select {
		case err := <-b.ended:
			b.process = nil
			return fmt.Errorf("%s has ended: %w\n%s", b.title, err, b.output.Bytes())
		case <-ctx.Done():
			return fmt.Errorf("%s does not answer: %w\n%s", b.title, ctx.Err(), b.output.Bytes())
		case <-time.After(2 * time.Millisecond):
		}
	}
	return nil
}

// client returns a client with these options. It retries a connection at once, so that a start
// is measured exactly.
func (b *broker) client(o ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(b.address), kgo.RetryBackoffFn(func(int) time.Duration { return 2 * time.Millisecond }),
		kgo.MetadataMinAge(100 * time.Millisecond)}, o...)...)
}

// stop stops the broker cleanly, if it runs.
func (b *broker) stop() error { return b.end(syscall.SIGTERM) }

// kill ends the broker as a crash does.
func (b *broker) kill() error { return b.end(syscall.SIGKILL) }

func (b *broker) end(by syscall.Signal) error {
	if b.process == nil {
		return nil
	}
	process := b.process
	b.process = nil
	if err := process.Process.Signal(by); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("stop %s: %w", b.title, err)
	}
	select {
	case <-b.ended: // the exit status after a signal says nothing
		return nil
	case <-time.After(stopMax):
		return errors.Join(fmt.Errorf("%s did not stop within %v", b.title, stopMax), process.Process.Kill())
	}
}

// usage returns the processor time that the broker has used, and its memory.
func (b *broker) usage() (processor time.Duration, memory int64, err error) {
	pid := b.process.Process.Pid
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil { // the clock of clock_getcpuclockid(3)
		return 0, 0, err
	}
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, 0, err
	}
	var mapped, resident int64 // pages
	_, err = fmt.Sscan(string(statm), &mapped, &resident)
	return time.Duration(used.Nano()), resident * int64(os.Getpagesize()), err
}

func contains(list []string, name string) bool { return slices.Contains(list, name) }

func build(ctx context.Context, source, program string) error {
	c := exec.CommandContext(ctx, "go", "build", "-C", source, "-o", program, "./cmd/oncelog")
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("build oncelog: %w\n%s", err, out)
	}
	return nil
}

func serveOncelog(program, level string) func(context.Context, string, string) (*exec.Cmd, error) {
	return func(_ context.Context, dir, address string) (*exec.Cmd, error) {
		return exec.Command(program, "serve", "--data", dir, "--listen", address, "--durability", level), nil
	}
}

// kafkaOptions are those of Kafka's own start script.
const kafkaOptions = "-XX:TieredStopAtLevel=4 -XX:-UseSerialGC -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent"

// kafkaProperties has Kafka's defaults, for one node.
const kafkaProperties = `process.roles=broker,controller
node.id=1
controller.quorum.voters=1@%[2]s
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
advertised.listeners=PLAINTEXT://%[1]s
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
log.dirs=%[3]s/data
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
`

// serveKafka formats the directory if it is new.
func (s *settings) serveKafka(ctx context.Context, dir, address string) (*exec.Cmd, error) {
	java := func(arguments ...string) *exec.Cmd {
		c := exec.CommandContext(ctx, filepath.Join(s.source, "internal/test/interop/kafka/kafka.sh"), arguments...)
		c.Env = append(os.Environ(), "HEAP=-Xmx1g -Xms1g", "JOPTS="+kafkaOptions)
		return c
	}
	properties := filepath.Join(dir, "server.properties")
	if _, err := os.Stat(properties); err != nil {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		text := fmt.Sprintf(kafkaProperties, address, l.Addr(), dir)
		if err := errors.Join(l.Close(), os.MkdirAll(dir, 0o755), os.WriteFile(properties, []byte(text), 0o644)); err != nil {
			return nil, err
		}
		if out, err := java("kafka.tools.StorageTool", "format", "-t", "b25jZWxvZy1pbnRlcm9wMQ", "-c", properties).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("format the directory: %w\n%s", err, out)
		}
	}
	return java("kafka.Kafka", properties), nil
}

// kfakeArgument makes this program serve kfake.
const kfakeArgument = "kfake-process"

func serveSelf(_ context.Context, _, address string) (*exec.Cmd, error) {
	program, err := os.Executable()
	return exec.Command(program, kfakeArgument, address), err
}

func serveKfake(address string) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		return err
	}
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.Ports(n))
	if err != nil {
		return err
	}
	defer c.Close()
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	<-stop
	return nil
}
