package releases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// TestReleases_OpenWhole reads each store, takes over the transaction that was left ongoing, commits
// another, and reads it again after a restart.
func TestReleases_OpenWhole(t *testing.T) {
	eachStore(t, "*-library-*", checkWhole)
	eachStore(t, "*-broker-*", checkWhole)
}

func checkWhole(t *testing.T, dir string, o oncelog.Options) {
	ctx, readOnly := t.Context(), o
	readOnly.ReadOnly = true
	store := must(oncelog.Open(dir, readOnly))
	checkRecords(t, store, 30)
	check(store.Close(ctx))

	store = must(oncelog.Open(dir, o))
	checkRecords(t, store, 30)
	commitNext(ctx, store)
	check(store.Close(ctx))

	if report := must(oncelog.Repair(ctx, dir, oncelog.RepairOptions{FS: o.FS})); report.Needed() {
		t.Errorf("a repair is needed: %+v", report)
	}
	store = must(oncelog.Open(dir, o))
	checkRecords(t, store, 31)
	check(store.Close(ctx))
}

// commitNext aborts the ongoing transaction 30, and commits transaction 31.
func commitNext(ctx context.Context, store *oncelog.Store) {
	producer := must(store.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "billing"}))
	check(producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
		m := oncelog.Message{Value: []byte("31")}
		must(tx.SendTo(ctx, oncelog.TopicPartition{Topic: "orders", Index: 1}, m))
		must(tx.Send(ctx, "clicks", m))
		return tx.SendOffsets(ctx, "billing", oncelog.OffsetOf(oncelog.TopicPartition{Topic: "accounts"}, 32))
	}))
	check(producer.Close(ctx))
}

// checkRecords compares a store with what transactions 0 to last wrote. Each sent its number to
// clicks and to a partition of orders, and committed the offset after it. Of every third that
// did not count.
func checkRecords(t *testing.T, store *oncelog.Store, last int) {
	t.Helper()
	var accounts, sent, committed []string
	var orders [2][]string
	offset := int64(0)
	for i := range 3000 {
		accounts = append(accounts, fmt.Sprintf("%-1000d", i))
	}
	for i := range last + 1 {
		value := strconv.Itoa(i)
		if sent = append(sent, value); i%3 != 0 {
			committed, orders[i%2], offset = append(committed, value), append(orders[i%2], value), int64(i+1)
		}
	}
	for _, c := range []struct {
		partition oncelog.TopicPartition
		isolation oncelog.Isolation
		want      []string
	}{
		{oncelog.TopicPartition{Topic: "accounts"}, oncelog.ReadCommitted, accounts},
		{oncelog.TopicPartition{Topic: "clicks"}, oncelog.ReadUncommitted, sent},
		{oncelog.TopicPartition{Topic: "clicks"}, oncelog.ReadCommitted, committed},
		{oncelog.TopicPartition{Topic: "orders"}, oncelog.ReadCommitted, orders[0]},
		{oncelog.TopicPartition{Topic: "orders", Index: 1}, oncelog.ReadCommitted, orders[1]},
	} {
		reader := must(store.NewReader(oncelog.ReaderOptions{Partitions: []oncelog.TopicPartition{c.partition}, Isolation: c.isolation}))
		var got []string
		for record, err := range reader.Records(t.Context()) {
			check(err)
			got = append(got, string(record.Value))
		}
		reader.Close()
		if !slices.Equal(got, c.want) {
			t.Errorf("%s at %s has %.8q, want %.8q", c.partition, c.isolation, got, c.want)
		}
	}
	got := must(store.Groups().Fetch(t.Context(), nil, "billing", []oncelog.TopicPartition{{Topic: "accounts"}}, false))
	if got[0].Offset != offset {
		t.Errorf("the group is at %d, want %d", got[0].Offset, offset)
	}
}

// TestReleases_TopicConfig: topics have the configuration that the program gave them, also after a
// broker with other defaults has served them.
func TestReleases_TopicConfig(t *testing.T) {
	eachStore(t, "*-library-clean", func(t *testing.T, dir string, o oncelog.Options) {
		b := must(broker.Start(dir, broker.Options{Store: o, Topics: map[string]string{"retention.ms": "1"}}))
		check(b.Close(t.Context()))
		store := must(oncelog.Open(dir, o))
		defer store.Close(t.Context())
		for name, want := range map[string]oncelog.TopicConfig{
			"orders":   {Cleanup: oncelog.CleanupDelete, RetentionBytes: 1 << 30},
			"clicks":   {Durability: oncelog.DurabilityOS},
			"accounts": {Cleanup: oncelog.CleanupCompact, SegmentBytes: 1 << 20},
		} {
			if got := must(store.Topic(name)).Config; got != want {
				t.Errorf("%s has %+v, want %+v", name, got, want)
			}
		}
	})
}

// TestReleases_Broker: configurations, the user, her rule and the member of the group are there. The
// retention of clicks was the default of the broker that made it. Release 0.2.0 stored that, so it stays.
func TestReleases_Broker(t *testing.T) {
	eachStore(t, "*-broker-*", func(t *testing.T, dir string, o oncelog.Options) { checkBroker(t, dir, o, 1) })
}

func checkBroker(t *testing.T, dir string, o oncelog.Options, members int) {
	b := must(broker.Start(dir, brokerOptions(o)))
	defer b.Close(t.Context())
	checkServed(t, b, members)
}

func brokerOptions(o oncelog.Options) broker.Options {
	return broker.Options{
		Store:     o,
		Listeners: []broker.Listener{{Address: "127.0.0.1:0", SASL: []string{broker.MechanismSCRAM512}}},
		Users:     map[string]string{"admin": "secret"},
		Access:    broker.AccessOptions{Enforce: true, SuperUsers: []string{"User:admin"}},
		Topics:    map[string]string{"retention.ms": "3600000"},
	}
}

// checkServed checks the user, the ACL, the group and the configurations through Kafka's protocol.
func checkServed(t *testing.T, b *broker.Broker, members int) {
	ctx := t.Context()
	login := func(user, password string) *kadm.Client {
		client := must(kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism())))
		t.Cleanup(client.Close)
		return kadm.NewClient(client)
	}

	alice := login("alice", "wonderland")
	for topic, want := range map[string]error{"orders": nil, "clicks": kerr.TopicAuthorizationFailed} {
		if _, err := alice.ListTopics(ctx, topic); !errors.Is(err, want) {
			t.Errorf("alice gets %v for %s, want %v", err, topic, want)
		}
	}
	admin := login("admin", "secret")
	if group := must(admin.DescribeGroups(ctx, "billing"))["billing"]; group.ProtocolType != "consumer" || len(group.Members) != members {
		t.Errorf("the group is %+v, want %d members", group, members)
	}
	configs := map[string]map[string]string{
		"orders":   {"retention.ms": "-1", "retention.bytes": "1073741824"},
		"accounts": {"cleanup.policy": "compact", "segment.bytes": "1048576", "min.compaction.lag.ms": "5000"},
	}
	if strings.Contains(t.Name(), "/0.2.0-") {
		configs["clicks"] = map[string]string{"retention.ms": "86400000"}
	}
	for topic, want := range configs {
		got := map[string]kadm.Config{}
		for _, c := range must(admin.DescribeTopicConfigs(ctx, topic))[0].Configs {
			got[c.Key] = c
		}
		for name, value := range want {
			if c := got[name]; c.MaybeValue() != value || c.Source != kmsg.ConfigSourceDynamicTopicConfig {
				t.Errorf("%s of %s is %q from %s, want its own %q", name, topic, c.MaybeValue(), c.Source, value)
			}
		}
	}
}
