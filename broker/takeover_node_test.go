package broker_test

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/store/kraft"
)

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
