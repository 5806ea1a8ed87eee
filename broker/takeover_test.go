package broker_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/store/kraft"
	"github.com/oncelog/oncelog/internal/test/kafkadir"
)

// TestStart_OfKafka serves a directory that Kafka wrote. Consumers get what they got from Kafka, and
// groups have their offsets.
func TestStart_OfKafka(t *testing.T) {
	const fixture = "../testdata/kafka-4.1.2/txn"
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(fixture, "data"))); err != nil {
		t.Fatal(err)
	}
	want := map[int32][]int64{}
	total := 0
	for partition := range int32(3) {
		for _, r := range kafkadir.Lines[kafkadir.Record](t, filepath.Join(fixture, "truth", fmt.Sprintf("orders-%d", partition), "records.jsonl")) {
			if r.Committed {
				want[partition] = append(want[partition], r.Offset)
				total++
			}
		}
	}
	if total == 0 {
		t.Fatal("the fixture has no records")
	}

	var o broker.Options // at the time of the recording, or its ongoing transactions are aborted
	capture := kafkadir.Read[kafkadir.Capture](t, filepath.Join(fixture, "truth", "capture.json"))
	o.Store.Now = func() time.Time { return time.UnixMilli(capture.At) }
	b := start(t, dir, o)
	client := connect(t, b, kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	got := map[int32][]int64{}
	for read := 0; read < total && ctx.Err() == nil; {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got[r.Partition] = append(got[r.Partition], r.Offset); read++ })
	}
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got the records %v, Kafka's consumer got %v", got, want)
	}

	compared := 0
	for _, g := range kafkadir.Lines[kafkadir.GroupOffsets](t, filepath.Join(fixture, "truth", "group_offsets.jsonl")) {
		if g.Topics != "all" || g.Stable {
			continue
		}
		fetched, err := kadm.NewClient(client).FetchOffsets(t.Context(), g.Group)
		if err != nil {
			t.Errorf("group %s: %v", g.Group, err)
			continue
		}
		for _, o := range g.Offsets {
			if found, _ := fetched.Lookup(o.Topic, o.Partition); found.At != o.Offset {
				t.Errorf("group %s, %s-%d: offset %d, Kafka had %d", g.Group, o.Topic, o.Partition, found.At, o.Offset)
			}
			compared++
		}
	}
	if compared == 0 {
		t.Error("no offset was compared")
	}
}

// said returns what a start logs.
func said(t *testing.T, dir string, o broker.Options) string {
	var text bytes.Buffer
	o.Store.Logger = slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelWarn}))
	stop(t, start(t, dir, o))
	return regexp.MustCompile(`.*event="volatile file system".*\n`).ReplaceAllString(text.String(), "") // The directory may be on tmpfs.
}

// TestTakeOver_BackFromKafka: a topic gets what Kafka has changed meanwhile, and other topics keep
// what was set here. A new rule is named at each start until it is taken.
func TestTakeOver_BackFromKafka(t *testing.T) {
	dir, o := kafkaNode(t)
	o.NodeID, o.Access = new(3), broker.AccessOptions{Enforce: true, AllowWithoutRule: true}
	b := start(t, dir, o)
	alterConfig(t, connect(t, b), kmsg.ConfigResourceTypeTopic, "orders", kmsg.IncrementalAlterConfigOpSet, "retention.ms", "7200000")
	stop(t, b)
	appendMetadata(t, o.Store.MetadataDir, "\x01\x04\x00\x02\x07clicks\x0fcleanup.policy\x08compact\x00",
		"\x01\x12\x00sixteen bytes id\x02\x07orders\x03\x08User:hr\x02*\x03\x03\x00")
	for range 2 {
		if text := said(t, dir, o); !strings.Contains(text, "Kafka has changed ACLs") {
			t.Errorf("the log has %q", text)
		}
	}
	b = start(t, dir, o)
	if clicks, orders := inEffect(t, b.Store(), "clicks"), inEffect(t, b.Store(), "orders"); clicks.Delete || orders.RetentionAge != 2*time.Hour {
		t.Errorf("clicks has %+v, orders %+v", clicks, orders)
	}
	stop(t, b)
	o.TakeOver = oncelog.TakeOverForce
	b = start(t, dir, o)
	if got := answer[*kmsg.MetadataResponse](t, connect(t, b), &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}).Topics[0].ErrorCode; got != 29 {
		t.Errorf("code %d, want 29", got)
	}
	stop(t, b)
	if o.TakeOver = oncelog.TakeOverAuto; said(t, dir, o) != "" {
		t.Error(said(t, dir, o))
	}
}

// appendMetadata appends records to the metadata log of the Kafka node.
func appendMetadata(t *testing.T, dir string, values ...string) {
	path := filepath.Join(dir, kraft.Dir, "00000000000000000000.log")
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var last batch.Batch
	for rest := content; len(rest) > 0; rest = rest[len(last):] {
		if last, err = batch.Parse(rest); err != nil {
			t.Fatal(err)
		}
	}
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for _, value := range values {
		w.Add(0, nil, []byte(value))
	}
	next, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	binary.BigEndian.PutUint64(next, uint64(last.LastOffset()+1))
	if err := os.WriteFile(path, append(content, next...), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestStart_RulesLostByRepair: the broker does not start open, and one closed start reports the loss.
func TestStart_RulesLostByRepair(t *testing.T) {
	dir, o := t.TempDir(), broker.Options{Access: broker.AccessOptions{Enforce: true, AllowWithoutRule: true}}
	stop(t, start(t, dir, o))
	err := os.WriteFile(filepath.Join(dir, "oncelog.manifest"), []byte("overwritten"), 0o600)
	if _, errRepair := oncelog.Repair(t.Context(), dir, oncelog.RepairOptions{Apply: true}); err != nil || errRepair != nil {
		t.Fatal(err, errRepair)
	}
	if b, err := broker.Start(dir, o); err == nil {
		stop(t, b)
		t.Fatal("it starts without the rules")
	} else if !errors.Is(err, oncelog.ErrInvalidOptions) {
		t.Fatal(err)
	}
	if text := said(t, dir, broker.Options{Access: broker.AccessOptions{Enforce: true}}); !strings.Contains(text, "ACLs and users are lost") {
		t.Errorf("the log has %q", text)
	}
	if text := said(t, dir, o); text != "" {
		t.Errorf("the next start logs %q", text)
	}
}

// TestTakeOver_OtherNodeID: options with the id of another node say nothing about this one's retention.
func TestTakeOver_OtherNodeID(t *testing.T) {
	dir, o := kafkaNode(t)
	for _, id := range []int{1, 3} {
		o.NodeID = &id
		b := start(t, dir, o)
		if clicks := inEffect(t, b.Store(), "clicks"); (clicks.RetentionAge > 0) != (id == 3) {
			t.Errorf("with id %d clicks has %+v", id, clicks)
		}
		stop(t, b)
	}
}

const nodeFixture = "../testdata/kafka-4.1.2-node"

// kafkaNode returns a copy of the data of a Kafka node, and options with the directory of its metadata.
func kafkaNode(t *testing.T) (string, broker.Options) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(nodeFixture)); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "data"), broker.Options{Access: everyone, Store: oncelog.Options{MetadataDir: filepath.Join(dir, "meta"), Direct: true}}
}

// TestTakeOver_Configs: clients get the same configurations, sources and synonyms as from Kafka,
// and the same id of the broker, also when the metadata is gone later.
func TestTakeOver_Configs(t *testing.T) {
	var want map[string]map[string]string
	text, err := os.ReadFile(filepath.Join(nodeFixture, "configs.json"))
	if err = errors.Join(err, json.Unmarshal(text, &want)); err != nil || len(want) == 0 {
		t.Fatal(err)
	}
	dir, o := kafkaNode(t)
	o.Topics = map[string]string{"retention.ms": "604800000"}
	for range 2 {
		b := start(t, dir, o)
		client := connect(t, b)
		for topic, configs := range want {
			if got := describedConfigs(t, client, topic); !maps.Equal(got, configs) {
				t.Errorf("%s:\ngot  %v\nwant %v", topic, got, configs)
			}
		}
		m := answer[*kmsg.MetadataResponse](t, client, &kmsg.MetadataRequest{})
		if m.Brokers[0].NodeID != 3 || m.ControllerID != 3 || !slices.Equal(m.Topics[0].Partitions[0].Replicas, []int32{3}) {
			t.Errorf("got %+v", m)
		}
		if found := answer[*kmsg.FindCoordinatorResponse](t, client, &kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"t"}, CoordinatorType: 1}); found.Coordinators[0].NodeID != 3 {
			t.Errorf("got %+v", found)
		}
		stop(t, b)
		o.Store.MetadataDir = ""
	}
}

// TestTakeOver_Access: Kafka's users log in and its rules hold. Those that are deleted stay deleted.
func TestTakeOver_Access(t *testing.T) {
	dir, o := kafkaNode(t)
	o.Listeners = []broker.Listener{{SASL: []string{broker.MechanismSCRAM256, broker.MechanismSCRAM512}}}
	o.Users = map[string]string{"admin": "admin-secret", "other": "other-secret"}
	o.Access = broker.AccessOptions{Enforce: true, AllowWithoutRule: true, SuperUsers: []string{"User:admin"}}
	b := start(t, dir, o)
	as := func(user string) *kgo.Client {
		return connect(t, b, kgo.RequestRetries(0), kgo.SASL(scram.Auth{User: user, Pass: user + "-secret"}.AsSha256Mechanism()))
	}
	payroll := func(user string) int16 {
		return answer[*kmsg.MetadataResponse](t, as(user), &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("payroll")}}}).Topics[0].ErrorCode
	}
	if hr, other, gone := payroll("hr"), payroll("other"), as("gone").Ping(t.Context()); hr != 0 || other != 29 || gone == nil {
		t.Errorf("hr gets %d, another user %d, a deleted one %v", hr, other, gone)
	}
	rule := kadm.NewACLs().Allow("User:hr").AllowHosts("*").Topics("payroll").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead)
	if _, err := kadm.NewClient(as("admin")).DeleteACLs(t.Context(), rule); err != nil {
		t.Fatal(err)
	}
	stop(t, b)
	o.TakeOver = oncelog.TakeOverForce
	b = start(t, dir, o)
	if hr, other := payroll("hr"), payroll("other"); hr != 0 || other != 0 {
		t.Errorf("after the rule was deleted, hr gets %d, another user %d", hr, other)
	}
}

// TestTakeOver_RulesWithoutAuthorizer: the broker does not start while Kafka's ACLs would protect nothing, unless that
// is meant. That also applies to a store that a program has opened.
func TestTakeOver_RulesWithoutAuthorizer(t *testing.T) {
	dir, o := kafkaNode(t)
	store, err := oncelog.Open(dir, o.Store)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close(t.Context())
	for range 2 { // Only the first round takes them over.
		if _, err := broker.New(store, broker.Options{}); !errors.Is(err, oncelog.ErrInvalidOptions) || !strings.Contains(err.Error(), "authorizer.class.name") {
			t.Fatalf("got %v, want a refusal", err)
		}
		b, err := broker.New(store, broker.Options{Access: everyone})
		if err != nil {
			t.Fatal(err)
		}
		stop(t, b)
	}
}

// everyone lets every client do everything, also if the store has ACLs.
var everyone = broker.AccessOptions{SuperUsers: []string{"User:ANONYMOUS"}}

// TestTakeOver_NoMetadata: the broker does not start open, and a retention alone removes nothing.
// What clients set meanwhile stays when the metadata is supplied.
func TestTakeOver_NoMetadata(t *testing.T) {
	dir, with := kafkaNode(t)
	with.NodeID = new(3)
	o := broker.Options{NodeID: new(3), Access: broker.AccessOptions{Enforce: true, AllowWithoutRule: true}}
	if b, err := broker.Start(dir, o); err == nil {
		stop(t, b)
		t.Fatal("it starts without the rules")
	} else if !strings.Contains(err.Error(), "ACLs") {
		t.Fatal(err)
	}
	b := start(t, dir, broker.Options{NodeID: new(3)})
	for _, topic := range []string{"accounts", "clicks"} {
		alterConfig(t, connect(t, b), kmsg.ConfigResourceTypeTopic, topic, kmsg.IncrementalAlterConfigOpSet, "retention.ms", "1000")
	}
	alterConfig(t, connect(t, b), kmsg.ConfigResourceTypeTopic, "payroll", kmsg.IncrementalAlterConfigOpSet, "cleanup.policy", "delete")
	if accounts, payroll := inEffect(t, b.Store(), "accounts"), inEffect(t, b.Store(), "payroll"); accounts.Delete || payroll.RetentionAge != 0 {
		t.Errorf("accounts has %+v, payroll %+v", accounts, payroll)
	}
	stop(t, b)
	b = start(t, dir, with)
	if accounts, clicks := inEffect(t, b.Store(), "accounts"), inEffect(t, b.Store(), "clicks"); accounts.Delete || !accounts.Compact || clicks.RetentionAge.Seconds() != 1 {
		t.Errorf("accounts has %+v, clicks %+v", accounts, clicks)
	}
}

// TestTakeOver_InUseBefore: the broker does not start open until the operator has decided on the
// rules, and remembers the decision.
func TestTakeOver_InUseBefore(t *testing.T) {
	for decision, want := range map[oncelog.TakeOver]int16{oncelog.TakeOverForce: 29, oncelog.TakeOverNever: 0} {
		dir, o := kafkaNode(t)
		store, err := oncelog.Open(dir, o.Store)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(store.SetProperty(t.Context(), kraft.StateProperty, ""), store.Close(t.Context())); err != nil { // as earlier releases left it
			t.Fatal(err)
		}
		o.Access = broker.AccessOptions{Enforce: true, AllowWithoutRule: true}
		if b, err := broker.Start(dir, o); err == nil {
			stop(t, b)
			t.Fatal("it starts without the rules")
		}
		for _, o.TakeOver = range []oncelog.TakeOver{decision, oncelog.TakeOverAuto} {
			b := start(t, dir, o)
			if got := answer[*kmsg.MetadataResponse](t, connect(t, b), &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("payroll")}}}).Topics[0].ErrorCode; got != want {
				t.Errorf("decision %d: code %d, want %d", decision, got, want)
			}
			stop(t, b)
		}
	}
}

// groupConfigRecord returns a ConfigRecord of Kafka's metadata log for a group.
func groupConfigRecord(group, name, value string) string {
	text := func(s string) string { return string(rune(len(s)+1)) + s }
	return "\x01\x04\x00\x20" + text(group) + text(name) + text(value) + "\x00"
}

// wantGroupConfigs compares the configurations that are set for a group.
func wantGroupConfigs(t *testing.T, b *broker.Broker, group string, want ...string) {
	t.Helper()
	req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}}}
	var got []string
	for _, c := range answer[*kmsg.DescribeConfigsResponse](t, connect(t, b), req).Resources[0].Configs {
		if c.Source == kmsg.ConfigSourceGroupConfig {
			got = append(got, fmt.Sprint(c.Name, "=", *c.Value))
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s has %q, want %q", group, got, want)
	}
}

// TestTakeOver_GroupConfigs: the first start takes the configurations of Kafka's groups, and names those that are
// not possible. Later ones are named at each start until they are taken, and do not replace what was set here.
func TestTakeOver_GroupConfigs(t *testing.T) {
	dir, o := kafkaNode(t)
	o.NodeID, o.Access.Enforce, o.Access.AllowWithoutRule = new(3), true, true
	o.Access.SuperUsers = []string{"User:ANONYMOUS"}
	o.Shares.Session.Min = time.Second
	appendMetadata(t, o.Store.MetadataDir,
		groupConfigRecord("workers", "share.isolation.level", "read_committed"),
		groupConfigRecord("workers", "share.delivery.count.limit", "3"),
		groupConfigRecord("workers", "share.record.lock.duration.ms", "999999"),
		groupConfigRecord("workers", "share.of.a.later.release", "1"),
		groupConfigRecord("hasty", "share.session.timeout.ms", "4000"), // below the heartbeat interval
		groupConfigRecord("hasty", "share.auto.offset.reset", "earliest"))
	text := said(t, dir, o)
	for _, want := range []string{"took over Kafka's group configurations", "is 999999", "share.of.a.later.release", "is 4000", "config set --group"} {
		if !strings.Contains(text, want) {
			t.Errorf("the log lacks %q: %s", want, text)
		}
	}
	b := start(t, dir, o)
	wantGroupConfigs(t, b, "workers", "share.delivery.count.limit=3", "share.isolation.level=read_committed")
	wantGroupConfigs(t, b, "hasty", "share.auto.offset.reset=earliest")
	alterConfig(t, connect(t, b), kmsg.ConfigResourceTypeGroupConfig, "workers", kmsg.IncrementalAlterConfigOpSet, "share.delivery.count.limit", "7")
	stop(t, b)

	appendMetadata(t, o.Store.MetadataDir, groupConfigRecord("later", "consumer.session.timeout.ms", "50000"))
	for range 2 {
		if text := said(t, dir, o); !strings.Contains(text, "other group configurations") || strings.Contains(text, "other quotas") {
			t.Errorf("the log has %q", text)
		}
	}
	o.TakeOver = oncelog.TakeOverForce
	b = start(t, dir, o)
	wantGroupConfigs(t, b, "workers", "share.delivery.count.limit=7", "share.isolation.level=read_committed")
	wantGroupConfigs(t, b, "later", "consumer.session.timeout.ms=50000")
	stop(t, b)
	if o.TakeOver = oncelog.TakeOverAuto; said(t, dir, o) != "" {
		t.Error(said(t, dir, o))
	}
}

// quotaRecord returns a ClientQuotaRecord of Kafka's metadata log.
func quotaRecord(kind, name, key string, value float64) string {
	text := func(s string) string { return string(rune(len(s)+1)) + s }
	return "\x01\x0e\x00\x02" + text(kind) + text(name) + "\x00" + text(key) +
		string(binary.BigEndian.AppendUint64(nil, math.Float64bits(value))) + "\x00\x00"
}

// TestTakeOver_Quotas: the first start takes Kafka's quotas, once. Those that Kafka sets later are named at each
// start until they are taken, and do not replace what was set here.
func TestTakeOver_Quotas(t *testing.T) {
	dir, o := kafkaNode(t)
	o.NodeID, o.Access.Enforce, o.Access.AllowWithoutRule = new(3), true, true
	o.Access.SuperUsers = []string{"User:ANONYMOUS"}
	appendMetadata(t, o.Store.MetadataDir, quotaRecord("user", "hr", "producer_byte_rate", 1024),
		quotaRecord("ip", "host.invalid", "connection_creation_rate", 5))
	if text := said(t, dir, o); !strings.Contains(text, "took over Kafka's quotas") || !strings.Contains(text, "host.invalid") {
		t.Errorf("the log has %q", text)
	}
	// check compares the quotas, and then sets that of the user to 1.
	check := func(want string) {
		t.Helper()
		b := start(t, dir, o)
		defer stop(t, b)
		all, err := admin(t, b).DescribeClientQuotas(t.Context(), false, nil)
		if got := fmt.Sprint(all); err != nil || got != want {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
		if _, err := admin(t, b).AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("hr")}}, Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1}},
		}}); err != nil {
			t.Fatal(err)
		}
	}
	check("[{{user=hr} [producer_byte_rate=1024.000000]}]")
	appendMetadata(t, o.Store.MetadataDir, quotaRecord("client-id", "app", "request_percentage", 2.5))
	check("[{{user=hr} [producer_byte_rate=1.000000]}]")
	if text := said(t, dir, o); !strings.Contains(text, "other quotas") || strings.Contains(text, "changed ACLs") {
		t.Errorf("the log has %q", text)
	}
	o.TakeOver = oncelog.TakeOverForce
	check("[{{user=hr} [producer_byte_rate=1.000000]} {{client-id=app} [request_percentage=2.500000]}]")
	if o.TakeOver = oncelog.TakeOverAuto; said(t, dir, o) != "" {
		t.Error(said(t, dir, o))
	}
}
