package clusterchaos

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// clientRow is one way to use a client library. Two clients run for it in each outage: one runs through the outage,
// and the other begins during it.
type clientRow struct {
	library  string // its program is named in scripts/clients/cluster-outages.sh
	kind     string
	topic    string // a pattern if it begins with ^
	settings string // NAME=VALUE, separated by spaces
}

const (
	producer      = "producer"
	consumer      = "consumer"
	shareConsumer = "share"

	keysTopic   = "keys" // The producers write it, and the test reads it.
	jobsTopic   = "jobs" // The test writes it, and the consumers read it.
	jobsPattern = "^job.*"
	newProtocol = "group.protocol=consumer"
)

// clientRows has the clients that meet every outage. Share consumers and sarama have no patterns.
var clientRows = []clientRow{
	{"Java", producer, keysTopic, ""},
	{"Java", consumer, jobsTopic, ""},
	{"Java", consumer, jobsPattern, ""},
	{"Java", consumer, jobsTopic, newProtocol},
	{"Java", consumer, jobsPattern, newProtocol},
	{"Java", shareConsumer, jobsTopic, ""},

	{"librdkafka", producer, keysTopic, ""},
	{"librdkafka", consumer, jobsTopic, ""},
	{"librdkafka", consumer, jobsPattern, ""},
	{"librdkafka", consumer, jobsTopic, newProtocol},
	{"librdkafka", consumer, jobsPattern, newProtocol},
	{"librdkafka", shareConsumer, jobsTopic, ""},

	{"franz-go", producer, keysTopic, ""},
	{"franz-go", producer, keysTopic, "client.software.name=billing"},
	{"franz-go", consumer, jobsTopic, ""},
	{"franz-go", consumer, jobsPattern, ""},
	{"franz-go", consumer, jobsTopic, newProtocol},
	{"franz-go", consumer, jobsPattern, newProtocol},
	{"franz-go", shareConsumer, jobsTopic, ""},
	{"franz-go", shareConsumer, jobsTopic, "client.software.name=billing"},

	{"sarama", producer, keysTopic, ""},
	{"sarama", consumer, jobsTopic, ""},

	{"kafkajs", producer, keysTopic, ""},
	{"kafkajs", consumer, jobsTopic, ""},
	{"kafkajs", consumer, jobsPattern, ""},
}

// outage is something that happens to a cluster. Its function calls begin when new clients are to start.
type outage struct {
	name string
	play func(s *sweep, begin func())
	acls bool // The clients are no super users, so a node without a lease cannot authorize them.
}

var outages = []outage{
	{name: "killed leader", play: func(s *sweep, begin func()) {
		s.stop(syscall.SIGKILL, s.awaitSync())
		begin()
	}},
	{name: "no majority", play: loseMajority},
	{name: "ACLs without a lease", play: loseMajority, acls: true},
	{name: "slow start", play: func(s *sweep, begin func()) {
		s.stop(syscall.SIGKILL, nodes...)
		begin()
		for _, node := range nodes {
			s.sleep(4 * time.Second)
			s.start(node)
		}
	}},
	{name: "missed partitions", play: missPartitions},
}

// loseMajority leaves a follower alone for ten seconds. The new clients begin when its lease has ended.
func loseMajority(s *sweep, begin func()) {
	away := without(without(s.awaitSync())[0])
	s.stop(syscall.SIGKILL, away...)
	s.sleep(4 * time.Second)
	begin()
	s.sleep(6 * time.Second)
	s.start(away...)
}

// missPartitions adds partitions while a follower is down, and then leaves the clients with only that node.
func missPartitions(s *sweep, begin func()) {
	behind := without(s.awaitSync())[0]
	others := without(behind)
	s.stop(syscall.SIGKILL, behind)
	s.addPartitions()
	s.stop(syscall.SIGKILL, others...)
	s.start(behind)
	if *kafka == "" {
		s.introduce(behind, others[0])
	}
	begin()
	s.sleep(10 * time.Second)
	s.start(others...)
}

// TestOutages runs every client through every outage. Afterwards each producer must store a new record, and each
// consumer must have got every record, without being replaced. Each key must be in its partition.
//
// A library has one program, which gets the servers as its argument, and starts a client for each line of its input:
//
//	NAME KIND TOPIC [SETTING=VALUE…]
//
// A producer sends a record twice a second without waiting for the last one. Its key is NAME/MILLISECONDS, and is
// hashed as in Java. A consumer is alone in the group NAME, and begins at the start. The program prints "NAME KEY" for
// each record that was acknowledged or consumed. It logs errors and goes on with the same client. All clients refresh
// their metadata every five seconds, so that they find new partitions.
func TestOutages(t *testing.T) {
	if len(libraries) == 0 {
		t.Skip("run make cluster-outages")
	}
	selected := regexp.MustCompile(*only)
	if !slices.ContainsFunc(outages, func(o outage) bool { return selected.MatchString(o.name) }) {
		t.Fatalf("no outage matches %q", *only)
	}
	for _, o := range outages {
		if selected.MatchString(o.name) {
			t.Run(o.name, func(t *testing.T) { newSweep(t, o).playOutage(o) })
		}
	}
}

// sweep is one run of an outage, which all clients share.
type sweep struct {
	*run
	inputs  map[string]io.Writer // of the programs, by library
	clients []*sweepClient
	width   int      // how many partitions both topics have
	jobs    []string // the keys that the consumers must get

	printedMu sync.Mutex
	printed   map[string]map[string]bool // keys, by the name of the client
}

type sweepClient struct {
	clientRow
	name  string
	width int // of the topics when it began
}

func newSweep(t *testing.T, o outage) *sweep {
	s := &sweep{run: newRun(t), inputs: map[string]io.Writer{}, width: 3, printed: map[string]map[string]bool{}}
	s.disks = nil
	s.withoutSuperUser = o.acls
	if *kafka != "" {
		s.line = s.kafkaLine
	}
	return s
}

func (s *sweep) playOutage(o outage) {
	defer s.links.close()
	for _, node := range nodes {
		s.must(s.links.listen(node, address(portProxy, node), address(portPeers, node)))
	}
	defer s.stop(syscall.SIGKILL, nodes...)
	s.start(nodes...)
	for _, line := range libraries {
		defer s.startProgram(line[0], line[1:])()
	}
	s.prepare()
	s.startClients("through")
	s.requireProgress("before the outage")

	s.note("the outage begins")
	o.play(s, func() { s.startClients("during") })
	s.awaitSync()
	s.note("the outage is over")

	stalled := s.awaitProgress()
	acknowledged := map[string]map[string]bool{} // The producers go on, so this precedes the read.
	for _, c := range s.clients {
		acknowledged[c.name] = s.printedBy(c)
	}
	stored := s.storedKeys()
	if err := context.Cause(s.ctx); err != nil {
		s.t.Errorf("%v; the logs are in %s", err, s.logs)
		return
	}
	for _, c := range s.clients {
		s.t.Run(c.name, func(t *testing.T) {
			if err := errors.Join(stalled[c.name], s.checkKeys(c, stored, acknowledged[c.name])); err != nil {
				t.Errorf("%v; the logs are in %s", err, s.logs)
			}
		})
	}
	s.finished = true
}

// startProgram starts the program of a library, and records what it prints.
func (s *sweep) startProgram(library string, line []string) (stop func()) {
	cmd := exec.Command(line[0], append(slices.Clone(line[1:]), strings.Join(servers(nodes...), ","))...)
	input, err := cmd.StdinPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	out, in, err := os.Pipe()
	if err != nil {
		s.t.Fatal(err)
	}
	cmd.Stdout = in
	s.inputs[library] = input
	p := s.spawn(library, cmd, nil)
	s.must(in.Close())
	var reading sync.WaitGroup
	reading.Go(func() {
		defer out.Close()
		for lines := bufio.NewScanner(out); lines.Scan(); {
			name, key, _ := strings.Cut(lines.Text(), " ")
			s.printedMu.Lock()
			if s.printed[name] == nil {
				s.printed[name] = map[string]bool{}
			}
			s.printed[name][key] = true
			s.printedMu.Unlock()
		}
	})
	return func() {
		p.kill()
		reading.Wait()
	}
}

func (s *sweep) printedBy(c *sweepClient) map[string]bool {
	s.printedMu.Lock()
	defer s.printedMu.Unlock()
	return maps.Clone(s.printed[c.name])
}

// nameAt returns the name of a client, such as Java-consumer-pattern-group.protocol-consumer-during.
func (row clientRow) nameAt(when string) string {
	parts := []string{row.library, row.kind}
	if strings.HasPrefix(row.topic, "^") {
		parts = append(parts, "pattern")
	}
	parts = append(parts, strings.Fields(strings.ReplaceAll(row.settings, "=", " "))...)
	return strings.Join(append(parts, when), "-")
}

func (s *sweep) startClients(when string) {
	for _, row := range clientRows {
		c := &sweepClient{row, row.nameAt(when), s.width}
		s.clients = append(s.clients, c)
		input, found := s.inputs[c.library]
		if !found {
			s.fail(fmt.Errorf("%s has no program", c.library))
			return
		}
		_, err := fmt.Fprintln(input, c.name, c.kind, c.topic, c.settings)
		s.must(err)
	}
}

// administer repeats an operation with a new client until it succeeds.
func (s *sweep) administer(what string, do func(context.Context, *kgo.Client) error) {
	s.await(what, func() bool {
		ctx, cancel := context.WithTimeout(s.ctx, 20*time.Second)
		defer cancel()
		client := newClient()
		defer client.Close()
		defer context.AfterFunc(ctx, client.Close)() // A record that was sent outlives its context.
		err := do(ctx, client)
		if err != nil {
			s.note("  %s: %v", what, err)
			s.sleep(time.Second)
		}
		return err == nil
	})
}

// prepare creates the topics, and makes the share groups begin at the start of theirs.
func (s *sweep) prepare() {
	for _, topic := range []string{keysTopic, jobsTopic} {
		s.administer("a new topic", func(ctx context.Context, client *kgo.Client) error {
			_, err := kadm.NewClient(client).CreateTopic(ctx, int32(s.width), int16(len(nodes)), nil, topic)
			if errors.Is(err, kerr.TopicAlreadyExists) {
				return nil
			}
			return err
		})
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	earliest := []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}}
	for _, row := range clientRows {
		for _, when := range []string{"through", "during"} {
			if row.kind == shareConsumer {
				req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
					ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: row.nameAt(when), Configs: earliest})
			}
		}
	}
	s.administer("the configuration of the share groups", func(ctx context.Context, client *kgo.Client) error {
		resp, err := req.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		for _, r := range resp.Resources {
			err = errors.Join(err, kerr.ErrorForCode(r.ErrorCode))
		}
		return err
	})
	s.awaitSync()
}

// awaitSync waits until the nodes that run are the replicas in sync of all partitions, and returns a leader. It asks
// as a client does, so that it works with Kafka too.
func (s *sweep) awaitSync() (leader int) {
	leader = nodes[0] // if the run has failed
	running := s.pids()
	s.administer("nodes in sync", func(ctx context.Context, client *kgo.Client) error {
		topics, err := kadm.NewClient(client).ListTopics(ctx, keysTopic, jobsTopic)
		if err = errors.Join(err, topics.Error()); err != nil {
			return err
		}
		for _, topic := range topics {
			if len(topic.Partitions) != s.width {
				return fmt.Errorf("%s has %d partitions", topic.Topic, len(topic.Partitions))
			}
			for _, p := range topic.Partitions {
				if running[int(p.Leader)] == 0 || len(p.ISR) != len(running) {
					return fmt.Errorf("%s-%d has the leader %d, and %v are in sync", p.Topic, p.Partition, p.Leader, p.ISR)
				}
			}
		}
		leader = int(topics[jobsTopic].Partitions[0].Leader)
		return nil
	})
	return leader
}

// addPartitions adds partitions to both topics, and waits until all clients use them.
func (s *sweep) addPartitions() {
	s.awaitSync()
	before := s.width
	s.width = 7
	for _, topic := range []string{keysTopic, jobsTopic} {
		s.administer("new partitions", func(ctx context.Context, client *kgo.Client) error {
			all, err := kadm.NewClient(client).UpdatePartitions(ctx, s.width, topic)
			if err = errors.Join(err, all.Error()); errors.Is(err, kerr.InvalidPartitions) { // An earlier attempt has added them.
				return nil
			}
			return err
		})
	}
	s.awaitSync()
	s.requireProgress("with new partitions")
	s.await("a record of each producer in a new partition", func() bool {
		s.sleep(time.Second)
		stored := s.storedKeys()
		return !slices.ContainsFunc(s.clients, func(c *sweepClient) bool {
			isNew := func(key string) bool { return stored[key] >= before }
			return c.kind == producer && !slices.ContainsFunc(slices.Collect(maps.Keys(s.printedBy(c))), isNew)
		})
	})
}

// introduce lets a node that has just started hear from another one for a moment, without an election. A node answers
// Metadata only if it knows the addresses of a majority. It also checks that the node still lacks the new partitions,
// and that an operator can list its topics.
func (s *sweep) introduce(behind, other int) {
	s.links.set(other, behind, stalled)
	defer s.links.mend()
	s.start(other)
	s.await("contact between two nodes", func() bool {
		out, _ := s.cluster("status", behind) // It fails without a leader.
		return regexp.MustCompile(fmt.Sprintf(`(?m)^ *%d .* follower `, other)).MatchString(out)
	})
	s.stop(syscall.SIGKILL, other)
	out, err := exec.CommandContext(s.ctx, *command, "topic", "list", "--server", address(portClients, behind)).CombinedOutput()
	if err != nil || !regexp.MustCompile(`(?m)^`+keysTopic+` +3 `).Match(out) {
		s.fail(fmt.Errorf("node %d does not list the three partitions that it had (%v):\n%s", behind, err, out))
	}
}

// stallMax is how long a client may take to go on. It outlasts a session of a group and a request of any library.
const stallMax = 2 * time.Minute

// awaitProgress adds a job to each partition, and waits until all consumers have all jobs and all producers have
// stored a new record. It returns the errors of those that have not done so in time.
func (s *sweep) awaitProgress() (stalled map[string]error) {
	for index := range s.width {
		s.jobs = append(s.jobs, fmt.Sprintf("%d-in-%d", len(s.jobs), index))
	}
	s.administer("new jobs", func(ctx context.Context, client *kgo.Client) error {
		var records []*kgo.Record
		for index, key := range s.jobs[len(s.jobs)-s.width:] {
			records = append(records, &kgo.Record{Topic: jobsTopic, Partition: int32(index), Key: []byte(key), Value: []byte(key)})
		}
		return client.ProduceSync(ctx, records...).FirstErr()
	})
	for begin := time.Now(); ; s.sleep(200 * time.Millisecond) {
		stalled = map[string]error{}
		for _, c := range s.clients {
			if err := s.checkProgress(c, begin); err != nil {
				stalled[c.name] = fmt.Errorf("after %v it %w", stallMax, err)
			}
		}
		if len(stalled) == 0 || time.Since(begin) > stallMax || s.ctx.Err() != nil {
			s.note("%d of %d clients have gone on after %s", len(s.clients)-len(stalled), len(s.clients), seconds(time.Since(begin)))
			return stalled
		}
	}
}

func (s *sweep) requireProgress(when string) {
	for name, err := range s.awaitProgress() {
		s.fail(fmt.Errorf("%s does not work %s: %w", name, when, err))
	}
}

func (s *sweep) checkProgress(c *sweepClient, since time.Time) error {
	printed := s.printedBy(c)
	if c.kind != producer {
		lacking := slices.DeleteFunc(slices.Clone(s.jobs), func(job string) bool { return printed[job] })
		if len(lacking) > 0 {
			return fmt.Errorf("lacks the jobs %v", lacking)
		}
		return nil
	}
	for key := range printed {
		if timeOf(key).After(since) {
			return nil
		}
	}
	return errors.New("has stored no new record")
}

// timeOf returns when a producer has made a key.
func timeOf(key string) time.Time {
	_, text, _ := strings.Cut(key, "/")
	ms, _ := strconv.ParseInt(text, 10, 64) // Another text counts as old.
	return time.UnixMilli(ms)
}

// storedKeys returns the partition of each key in the topic of the producers.
func (s *sweep) storedKeys() (stored map[string]int) {
	s.administer("the stored keys", func(ctx context.Context, client *kgo.Client) error {
		ends, err := kadm.NewClient(client).ListEndOffsets(ctx, keysTopic)
		if err = errors.Join(err, ends.Error()); err != nil {
			return err
		}
		client.AddConsumeTopics(keysTopic)
		stored = map[string]int{}
		next := map[int32]int64{}
		for _, end := range ends[keysTopic] {
			for next[end.Partition] < end.Offset {
				fetches := client.PollFetches(ctx)
				if err := fetches.Err(); err != nil {
					return err
				}
				for r := range fetches.RecordsAll() {
					stored[string(r.Key)] = int(r.Partition)
					next[r.Partition] = r.Offset + 1
				}
			}
		}
		return nil
	})
	return stored
}

// checkKeys returns an error if a key of a producer is in the wrong partition, or was acknowledged and is not stored. A
// producer may use the number of partitions with which it began, until it has used a newer one.
func (s *sweep) checkKeys(c *sweepClient, stored map[string]int, acknowledged map[string]bool) error {
	for key := range acknowledged {
		if _, found := stored[key]; !found && c.kind == producer {
			return fmt.Errorf("the key %s was acknowledged, and is not stored", key)
		}
	}
	hash := kgo.StickyKeyPartitioner(nil).ForTopic(keysTopic)
	width := c.width
	for _, key := range slices.Sorted(maps.Keys(stored)) { // in the order of their times
		record := &kgo.Record{Key: []byte(key)}
		if !strings.HasPrefix(key, c.name+"/") || stored[key] == hash.Partition(record, width) {
			continue
		}
		width = s.width
		if want := hash.Partition(record, width); stored[key] != want {
			return fmt.Errorf("the key %s is in partition %d, want %d", key, stored[key], want)
		}
	}
	return nil
}

// kafkaLine returns the command line of a broker of Apache Kafka that is also a controller. It formats a new directory.
func (s *sweep) kafkaLine(node int) *exec.Cmd {
	var voters []string
	for _, n := range nodes {
		voters = append(voters, fmt.Sprintf("%d@%s", n, address(portPeers, n)))
	}
	properties := s.data(node) + ".properties"
	if _, err := os.Stat(properties); err != nil {
		text := fmt.Sprintf(kafkaProperties, node, strings.Join(voters, ","), address(portClients, node), address(portPeers, node), s.data(node))
		s.must(os.WriteFile(properties, []byte(text+s.accessProperties()), 0o644))
		format := exec.CommandContext(s.ctx, *kafka, "kafka.tools.StorageTool", "format", "-t", "b25jZWxvZy1pbnRlcm9wMQ", "-c", properties)
		if out, err := format.CombinedOutput(); err != nil {
			s.fail(fmt.Errorf("format %s: %w\n%s", s.data(node), err, out))
		}
	}
	return exec.Command(*kafka, "kafka.Kafka", properties)
}

const kafkaProperties = `process.roles=broker,controller
node.id=%d
controller.quorum.voters=%s
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.listener.names=CONTROLLER
log.dirs=%s
auto.create.topics.enable=false
offsets.topic.num.partitions=3
share.coordinator.state.topic.num.partitions=3
log.cleaner.dedupe.buffer.size=2097152
`
