//go:build interop

package interop

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/internal/test/serveproc"
)

// TestQuotas sets, changes and removes quotas in Kafka. A broker on Kafka's directory must describe
// the same quotas and enforce them, and so must each node of a cluster that grows from that broker.
func TestQuotas(t *testing.T) {
	k, work := &theKafka, filepath.Join(theKafka.work, "quotas")
	b := k.start(t, work, idleCleaner)
	address := localAddress(b.port)
	want := setKafkaQuotas(t, address)
	b.stop(t)

	c := buildCommand(t, work)
	stop := c.serve(t, "--config", filepath.Join(work, "server.properties"))()
	wantQuotas(t, address, want)
	wantThrottled(t, address)
	alterQuotas(t, address, kadm.AlterClientQuotaEntry{Entity: entity("ip", "192.0.2.1"), Ops: remove("connection_creation_rate")})
	want = slices.DeleteFunc(want, func(quota string) bool { return strings.Contains(quota, "192.0.2.1") })
	stop()

	stop = c.serve(t, "--config", filepath.Join(work, "server.properties"))()
	wantQuotas(t, address, want) // The removed quota is not imported again.
	stop()

	ports := freePorts(t, 6)
	nodes := fmt.Sprintf("1=%s,2=%s,3=%s", localAddress(ports[3]), localAddress(ports[4]), localAddress(ports[5]))
	var started []func() (stop func())
	for i, dir := range []string{b.data(), filepath.Join(work, "n2"), filepath.Join(work, "n3")} {
		started = append(started, c.serve(t, "--data", dir, "--listen", localAddress(ports[i]), "--node", strconv.Itoa(i+1), "--cluster", nodes))
	}
	for _, await := range started {
		await()
	}
	c.run(t, "cluster", "status", "--wait", "--server", localAddress(ports[0]))
	c.run(t, "cluster", "lead", "2", "--server", localAddress(ports[0])) // a node that has only a copy
	for _, port := range ports[:3] {
		wantQuotas(t, localAddress(port), want)
	}
	wantThrottled(t, localAddress(ports[2]))
}

// slowClient is a client id whose quota a few records exceed.
const slowClient = "slow"

// setKafkaQuotas creates a topic and quotas of all kinds, and returns Kafka's description of them.
func setKafkaQuotas(t *testing.T, address string) []string {
	admin := kadm.NewClient(connect(t, address))
	if _, err := admin.CreateTopic(t.Context(), 1, 1, nil, "limited"); err != nil {
		t.Fatal(err)
	}
	const high = 1e9
	all := []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: high}, {Key: "consumer_byte_rate", Value: high + 1},
		{Key: "request_percentage", Value: 1000.25}, {Key: "controller_mutation_rate", Value: 500.5}}
	perAddress := []kadm.AlterClientQuotaOp{{Key: "connection_creation_rate", Value: 1000}}
	entries := []kadm.AlterClientQuotaEntry{
		{Entity: entity("user", "alice"), Ops: all},
		{Entity: entity("user", "CN=Zoë %2F/*,O=a b"), Ops: all},
		{Entity: entity("user", "alice", "client-id", "app"), Ops: all},
		{Entity: entity("user", "alice", "client-id", ""), Ops: all},
		{Entity: entity("user", "", "client-id", "app"), Ops: all},
		{Entity: entity("user", "", "client-id", ""), Ops: all[1:]},
		{Entity: entity("user", ""), Ops: all[1:]},
		{Entity: entity("client-id", ""), Ops: all},
		{Entity: entity("client-id", slowClient), Ops: all},
		{Entity: entity("client-id", "removed"), Ops: all[:1]},
		{Entity: entity("ip", "192.0.2.1"), Ops: perAddress},
		{Entity: entity("ip", "2001:db8:0:0:0:0:0:1"), Ops: perAddress},
		{Entity: entity("ip", ""), Ops: perAddress},
	}
	alterQuotas(t, address, entries...)
	alterQuotas(t, address,
		kadm.AlterClientQuotaEntry{Entity: entity("client-id", "removed"), Ops: remove("producer_byte_rate")},
		kadm.AlterClientQuotaEntry{Entity: entity("user", "alice"), Ops: remove("request_percentage")},
		kadm.AlterClientQuotaEntry{Entity: entity("client-id", slowClient), Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 10_000}}})
	for end := time.Now().Add(programLimit); time.Now().Before(end); time.Sleep(50 * time.Millisecond) { // Kafka's broker learns of changes later.
		if got := describeQuotas(t, address); slices.Contains(got, `client-id "slow": producer_byte_rate=10000`) {
			t.Logf("Kafka has %d quotas", len(got))
			return got
		}
	}
	t.Fatal("Kafka does not describe the last change")
	return nil
}

// entity returns the entity with these types and names. An empty name stands for the default.
func entity(typesAndNames ...string) (e kadm.ClientQuotaEntity) {
	for pair := range slices.Chunk(typesAndNames, 2) {
		part := kadm.ClientQuotaEntityComponent{Type: pair[0]}
		if pair[1] != "" {
			part.Name = &pair[1]
		}
		e = append(e, part)
	}
	return e
}

func remove(key string) []kadm.AlterClientQuotaOp {
	return []kadm.AlterClientQuotaOp{{Key: key, Remove: true}}
}

func alterQuotas(t *testing.T, address string, entries ...kadm.AlterClientQuotaEntry) {
	t.Helper()
	altered, err := kadm.NewClient(connect(t, address)).AlterClientQuotas(t.Context(), entries)
	for _, a := range altered {
		err = errors.Join(err, a.Err)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// describeQuotas asks the broker at this address, and returns a sorted line for each quota.
func describeQuotas(t *testing.T, address string) (all []string) {
	t.Helper()
	c := connect(t, address)
	defer c.Close()
	described, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(t.Context(), c.SeedBrokers()[0])
	if err == nil {
		err = kerr.ErrorForCode(described.ErrorCode)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range described.Entries {
		var parts []string
		for _, part := range e.Entity {
			name := "default"
			if part.Name != nil {
				name = strconv.Quote(*part.Name)
			}
			parts = append(parts, part.Type+" "+name)
		}
		slices.Sort(parts)
		for _, v := range e.Values {
			all = append(all, fmt.Sprintf("%s: %s=%v", strings.Join(parts, ", "), v.Key, v.Value))
		}
	}
	slices.Sort(all)
	return all
}

func wantQuotas(t *testing.T, address string, want []string) {
	t.Helper()
	if got := describeQuotas(t, address); !slices.Equal(got, want) {
		t.Errorf("%s has the quotas\n%s\nwant\n%s", address, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// throttleHook records that a broker has reported a throttle time.
type throttleHook struct{ atomic.Bool }

func (h *throttleHook) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { h.Store(true) }

// wantThrottled produces more than slowClient may in a quota window, with that client id and with another.
func wantThrottled(t *testing.T, address string) {
	t.Helper()
	for _, id := range []string{slowClient, "other"} {
		var throttled throttleHook
		c := connect(t, address, kgo.ClientID(id), kgo.WithHooks(&throttled), kgo.ProducerBatchCompression(kgo.NoCompression()))
		if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "limited", Value: make([]byte, 200_000)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if c.Close(); throttled.Load() != (id == slowClient) {
			t.Errorf("client id %s: throttled is %v", id, throttled.Load())
		}
	}
}

func localAddress(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func connect(t *testing.T, address string, o ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append(o, kgo.SeedBrokers(address), kgo.RecordDeliveryTimeout(programLimit))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// serve starts "oncelog serve". The result waits until it is ready, and returns a function that
// stops it. The end of the test stops it too.
func (c command) serve(t *testing.T, args ...string) (await func() (stop func())) {
	t.Helper()
	cmd := serveproc.Command(string(c), args...)
	cmd.Env = []string{} // without the KAFKA_… of the caller, which are properties
	p := serveproc.StartForTest(t, cmd)
	stop := sync.OnceFunc(func() {
		if err := p.Stop(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return func() func() {
		if _, err := p.Ready(); err != nil {
			t.Fatal(err)
		}
		return stop
	}
}
