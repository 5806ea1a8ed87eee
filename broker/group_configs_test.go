package broker

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/internal/persisted"
	"github.com/oncelog/oncelog/internal/test/sample"
)

const (
	opSet    = kmsg.IncrementalAlterConfigOpSet
	opDelete = kmsg.IncrementalAlterConfigOpDelete
	opAppend = kmsg.IncrementalAlterConfigOpAppend
)

// changeOf returns a request with one operation, given as name=value.
func changeOf(kind kmsg.ConfigResourceType, resource string, op kmsg.IncrementalAlterConfigOp, text string) *kmsg.IncrementalAlterConfigsRequest {
	name, value, _ := strings.Cut(text, "=")
	return &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kind, ResourceName: resource,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: &value}}}}}
}

func codeOfChange(p *pipeline, req kmsg.Request) int16 {
	return roundTrip[*kmsg.IncrementalAlterConfigsResponse](p, req).Resources[0].ErrorCode
}

func mustChange(p *pipeline, kind kmsg.ConfigResourceType, resource string, op kmsg.IncrementalAlterConfigOp, text string) {
	p.t.Helper()
	if code := codeOfChange(p, changeOf(kind, resource, op, text)); code != 0 {
		p.t.Fatalf("%v %s of %q: code %d", op, text, resource, code)
	}
}

// shown returns the value of a configuration with its source, or the error code.
func shown(p *pipeline, kind kmsg.ConfigResourceType, resource, name string) string {
	req := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: resource, ConfigNames: []string{name}}}}
	r := roundTrip[*kmsg.DescribeConfigsResponse](p, req).Resources[0]
	if len(r.Configs) != 1 {
		return fmt.Sprint("code ", r.ErrorCode)
	}
	return fmt.Sprintf("%s (%d)", *r.Configs[0].Value, r.Configs[0].Source)
}

func wantShown(p *pipeline, kind kmsg.ConfigResourceType, resource, name, want string) {
	p.t.Helper()
	if got := shown(p, kind, resource, name); got != want {
		p.t.Errorf("%s of %q is %s, want %s", name, resource, got, want)
	}
}

// TestConfigs_Codes has the codes of Kafka 4.1.2, but for the last two.
func TestConfigs_Codes(t *testing.T) {
	const logger, session = kmsg.ConfigResourceTypeBrokerLogger, groupSession + "="
	p := newPipeline(t, limited(t, Options{LogLevel: new(slog.LevelVar)}))
	wantShown(p, resourceGroup, "g", groupSession, "45000 (5)")
	wantShown(p, resourceGroup, "g", "share.auto.offset.reset", "latest (5)")
	wantShown(p, resourceGroup, "", groupSession, "code 42")
	wantShown(p, logger, "", "root", "code 42")
	wantShown(p, logger, "7", "root", "code 42")
	for _, c := range []struct {
		kind     kmsg.ConfigResourceType
		resource string
		op       kmsg.IncrementalAlterConfigOp
		text     string
		want     int16
	}{
		{resourceGroup, "g", opSet, session + " 50000 ", 0}, {resourceGroup, "g", opSet, session + "44999", 40}, {resourceGroup, "g", opSet, session + "60001", 40},
		{resourceGroup, "g", opSet, session + "x", 40}, {resourceGroup, "g", opSet, session, 40}, {resourceGroup, "g", opAppend, session + "1", 40},
		{resourceGroup, "g", opSet, groupHeartbeat + "=4999", 40}, {resourceGroup, "g", opSet, groupHeartbeat + "=15001", 40},
		{resourceGroup, "g", opSet, "other=1", 40}, {resourceGroup, "g", opDelete, "other", 0}, {resourceGroup, "", opSet, session + "50000", 42},
		{logger, "1", opSet, "root=TRACE", 0}, {logger, "1", opSet, "root=debug", 40}, {logger, "1", opSet, "root=OFF", 40}, {logger, "1", opSet, "other=INFO", 40},
		{logger, "1", opDelete, "other", 40}, {logger, "1", opAppend, "root=INFO", 42}, {logger, "", opSet, "root=INFO", 42}, {logger, "7", opSet, "root=INFO", 42},
		{logger, "1", opDelete, "root", 0}, {resourceGroup, "g", opSet, "streams.num.standby.replicas=1", 40},
	} {
		if got := codeOfChange(p, changeOf(c.kind, c.resource, c.op, c.text)); got != c.want {
			t.Errorf("%v: code %d", c, got)
		}
	}
	trial := changeOf(resourceGroup, "other", opSet, session+"55000")
	if trial.ValidateOnly = true; codeOfChange(p, trial) != 0 {
		t.Error("a trial is refused")
	}
	wantShown(p, resourceGroup, "g", groupSession, "50000 (8)")
	list := roundTrip[*kmsg.ListConfigResourcesResponse](p, &kmsg.ListConfigResourcesRequest{Version: 1, ResourceTypes: []int8{resourceGroup}}).ConfigResources
	if len(list) != 1 || list[0].Name != "g" {
		t.Errorf("groups with configurations: %v", list)
	}
}

func firstHeartbeat(group string) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: group, MemberID: "m", RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{"orders"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
}

// TestGroupConfigs_Effect: after a restart a group still has its own times, and others have the broker's.
func TestGroupConfigs_Effect(t *testing.T) {
	o := Options{Groups: GroupOptions{Session: time.Hour, OwnSessionMin: time.Millisecond, OwnHeartbeatMin: time.Millisecond}}
	o.Store.FS = oncelog.NewMemFS()
	b := limited(t, o)
	p := newPipeline(t, b)
	if code := codeOfChange(p, changeOf(resourceGroup, "quick", opSet, groupSession+"=50")); code != 40 {
		t.Errorf("a session shorter than the heartbeat: code %d", code)
	}
	mustChange(p, resourceGroup, "quick", opSet, groupHeartbeat+"=10")
	mustChange(p, resourceGroup, "quick", opSet, groupSession+"=50")
	if err := b.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	p = newPipeline(t, limited(t, o))
	wantShown(p, resourceGroup, "usual", groupSession, "3600000 (4)")
	members := func(group string) int {
		return len(roundTrip[*kmsg.ConsumerGroupDescribeResponse](p, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}).Groups[0].Members)
	}
	for group, want := range map[string]int32{"usual": 5000, "quick": 10} {
		if r := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](p, firstHeartbeat(group)); r.ErrorCode != 0 || r.HeartbeatIntervalMillis != want {
			t.Errorf("%s: %+v, want an interval of %d", group, r, want)
		}
	}
	until(t, "the silent member is removed", func() bool { return members("quick") == 0 })
	if members("usual") != 1 {
		t.Error("the other group has lost its member")
	}
}

func TestGroupConfigs_Bounded(t *testing.T) {
	sample.Slow(t)
	p := newPipeline(t, limited(t, Options{}))
	name := func(i int) string { return fmt.Sprint(i, strings.Repeat("g", 32_000)) }
	fit := persisted.ConfigsBytesMax / 32_100
	for i := range fit {
		mustChange(p, resourceGroup, name(i), opSet, groupSession+"=50000")
	}
	if code := codeOfChange(p, changeOf(resourceGroup, name(fit), opSet, groupSession+"=50000")); code != 40 {
		t.Errorf("one more: code %d", code)
	}
	mustChange(p, resourceGroup, name(0), opDelete, groupSession)
	mustChange(p, resourceGroup, name(fit), opSet, groupSession+"=50000")
}
