package broker

import (
	"fmt"
	"io"
	"log/slog"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// withLevel returns options with a log of their own, at the level info.
func withLevel(o Options) Options {
	o.LogLevel = new(slog.LevelVar)
	o.Store.Logger = slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{Level: o.LogLevel}))
	return o
}

func TestLogLevel_Stored(t *testing.T) {
	const logger = kmsg.ConfigResourceTypeBrokerLogger
	o := withLevel(Options{Store: oncelog.Options{FS: oncelog.NewMemFS()}})
	want := func(p *pipeline, level slog.Level) {
		t.Helper()
		if wantShown(p, logger, "1", "root", level.String()+" (6)"); o.LogLevel.Level() != level {
			t.Errorf("the log has the level %v, want %v", o.LogLevel.Level(), level)
		}
	}
	b := limited(t, o)
	p := newPipeline(t, b)
	want(p, slog.LevelInfo)
	mustChange(p, logger, "1", opSet, "root=DEBUG")
	want(p, slog.LevelDebug)
	if err := b.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	o = withLevel(o)
	p = newPipeline(t, limited(t, o))
	want(p, slog.LevelDebug)
	mustChange(p, logger, "1", opDelete, "root")
	want(p, slog.LevelInfo)
	if code := codeOfChange(newPipeline(t, limited(t, Options{})), changeOf(logger, "1", opSet, "root=DEBUG")); code != 42 {
		t.Errorf("without LogLevel: code %d", code)
	}
}

// TestCluster_Configs: what is set at a follower counts there, and on the next leader.
func TestCluster_Configs(t *testing.T) {
	sample.Slow(t)
	k := emptyBed(t, Options{Declared: []DeclaredTopic{{Name: "orders", Partitions: 3}}})
	levels := map[int32]*slog.LevelVar{}
	for id := range k.peers {
		k.options = withLevel(k.options)
		levels[id] = k.options.LogLevel
		k.start(id)
	}
	first := k.inSync()
	follower := k.follower(first)
	name := fmt.Sprint(follower)
	for _, req := range []kmsg.Request{
		changeOf(kmsg.ConfigResourceTypeBrokerLogger, name, opSet, "root=ERROR"),
		changeOf(resourceGroup, "g", opSet, groupHeartbeat+"=7000"),
		changeOf(kmsg.ConfigResourceTypeBroker, "", opSet, "log.retention.ms=1234567"),
		changeOf(kmsg.ConfigResourceTypeBroker, "", opSet, "compression.type=zstd"),
	} {
		until(t, "the follower takes the change", func() bool {
			return at[*kmsg.IncrementalAlterConfigsResponse](k, follower, req).Resources[0].ErrorCode == 0
		})
	}
	until(t, "the follower has its level", func() bool { return levels[follower].Level() == slog.LevelError })
	if levels[first].Level() != slog.LevelInfo {
		t.Errorf("the leader has the level %v", levels[first].Level())
	}
	k.inSync()
	k.kill(first)
	p := newPipeline(t, k.running[follower])
	for _, c := range []struct {
		kind                 kmsg.ConfigResourceType
		resource, name, want string
	}{
		{kmsg.ConfigResourceTypeBrokerLogger, name, "root", "ERROR (6)"}, {kmsg.ConfigResourceTypeTopic, "orders", "retention.ms", "1234567 (3)"},
		{kmsg.ConfigResourceTypeBroker, name, "node.id", name + " (4)"}, {kmsg.ConfigResourceTypeBroker, name, "broker.rack", "rack" + name + " (4)"},
	} {
		until(t, c.name+" is "+c.want, func() bool { return shown(p, c.kind, c.resource, c.name) == c.want })
	}
	if r := atTheLeader[*kmsg.ConsumerGroupHeartbeatResponse](k, firstHeartbeat("g")); r.HeartbeatIntervalMillis != 7000 {
		t.Errorf("the heartbeat is answered with %+v", r)
	}
	if info, err := k.running[follower].Store().Topic("orders"); err != nil || len(info.Partitions) != 3 {
		t.Errorf("the declared topic: %+v, %v", info, err)
	}
}

func TestMetadata_NodeAndRack(t *testing.T) {
	p := newPipeline(t, limited(t, Options{NodeID: new(7), Rack: "west"}))
	r := roundTrip[*kmsg.MetadataResponse](p, metadataOfTopic("orders"))
	if b := r.Brokers[0]; b.NodeID != 7 || r.ControllerID != 7 || b.Rack == nil || *b.Rack != "west" {
		t.Errorf("%+v", r)
	}
	wantShown(p, kmsg.ConfigResourceTypeBroker, "7", "broker.rack", "west (4)")
}
