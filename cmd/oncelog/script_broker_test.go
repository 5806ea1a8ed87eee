package main

import (
	"context"
	"flag"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/oncelog/oncelog/broker"
)

var otherBroker = flag.String("steer.broker", "", "run the scripts steer_* against a new broker at these two addresses, such as Apache Kafka: "+
	"one without passwords whose user may do everything, a comma, and one with SCRAM")

// scriptGuarded starts a broker with access rules. At $BROKER everything is allowed, and $GUARDED
// asks for a password.
func scriptGuarded(ts *testscript.TestScript, _ bool, _ []string) {
	open, guarded, other := strings.Cut(*otherBroker, ",")
	if !other {
		b, err := broker.Start("", broker.Options{Listeners: []broker.Listener{{}, {SASL: []string{broker.MechanismSCRAM256, broker.MechanismSCRAM512}}},
			Access: broker.AccessOptions{Enforce: true, SuperUsers: []string{"User:ANONYMOUS"}}})
		ts.Check(err)
		ts.Defer(func() { ts.Check(b.Close(context.Background())) })
		open, guarded = b.Addrs()[0], b.Addrs()[1]
	}
	ts.Setenv("BROKER", open)
	ts.Setenv("GUARDED", guarded)
}

// scriptClient returns a client of $BROKER that lives as long as the script.
func scriptClient(ts *testscript.TestScript, o ...kgo.Opt) (*kgo.Client, context.Context) {
	c, err := kgo.NewClient(append(o, kgo.SeedBrokers(ts.Getenv("BROKER")))...)
	ts.Check(err)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	ts.Defer(func() { cancel(); c.Close() })
	return c, ctx
}

// scriptBegin leaves a transaction open: begin ID TOPIC PARTITION [AGE of its record].
func scriptBegin(ts *testscript.TestScript, _ bool, args []string) {
	partition, err := strconv.Atoi(args[2])
	ts.Check(err)
	age, err := time.ParseDuration(append(args, "0s")[3])
	ts.Check(err)
	c, ctx := scriptClient(ts, kgo.TransactionalID(args[0]), kgo.TransactionTimeout(10*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	ts.Check(c.BeginTransaction())
	ts.Check(c.ProduceSync(ctx, &kgo.Record{Topic: args[1], Partition: int32(partition), Value: []byte("open"), Timestamp: time.Now().Add(-age)}).FirstErr())
}

// scriptMember joins a group, and returns when it has its partitions: member GROUP TOPIC {classic | consumer}.
func scriptMember(ts *testscript.TestScript, _ bool, args []string) {
	assigned := make(chan struct{}, 1)
	o := []kgo.Opt{kgo.ClientID("reader"), kgo.ConsumerGroup(args[0]), kgo.ConsumeTopics(args[1]), kgo.DisableAutoCommit(),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			if len(partitions) > 0 && len(assigned) == 0 {
				assigned <- struct{}{}
			}
		})}
	if args[2] == "consumer" {
		o = append(o, kgo.ServerSideBalancer())
	}
	_, ctx := scriptClient(ts, o...)
	select {
	case <-assigned:
	case <-ctx.Done():
		ts.Fatalf("no partitions are assigned")
	}
}
