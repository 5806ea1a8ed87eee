package main

import (
	"context"
	"encoding/json"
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
		properties := n.dir + ".properties"
		if b.certificate != nil { // A cluster has none.
			c.Args = append(c.Args, "--listen", "SSL://"+n.tlsAddress, "--config", properties)
			return c, os.WriteFile(properties, []byte(b.certificate.properties()), 0o644)
		}
		if len(b.nodes) == 1 {
			return c, nil
		}
		nodes := b.nodeList(func(n *node) string { return fmt.Sprint(n.id, "=", n.peerAddress) })
		c.Args = append(c.Args, "--node", strconv.Itoa(n.id), "--cluster", nodes)
		return c, nil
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
listeners=PLAINTEXT://%[3]s,CONTROLLER://%[4]s,REPLICATION://%[8]s%[9]s
advertised.listeners=PLAINTEXT://%[3]s,REPLICATION://%[8]s%[9]s
inter.broker.listener.name=REPLICATION
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,REPLICATION:PLAINTEXT,SSL:SSL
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

// java returns the command that runs a class of Kafka.
func (s *settings) java(ctx context.Context, arguments ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, filepath.Join(s.source, "internal/test/interop/kafka/kafka.sh"), arguments...)
	c.Env = append(os.Environ(), "HEAP=-Xmx1g -Xms1g", "JOPTS="+kafkaOptions)
	return c
}

// serveKafka starts Kafka with more properties. It formats the directory if it is new.
func (s *settings) serveKafka(more string) command {
	return func(ctx context.Context, b *broker, n *node) (*exec.Cmd, error) {
		var tlsListener, tlsProperties string
		if b.certificate != nil {
			tlsListener, tlsProperties = ",SSL://"+n.tlsAddress, b.certificate.properties()+kafkaCipher
		}
		voters := b.nodeList(func(n *node) string { return fmt.Sprint(n.id, "@", n.controllerAddress) })
		text := fmt.Sprintf(kafkaProperties, n.id, voters, n.address, n.controllerAddress, n.dir,
			len(b.nodes), len(b.nodes)/2+1, n.peerAddress, tlsListener) + tlsProperties + more
		properties := filepath.Join(n.dir, "server.properties")
		_, absent := os.Stat(properties)
		if err := errors.Join(os.MkdirAll(n.dir, 0o755), os.WriteFile(properties, []byte(text), 0o644)); err != nil {
			return nil, err
		}
		if absent != nil {
			if out, err := s.java(ctx, "kafka.tools.StorageTool", "format", "-t", "b25jZWxvZy1pbnRlcm9wMQ", "-c", properties).CombinedOutput(); err != nil {
				return nil, fmt.Errorf("format the directory: %w\n%s", err, out)
			}
		}
		return s.java(ctx, "kafka.Kafka", properties), nil
	}
}

// Each of these arguments, followed by bare.Options in JSON, makes this program a server.
const (
	kfakeArgument        = "kfake-process"
	bareFsyncArgument    = "bare-fsync-process"
	bareCacheArgument    = "bare-cache-process"
	bareRingArgument     = "bare-ring-process"
	bareFollowerArgument = "bare-follower-process"
)

var servers = map[string]func(bare.Options) error{
	kfakeArgument:        func(o bare.Options) error { return serveKfake(o.Address) },
	bareFsyncArgument:    bare.ServeFsync,
	bareCacheArgument:    bare.ServeCache,
	bareRingArgument:     bare.ServeRing,
	bareFollowerArgument: bare.ServeFollower,
}

// serveSelf starts one of the servers on the first node, and its followers on the others.
func serveSelf(argument string) command {
	return func(_ context.Context, b *broker, n *node) (*exec.Cmd, error) {
		o := bare.Options{Address: n.address, Dir: n.dir, TLSAddress: n.tlsAddress, PeerAddress: n.peerAddress}
		if b.certificate != nil {
			o.Certificate = b.certificate.file
		}
		for _, follower := range b.nodes[1:] {
			o.Followers = append(o.Followers, follower.peerAddress)
		}
		options, err := json.Marshal(o)
		if err != nil {
			return nil, err
		}
		program, err := os.Executable()
		if n != b.nodes[0] {
			return exec.Command(program, bareFollowerArgument, string(options)), err
		}
		return exec.Command(program, argument, string(options)), err
	}
}

// serveIfAsked runs the server that serveSelf has asked for, and exits. Otherwise it returns.
func serveIfAsked() {
	if len(os.Args) != 3 || servers[os.Args[1]] == nil {
		return
	}
	var o bare.Options
	err := json.Unmarshal([]byte(os.Args[2]), &o)
	if err == nil {
		err = servers[os.Args[1]](o)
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
