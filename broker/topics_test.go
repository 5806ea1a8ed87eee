package broker_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/tier/membucket"
)

// The codes in this file are those that Kafka 4.1.2 answers, unless a comment says otherwise.

func newTopic(name string, partitions int32) kmsg.CreateTopicsRequestTopic {
	return kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}
}

func TestCreateTopics_Codes(t *testing.T) {
	type topics = []kmsg.CreateTopicsRequestTopic
	client := connect(t, start(t, "", broker.Options{}))
	answer[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{Topics: topics{newTopic("x.y", 1)}})
	for _, c := range []struct {
		topics topics
		want   []int16
	}{
		{topics{newTopic("v", 10000)}, []int16{0}},
		{topics{newTopic("v", 10001)}, []int16{44}},
		{topics{newTopic("v", 6000), newTopic("x.y", 6000), newTopic("b c", 1)}, []int16{44, 44, 44}},
		{topics{newTopic("v", 6000), newTopic("w", 6000), newTopic("w", 1)}, []int16{0, 42}},
		{topics{newTopic("x.y", 1), newTopic("x_y", 1), newTopic("__cluster_metadata", 1)}, []int16{36, 17, 42}},
	} {
		var got []int16
		for _, a := range answer[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{Topics: c.topics, ValidateOnly: true}).Topics {
			if got = append(got, a.ErrorCode); a.ErrorCode == 36 && *a.ErrorMessage != "Topic 'x.y' already exists." {
				t.Errorf("the message is %q", *a.ErrorMessage)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%v: got %v, want %v", c.topics, got, c.want)
		}
	}
	// Kafka answers an unknown error here.
	req := &kmsg.CreatePartitionsRequest{ValidateOnly: true, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "x.y", Count: 10002}}}
	if code := answer[*kmsg.CreatePartitionsResponse](t, client, req).Topics[0].ErrorCode; code != 44 {
		t.Errorf("10001 more partitions: code %d", code)
	}
}

// TestStateTopics_NamedFirst: a state topic that a client names exists afterwards, and works.
func TestStateTopics_NamedFirst(t *testing.T) {
	for _, name := range []string{"__consumer_offsets", "__transaction_state"} {
		for _, byMetadata := range []bool{true, false} {
			client := connect(t, start(t, "", broker.Options{AutoCreateTopics: true, Partitions: 3, Topics: map[string]string{"max.message.bytes": "1"}}))
			if !byMetadata {
				a := answer[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{newTopic(name, 5)}}).Topics[0]
				if a.ErrorCode != 36 { // Kafka creates it as the client asks
					t.Errorf("CreateTopics of %s: code %d", name, a.ErrorCode)
				}
			}
			a := answer[*kmsg.MetadataResponse](t, client, &kmsg.MetadataRequest{AllowAutoTopicCreation: byMetadata, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}).Topics[0]
			configs := describedConfigs(t, client, name)
			if a.ErrorCode != 0 || !a.IsInternal || len(a.Partitions) != 1 || !strings.HasPrefix(configs["cleanup.policy"], "compact ") || !strings.HasPrefix(configs["max.message.bytes"], "1048588 ") {
				t.Errorf("%s: %+v, %v", name, a, configs)
			}
		}
	}
}

func TestTopics_ByID(t *testing.T) {
	client := connect(t, start(t, "", broker.Options{}))
	created := answer[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{newTopic("a", 1), newTopic("b", 1)}}).Topics
	a, b := created[0].TopicID, created[1].TopicID
	found := answer[*kmsg.MetadataResponse](t, client, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{
		{Topic: new(""), TopicID: a}, {TopicID: a}, {Topic: new("c")}, {Topic: new(""), TopicID: b}, {Topic: new(""), TopicID: [16]byte{9}}}}).Topics
	if len(found) != 3 || *found[0].Topic != "a" || *found[1].Topic != "b" || found[2].Topic != nil || found[2].ErrorCode != 100 {
		t.Errorf("got %+v", found)
	}
	for _, c := range []struct {
		topics []kmsg.DeleteTopicsRequestTopic
		want   int16
	}{
		{[]kmsg.DeleteTopicsRequestTopic{{}}, 42},
		{[]kmsg.DeleteTopicsRequestTopic{{TopicID: a}, {TopicID: a}}, 42},
		{[]kmsg.DeleteTopicsRequestTopic{{TopicID: a}, {Topic: new("a")}}, 42},
		{[]kmsg.DeleteTopicsRequestTopic{{Topic: new("b c")}}, 3},
		{[]kmsg.DeleteTopicsRequestTopic{{TopicID: a}}, 0},
		{[]kmsg.DeleteTopicsRequestTopic{{TopicID: a}}, 100},
	} {
		if got := answer[*kmsg.DeleteTopicsResponse](t, client, &kmsg.DeleteTopicsRequest{Topics: c.topics}).Topics; len(got) != 1 || got[0].ErrorCode != c.want {
			t.Errorf("delete %+v: got %+v, want one answer with %d", c.topics, got, c.want)
		}
	}
}

func TestDeleteTopics_Disabled(t *testing.T) {
	b := start(t, "", broker.Options{KeepTopics: true})
	client := connect(t, b)
	id := answer[*kmsg.CreateTopicsResponse](t, client, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{newTopic("a", 1)}}).Topics[0].TopicID
	for _, topic := range []kmsg.DeleteTopicsRequestTopic{{Topic: new("a")}, {TopicID: id}} {
		code := answer[*kmsg.DeleteTopicsResponse](t, client, &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{topic}}).Topics[0].ErrorCode
		if _, err := b.Store().Topic("a"); code != 73 || err != nil {
			t.Errorf("code %d, %v", code, err)
		}
	}
}

// TestCreateTopics_Refused has the errors of Kafka for topics that cannot be.
func TestCreateTopics_Refused(t *testing.T) {
	b := start(t, "", broker.Options{VirtualBrokers: 3})
	a := admin(t, b)
	create(t, b, "orders", 1)
	some := func(key, value string) map[string]*string { return map[string]*string{key: &value} }
	for _, c := range []struct {
		topic      string
		partitions int32
		factor     int16
		configs    map[string]*string
		want       error
	}{
		{"orders", 1, 1, nil, kerr.TopicAlreadyExists},
		{"no spaces", 1, 1, nil, kerr.InvalidTopicException},
		{"..", 1, 1, nil, kerr.InvalidTopicException},
		{"a", 0, 1, nil, kerr.InvalidPartitions},
		{"a", -2, 1, nil, kerr.InvalidPartitions},
		{"a", 1, 0, nil, kerr.InvalidReplicationFactor},
		{"a", 1, 4, nil, kerr.InvalidReplicationFactor},
		{"a", 1, 1, some("retention.days", "1"), kerr.InvalidConfig},
		{"a", 1, 1, some("retention.ms", "soon"), kerr.InvalidConfig},
		{"a", 1, 1, some("cleanup.policy", "burn"), kerr.InvalidConfig},
		{"a", -1, 3, some("retention.ms", "0"), nil},
		{"b", 1, -1, some("cleanup.policy", "compact,delete"), nil},
	} {
		_, err := a.CreateTopic(t.Context(), c.partitions, c.factor, c.configs, c.topic)
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

// TestMetadata_Topics: names that cannot be are refused, and the others made if they may be.
func TestMetadata_Topics(t *testing.T) {
	b := start(t, "", broker.Options{AutoCreateTopics: true, Partitions: 4})
	ask := func(allow bool, topics ...string) map[string]kmsg.MetadataResponseTopic {
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = allow
		for _, name := range topics {
			topic := kmsg.NewMetadataRequestTopic()
			topic.Topic = &name
			req.Topics = append(req.Topics, topic)
		}
		resp, err := req.RequestWith(t.Context(), connect(t, b))
		if err != nil {
			t.Fatal(err)
		}
		found := map[string]kmsg.MetadataResponseTopic{}
		for _, topic := range resp.Topics {
			found[*topic.Topic] = topic
		}
		return found
	}
	if got := ask(false, "orders")["orders"].ErrorCode; got != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("an absent topic has code %d", got)
	}
	got := ask(true, "orders", "no spaces")
	if len(got["orders"].Partitions) != 4 || got["orders"].TopicID == [16]byte{} {
		t.Errorf("the new topic is %+v", got["orders"])
	}
	if got["no spaces"].ErrorCode != kerr.InvalidTopicException.Code {
		t.Errorf("an impossible name has code %d", got["no spaces"].ErrorCode)
	}
}

// TestConfigs_Altered: a configuration with an effect and one without are stored, reported and
// taken back.
func TestConfigs_Altered(t *testing.T) {
	b := start(t, "", broker.Options{})
	a := admin(t, b)
	create(t, b, "orders", 1)
	values := func() map[string]string {
		t.Helper()
		found, err := a.DescribeTopicConfigs(t.Context(), "orders")
		if err != nil || found[0].Err != nil {
			t.Fatal(err, found[0].Err)
		}
		all := map[string]string{}
		for _, c := range found[0].Configs {
			all[c.Key] = c.MaybeValue() + " " + c.Source.String()
		}
		return all
	}
	alter := func(changes ...kadm.AlterConfig) error {
		t.Helper()
		done, err := a.AlterTopicConfigs(t.Context(), changes, "orders")
		if err != nil {
			t.Fatal(err)
		}
		return done[0].Err
	}
	text := func(s string) *string { return &s }
	if err := alter(kadm.AlterConfig{Name: "retention.ms", Value: text("60000")}, kadm.AlterConfig{Name: "compression.type", Value: text("zstd")},
		kadm.AlterConfig{Op: kadm.AppendConfig, Name: "cleanup.policy", Value: text("compact")}); err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]string{
		"retention.ms": "60000 DYNAMIC_TOPIC_CONFIG", "compression.type": "zstd DYNAMIC_TOPIC_CONFIG",
		"cleanup.policy": "delete,compact DYNAMIC_TOPIC_CONFIG", "segment.bytes": "1073741824 DEFAULT_CONFIG",
	} {
		if got := values()[key]; got != want {
			t.Errorf("%s is %q, want %q", key, got, want)
		}
	}
	if err := alter(kadm.AlterConfig{Op: kadm.DeleteConfig, Name: "retention.ms"}); err != nil {
		t.Fatal(err)
	}
	if got := values()["retention.ms"]; got != "604800000 DEFAULT_CONFIG" {
		t.Errorf("retention.ms is %q after it was taken back", got)
	}
	if err := alter(kadm.AlterConfig{Op: kadm.AppendConfig, Name: "retention.ms", Value: text("1")}); !errors.Is(err, kerr.InvalidConfig) {
		t.Errorf("appending to a number: %v", err)
	}
}

// TestConfigs_OfStore: where a program has configured a topic in the store, clients see that,
// and a change of one configuration leaves the others.
func TestConfigs_OfStore(t *testing.T) {
	store, err := oncelog.Open("data", oncelog.Options{FS: oncelog.NewMemFS()})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close(t.Context())
	if err := store.CreateTopic(t.Context(), "kept", oncelog.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	b, err := broker.New(store, broker.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer stop(t, b)
	value := "1000000"
	if _, err := admin(t, b).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "max.message.bytes", Value: &value}}, "kept"); err != nil {
		t.Fatal(err)
	}
	info, err := store.Topic("kept")
	if err != nil || info.Config.Cleanup != 0 || info.Config.RetentionAge != 0 || info.Config.BatchBytesMax != 1000000 {
		t.Errorf("the configuration is %+v, %v", info.Config, err)
	}
}

// TestAdmin_Tools: what administration tools ask for beside topics.
func TestAdmin_Tools(t *testing.T) {
	b := start(t, "", broker.Options{})
	a := admin(t, b)
	create(t, b, "bills", 1)
	producer := connect(t, b, kgo.TransactionalID("billing"))
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), record("bills", "v")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	txns, err := a.DescribeTransactions(t.Context(), "billing")
	if err != nil || txns["billing"].State != "Ongoing" || !slices.Equal(txns["billing"].Topics.Topics(), []string{"bills"}) {
		t.Errorf("the transaction is %+v, %v", txns, err)
	}
	producers, err := a.DescribeProducers(t.Context(), kadm.TopicsSet{"bills": {0: {}}})
	if err != nil || len(producers.SortedProducers()) != 1 || producers.SortedProducers()[0].CurrentTxnStartOffset != 0 {
		t.Errorf("the producers are %+v, %v", producers, err)
	}
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	dirs, err := a.DescribeAllLogDirs(t.Context(), nil)
	if err != nil || dirs[1].Size() == 0 {
		t.Errorf("the directories are %+v, %v", dirs, err)
	}
	if _, err := a.DeleteRecords(t.Context(), kadm.Offsets{"bills": {0: {Topic: "bills", At: 1}}}); err != nil {
		t.Fatal(err)
	}
	starts, err := a.ListStartOffsets(t.Context(), "bills")
	if err != nil || starts["bills"][0].Offset != 1 {
		t.Errorf("the topic starts at %+v after deletion below 1, %v", starts, err)
	}
	if _, err := a.DeleteTopic(t.Context(), "bills"); err != nil {
		t.Fatal(err)
	}
	other := admin(t, b) // the first client remembers the topic
	if topics, err := other.ListTopics(t.Context(), "bills"); err != nil || !errors.Is(topics["bills"].Err, kerr.UnknownTopicOrPartition) {
		t.Errorf("after its deletion the topic is %+v, %v", topics, err)
	}
}

// TestOffsets_Committed: a group that only commits needs no members.
func TestOffsets_Committed(t *testing.T) {
	b := start(t, "", broker.Options{})
	a := admin(t, b)
	create(t, b, "orders", 2)
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "orders", Partition: 0, At: 5, LeaderEpoch: 0, Metadata: "half"})
	offsets.Add(kadm.Offset{Topic: "orders", Partition: 9, At: 5, LeaderEpoch: -1})
	done, err := a.CommitOffsets(t.Context(), "billing", offsets)
	if err != nil {
		t.Fatal(err)
	}
	if got := done["orders"]; got[0].Err != nil || !errors.Is(got[9].Err, kerr.UnknownTopicOrPartition) {
		t.Errorf("committing gave %+v", got)
	}
	found, err := a.FetchOffsetsForTopics(t.Context(), "billing", "orders")
	if err != nil {
		t.Fatal(err)
	}
	if got := found["orders"]; got[0].At != 5 || got[0].Metadata != "half" || got[1].At != -1 || got[1].Err != nil {
		t.Errorf("committed are %+v", got)
	}
}

// A request that only validates gets the same answer as one that changes the topic.
func TestTopicSettings_TieredStorage(t *testing.T) {
	const enable, deletes = "remote.storage.enable", "remote.log.delete.on.disable"
	ctx, yes, no, compact := t.Context(), "true", "false", "compact"
	start := func(tier oncelog.TierOptions) *kadm.Client {
		b, err := broker.Start("data", broker.Options{Store: oncelog.Options{FS: oncelog.NewMemFS(), Direct: true, Tier: tier}, Listeners: []broker.Listener{{Address: "127.0.0.1:0"}}})
		if err != nil {
			t.Fatal(err)
		}
		client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close(); _ = b.Close(context.Background()) })
		return kadm.NewClient(client)
	}
	create := func(admin *kadm.Client, name string, want error, configs map[string]*string) {
		t.Helper()
		validated, err := admin.ValidateCreateTopics(ctx, 1, 1, configs, name)
		created, e := admin.CreateTopics(ctx, 1, 1, configs, name)
		if err != nil || e != nil || !errors.Is(validated.Error(), want) || !errors.Is(created.Error(), want) {
			t.Errorf("creating %s: got %v and %v, want %v; %v, %v", name, validated.Error(), created.Error(), want, err, e)
		}
	}
	alter := func(admin *kadm.Client, name string, want error, configs ...kadm.AlterConfig) {
		t.Helper()
		validated, err := admin.ValidateAlterTopicConfigs(ctx, configs, name)
		altered, e := admin.AlterTopicConfigs(ctx, configs, name)
		if err != nil || e != nil || !errors.Is(validated[0].Err, want) || !errors.Is(altered[0].Err, want) {
			t.Errorf("altering %s: got %v and %v, want %v; %v, %v", name, validated, altered, want, err, e)
		}
	}

	plain := start(oncelog.TierOptions{})
	create(plain, "a", kerr.InvalidConfig, map[string]*string{enable: &yes})
	create(plain, "a", nil, map[string]*string{enable: &no})
	alter(plain, "a", kerr.InvalidConfig, kadm.AlterConfig{Name: enable, Value: &yes})

	tiered := start(oncelog.TierOptions{Bucket: membucket.New()})
	create(tiered, "a", kerr.InvalidConfig, map[string]*string{enable: &yes, "cleanup.policy": &compact})
	create(tiered, "a", nil, map[string]*string{enable: &yes})
	create(tiered, "a", kerr.TopicAlreadyExists, nil)
	alter(tiered, "a", kerr.InvalidConfig, kadm.AlterConfig{Name: enable, Value: &no})
	alter(tiered, "a", kerr.InvalidConfig, kadm.AlterConfig{Name: enable, Op: kadm.DeleteConfig})
	alter(tiered, "a", nil, kadm.AlterConfig{Name: enable, Value: &no}, kadm.AlterConfig{Name: deletes, Value: &yes})
	alter(tiered, "a", kerr.InvalidConfig, kadm.AlterConfig{Name: "cleanup.policy", Value: &compact})
	alter(tiered, "__oncelog_tier", kerr.InvalidConfig, kadm.AlterConfig{Name: enable, Value: &yes})
}

// TestAlterReassignments: a partition moves to other virtual brokers at once.
func TestAlterReassignments(t *testing.T) {
	b := start(t, "", broker.Options{VirtualBrokers: 3})
	create(t, b, "orders", 3)
	a := admin(t, b)
	for _, c := range []struct {
		partition int32
		brokers   []int32
		want      error
	}{
		{1, []int32{3, 1}, nil},
		{1, []int32{3, 1}, nil},
		{1, []int32{4}, kerr.InvalidReplicaAssignment},
		{1, []int32{1, 1}, kerr.InvalidReplicaAssignment},
		{9, []int32{1}, kerr.UnknownTopicOrPartition},
		{1, nil, kerr.NoReassignmentInProgress},
	} {
		var req kadm.AlterPartitionAssignmentsReq
		if req.Assign("orders", c.partition, c.brokers); c.brokers == nil {
			req.CancelAssign("orders", c.partition)
		}
		done, err := a.AlterPartitionAssignments(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		if got := done["orders"][c.partition]; got.Err != c.want {
			t.Errorf("%+v: got %v", c, got.Err)
		}
	}
	topics, err := a.ListTopics(t.Context(), "orders")
	if err != nil {
		t.Fatal(err)
	}
	p := topics["orders"].Partitions
	if !slices.Equal(p[1].Replicas, []int32{3, 1}) || p[1].Leader != 3 || !slices.Equal(p[2].Replicas, []int32{3}) {
		t.Errorf("the partitions are %+v", p)
	}
}

// TestAlterReplicaLogDirs: a partition can only move to where it is.
func TestAlterReplicaLogDirs(t *testing.T) {
	b := start(t, t.TempDir(), broker.Options{})
	create(t, b, "orders", 1)
	a := admin(t, b)
	dirs, err := a.DescribeAllLogDirs(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range dirs[1] {
		for name, want := range map[string]error{dir.Dir: nil, dir.Dir + "2": kerr.LogDirNotFound} {
			var req kadm.AlterReplicaLogDirsReq
			req.Add(name, kadm.TopicsSet{"orders": {0: {}}})
			all, err := a.AlterAllReplicaLogDirs(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			if got := all[1]["orders"][0]; got.Err != want {
				t.Errorf("%s: got %v", name, got.Err)
			}
		}
	}
}

// TestDescribeTopicPartitions reads all topics in pages of two partitions.
func TestDescribeTopicPartitions(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "a", 3)
	create(t, b, "b", 1)
	create(t, b, "c", 2)
	client := connect(t, b)
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = 2
	var pages [][]string
	for {
		resp, err := req.RequestWith(t.Context(), client)
		if err != nil {
			t.Fatal(err)
		}
		var page []string
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				page = append(page, *topic.Topic+string(rune('0'+p.Partition)))
			}
		}
		pages = append(pages, page)
		if resp.NextCursor == nil {
			break
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: resp.NextCursor.Topic, Partition: resp.NextCursor.Partition}
	}
	if want := [][]string{{"a0", "a1"}, {"a2", "b0"}, {"c0", "c1"}}; !slices.EqualFunc(pages, want, slices.Equal) {
		t.Errorf("got %q, want %q", pages, want)
	}
}

// TestListConfigResources lists topics and brokers.
func TestListConfigResources(t *testing.T) {
	b := start(t, "", broker.Options{VirtualBrokers: 2})
	create(t, b, "orders", 1)
	for _, c := range []struct {
		types []int8
		want  []string
		code  int16
	}{
		{nil, []string{"orders", "1", "2", "1", "2"}, 0},
		{[]int8{2}, []string{"orders"}, 0},
		{[]int8{4}, []string{"1", "2"}, 0},
		{[]int8{16}, nil, 0},
		{[]int8{3}, nil, kerr.UnsupportedVersion.Code},
	} {
		req := kmsg.NewPtrListConfigResourcesRequest()
		req.ResourceTypes = c.types
		resp, err := req.RequestWith(t.Context(), connect(t, b))
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, r := range resp.ConfigResources {
			got = append(got, r.Name)
		}
		if !slices.Equal(got, c.want) || resp.ErrorCode != c.code {
			t.Errorf("%v: got %q, %d", c.types, got, resp.ErrorCode)
		}
	}
}

// TestUpdateFeatures: the levels of features can be confirmed, and not changed.
func TestUpdateFeatures(t *testing.T) {
	b := start(t, "", broker.Options{})
	for _, c := range []struct {
		name  string
		level int16
		code  int16
	}{
		{"transaction.version", 2, 0},
		{"transaction.version", 1, kerr.InvalidUpdateVersion.Code},
		{"flying.version", 1, kerr.InvalidUpdateVersion.Code},
	} {
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: c.name, MaxVersionLevel: c.level, UpgradeType: 1}}
		resp, err := req.RequestWith(t.Context(), connect(t, b))
		if err != nil {
			t.Fatal(err)
		}
		if resp.ErrorCode != c.code {
			t.Errorf("%s %d: got code %d", c.name, c.level, resp.ErrorCode)
		}
	}
}
