package broker_test

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker"
)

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
