package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
)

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
