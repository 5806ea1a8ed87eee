package broker_test

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

// writtenLines is a log that a test can read while the broker writes it.
type writtenLines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *writtenLines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// TestLog_Changes: each change leaves one line that says who made it, and nothing else leaves any.
func TestLog_Changes(t *testing.T) {
	var lines writtenLines
	b, err := broker.Start("", broker.Options{Store: oncelog.Options{Logger: slog.New(slog.NewTextHandler(&lines, nil))}})
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(b, err)
	client := func(o ...kgo.Opt) *kgo.Client {
		c, err := kgo.NewClient(append(o, kgo.SeedBrokers(b.Addr()), kgo.ClientID("tool"))...)
		check(c, err)
		t.Cleanup(c.Close)
		return c
	}
	ctx, admin := t.Context(), kadm.NewClient(client())
	check(admin.CreateTopic(ctx, 1, 1, map[string]*string{"retention.ms": new("5000")}, "orders"))
	check(admin.CreateTopics(ctx, 1, 1, nil, "orders")) // refused
	check(admin.ValidateAlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("1")}}, "orders"))
	check(admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("7000")}}, "orders"))
	check(admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "hr", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}}))
	check(client().ProduceSync(ctx, &kgo.Record{Topic: "orders"}).First())
	for _, protocol := range [][]kgo.Opt{{kgo.ConsumerGroup("classic")}, {kgo.ConsumerGroup("new"), kgo.ServerSideBalancer()}} {
		member := client(append(protocol, kgo.ConsumeTopics("orders"))...)
		check(nil, member.PollFetches(ctx).Err())
		check(nil, member.LeaveGroupContext(ctx))
	}
	check(admin.DeleteGroup(ctx, "classic"))
	check(admin.UpdatePartitions(ctx, 3, "orders"))
	check(admin.DeleteTopic(ctx, "orders"))
	check(nil, b.Close(context.Background()))

	const by = ` by=User:ANONYMOUS client=127.0.0.1 client_id=tool`
	want := []string{
		`"created a topic" topic=orders partitions=1 configs.retention.ms=5000` + by,
		`"changed a configuration" topic=orders change="set retention.ms=7000"` + by,
		`"set a password" user=hr` + by,
		`"a group rebalances" group=classic reason="a member has joined" members=1 epoch=\d member=\S+ client=127.0.0.1`,
		`"a group rebalances" group=classic reason="a member has left" members=0 epoch=\d member=\S+`,
		`"a group rebalances" group=new reason="a member has joined" members=1 epoch=\d member=\S+ client=127.0.0.1`,
		`"a group rebalances" group=new reason="a member has left" members=0 epoch=\d member=\S+ client=127.0.0.1`,
		`"deleted a group" group=classic` + by,
		`"added partitions" topic=orders partitions=3` + by,
		`"deleted a topic" topic=orders` + by,
	}
	const start = `time=\S+ level=INFO msg=`
	if got := lines.text.String(); !regexp.MustCompile("^" + start + strings.Join(want, "\n"+start) + "\n$").MatchString(got) {
		t.Errorf("the log has\n%s", got)
	}
}

// TestLog_Rules: the log says which rules have changed.
func TestLog_Rules(t *testing.T) {
	var lines writtenLines
	b, err := broker.Start("", broker.Options{Access: broker.AccessOptions{Enforce: true, AllowWithoutRule: true},
		Store: oncelog.Options{Logger: slog.New(slog.NewTextHandler(&lines, nil))}})
	if err != nil {
		t.Fatal(err)
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, topic := range []string{"a", "b", "a"} {
		if _, err := kadm.NewClient(c).CreateACLs(t.Context(), kadm.NewACLs().Deny("User:hr").DenyHosts("*").Topics(topic).
			ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead)); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	const line = `.*"added ACLs" rules=1 which="DENY User:hr from \* READ TOPIC LITERAL `
	if got := lines.text.String(); !regexp.MustCompile(`^` + line + `a".*\n` + line + `b".*\n$`).MatchString(got) {
		t.Errorf("the log has\n%s", got)
	}
}

// TestLog_TopicNotCreated: the log names the setting if a client wanted a missing topic to be created.
func TestLog_TopicNotCreated(t *testing.T) {
	var lines writtenLines
	b, err := broker.Start("", broker.Options{Store: oncelog.Options{Logger: slog.New(slog.NewTextHandler(&lines, nil))}})
	if err != nil {
		t.Fatal(err)
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for topic, create := range map[string]bool{"wanted": true, "probed": false, "__consumer_offsets": true} {
		request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}, AllowAutoTopicCreation: create}
		if _, err := request.RequestWith(t.Context(), c); err != nil {
			t.Error(err)
		}
	}
	if err := b.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	if got := lines.text.String(); !regexp.MustCompile(`^.*auto.create.topics.enable is false" topic=wanted\n$`).MatchString(got) {
		t.Errorf("the log has\n%s", got)
	}
}
