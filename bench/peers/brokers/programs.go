package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/oncelog/oncelog/bench/peers/internal/bare"
)

func build(ctx context.Context, source, program string) error {
	c := exec.CommandContext(ctx, "go", "build", "-C", source, "-o", program, "./cmd/oncelog")
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("build oncelog: %w\n%s", err, out)
	}
	return nil
}

// nodeList joins the entries of the nodes with commas.
func (b *broker) nodeList(entry func(*node) string) string {
	var all []string
	for _, n := range b.nodes {
		all = append(all, entry(n))
	}
	return strings.Join(all, ",")
}

func serveOncelog(program, durability string) command {
	return func(_ context.Context, b *broker, n *node) (*exec.Cmd, error) {
		c := exec.Command(program, "serve", "--data", n.dir, "--listen", n.address, "--durability", durability)
		if len(b.nodes) == 1 {
			return c, nil
		}
		nodes := b.nodeList(func(n *node) string { return fmt.Sprint(n.id, "=", n.peerAddress) })
		properties := n.dir + ".properties"
		c.Args = append(c.Args, "--node", strconv.Itoa(n.id), "--cluster", nodes, "--config", properties)
		return c, os.WriteFile(properties, []byte("oncelog.cluster.listen="+n.peerListener+"\n"), 0o644)
	}
}

// kafkaOptions are those of Kafka's own start script.
const kafkaOptions = "-XX:TieredStopAtLevel=4 -XX:-UseSerialGC -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent"

// kafkaProperties has Kafka's defaults, with a replica on each node, of which a majority must answer.
// New members of groups get their partitions at once. It removes the files of a round at once, as
// oncelog does, and not during later rounds.
const kafkaProperties = `process.roles=broker,controller
node.id=%[1]d
controller.quorum.voters=%[2]s
listeners=PLAINTEXT://%[3]s,CONTROLLER://%[4]s,REPLICATION://%[8]s
advertised.listeners=PLAINTEXT://%[3]s,REPLICATION://%[9]s
inter.broker.listener.name=REPLICATION
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,REPLICATION:PLAINTEXT
log.dirs=%[5]s/data
offsets.topic.replication.factor=%[6]d
transaction.state.log.replication.factor=%[6]d
transaction.state.log.min.isr=%[7]d
min.insync.replicas=%[7]d
share.coordinator.state.topic.replication.factor=%[6]d
share.coordinator.state.topic.min.isr=%[7]d
group.initial.rebalance.delay.ms=0
group.share.assignment.interval.ms=0
group.share.assignor.offload.enable=false
log.segment.delete.delay.ms=100
initial.broker.registration.timeout.ms=180000
`

// serveKafka starts Kafka with more properties. It formats the directory if it is new.
func (s *settings) serveKafka(more string) command {
	return func(ctx context.Context, b *broker, n *node) (*exec.Cmd, error) {
		java := func(arguments ...string) *exec.Cmd {
			c := exec.CommandContext(ctx, filepath.Join(s.source, "internal/test/interop/kafka/kafka.sh"), arguments...)
			c.Env = append(os.Environ(), "HEAP=-Xmx1g -Xms1g", "JOPTS="+kafkaOptions)
			return c
		}
		properties := filepath.Join(n.dir, "server.properties")
		if _, err := os.Stat(properties); err != nil {
			voters := b.nodeList(func(n *node) string { return fmt.Sprint(n.id, "@", n.controllerAddress) })
			text := fmt.Sprintf(kafkaProperties, n.id, voters, n.address, n.controllerAddress, n.dir,
				len(b.nodes), len(b.nodes)/2+1, n.peerListener, n.peerAddress) + more
			if err := errors.Join(os.MkdirAll(n.dir, 0o755), os.WriteFile(properties, []byte(text), 0o644)); err != nil {
				return nil, err
			}
			if out, err := java("kafka.tools.StorageTool", "format", "-t", "b25jZWxvZy1pbnRlcm9wMQ", "-c", properties).CombinedOutput(); err != nil {
				return nil, fmt.Errorf("format the directory: %w\n%s", err, out)
			}
		}
		return java("kafka.Kafka", properties), nil
	}
}

// Each of these arguments, followed by an address and a directory, makes this program a server.
const (
	kfakeArgument     = "kfake-process"
	bareFsyncArgument = "bare-fsync-process"
	bareCacheArgument = "bare-cache-process"
)

func serveSelf(argument string) command {
	return func(_ context.Context, _ *broker, n *node) (*exec.Cmd, error) {
		program, err := os.Executable()
		return exec.Command(program, argument, n.address, n.dir), err
	}
}

// serveIfAsked runs the server that serveSelf has asked for, and exits. Otherwise it returns.
func serveIfAsked() {
	if len(os.Args) != 4 {
		return
	}
	var err error
	switch address, dir := os.Args[2], os.Args[3]; os.Args[1] {
	case kfakeArgument:
		err = serveKfake(address)
	case bareFsyncArgument:
		err = bare.ServeFsync(address, dir)
	case bareCacheArgument:
		err = bare.ServeCache(address, dir)
	default:
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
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
