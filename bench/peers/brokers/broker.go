package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/test/port"
)

// broker is one of the programs that are compared, with its nodes.
type broker struct {
	name        string // for the flags
	title       string // for the table
	role        role
	flushes     bool     // before it acknowledges a record
	forgets     bool     // keeps its records in memory only
	writeOnly   bool     // serves no consumer
	only        []string // the workloads in which it takes part; nil: all
	except      []string // the workloads in which it does not
	compiles    bool     // gets faster while it runs
	command     command
	nodes       []*node
	certificate *certificate     // nil: it starts without a listener for TLS
	turns       int              // rounds so far, which number its topics
	produced    map[string]int64 // bytes in its best round of each work
}

// command returns what starts a node.
type command func(ctx context.Context, b *broker, n *node) (*exec.Cmd, error)

// Limits for a start and a stop.
const (
	startMax = 3 * time.Minute
	stopMax  = 2 * time.Minute
)

// place gives the broker its nodes, each with its own ports and a directory below dir.
func (b *broker) place(dir string, nodes int) error {
	for id := 1; id <= nodes; id++ {
		ports, err := port.Reserve(4)
		if err != nil {
			return err
		}
		n := &node{id: id, dir: filepath.Join(dir, strconv.Itoa(id)),
			address: ports[0].String(), peerAddress: ports[1].String(), controllerAddress: ports[2].String(), tlsAddress: ports[3].String()}
		b.nodes = append(b.nodes, n)
	}
	return os.MkdirAll(dir, 0o755)
}

// start starts the nodes that do not run, and returns when each answers a request.
func (b *broker) start(ctx context.Context) error {
	for _, n := range b.nodes {
		if n.process != nil {
			continue
		}
		process, err := b.command(ctx, b, n)
		if err == nil {
			err = n.start(process)
		}
		if err != nil {
			return fmt.Errorf("start %s: %w", b.title, err)
		}
	}
	for _, n := range b.nodes {
		if err := n.ready(ctx); err != nil {
			return fmt.Errorf("%s %w", b.title, err)
		}
	}
	if len(b.nodes) > 1 && b.name != "bare" { // Bare servers elect nobody.
		return b.awaitCluster(ctx)
	}
	return nil
}

// awaitCluster waits until the nodes have a controller and know each other, which they need not
// when they first answer.
func (b *broker) awaitCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	c, err := b.client()
	if err != nil {
		return err
	}
	defer c.Close()
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{}
	for ; ; time.Sleep(50 * time.Millisecond) {
		response, err := request.RequestWith(ctx, c)
		if err == nil && response.ControllerID >= 0 && len(response.Brokers) == len(b.nodes) {
			return nil
		}
		if ctx.Err() != nil {
			return errors.Join(fmt.Errorf("the nodes of %s do not find each other: %w", b.title, ctx.Err()), err)
		}
	}
}

// client returns a client with these options.
func (b *broker) client(o ...kgo.Opt) (*kgo.Client, error) { return b.nodes[0].client(o...) }

// stop stops the broker cleanly, if it runs.
func (b *broker) stop() error { return b.end(syscall.SIGTERM) }

// kill ends the broker as a crash does.
func (b *broker) kill() error { return b.end(syscall.SIGKILL) }

func (b *broker) end(by syscall.Signal) error {
	for _, n := range b.nodes {
		if err := n.end(by); err != nil {
			return fmt.Errorf("stop %s: %w", b.title, err)
		}
	}
	return nil
}

// usage returns the processor time that all nodes have used, and the memory of the largest.
func (b *broker) usage() (processor time.Duration, memory int64, err error) {
	for _, n := range b.nodes {
		used, resident, err := n.usage()
		if err != nil {
			return 0, 0, err
		}
		processor, memory = processor+used, max(memory, resident)
	}
	return processor, memory, nil
}
