package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// A node that is left alone cannot know whether the topic was deleted and created again.
func TestCluster_NodeWithoutLeaderNamesNoTopicID(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := newBed(t, Options{})
	id := atTheLeader[*kmsg.MetadataResponse](k, metadataOfTopic("orders")).Topics[0].TopicID
	if id == (oncelog.TopicID{}) {
		t.Fatal("the leader names no id")
	}
	alone := k.follower(k.inSync())
	until(t, "the follower has the topic", func() bool {
		_, err := k.running[alone].Store().Topic("orders")
		return err == nil
	})
	for node := range k.peers {
		if node != alone {
			k.kill(node)
		}
	}
	until(t, "the lease ends", func() bool { return k.running[alone].Health() != nil })

	byID := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}
	for req, want := range map[*kmsg.MetadataRequest]oncelog.TopicID{metadataOfTopic("orders"): {}, {Version: 12}: {}, byID: id} {
		found := false
		for _, got := range at[*kmsg.MetadataResponse](k, alone, req).Topics {
			found = found || (textOf(got.Topic) == "orders" && len(got.Partitions) == 2)
			if got.TopicID != want || got.ErrorCode != errorcode.None {
				t.Errorf("%+v gets %+v, want the id %x and no error", req, got, want)
			}
		}
		if !found {
			t.Errorf("%+v does not get the partitions", req)
		}
	}
	paged := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 10, Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "orders"}}}
	if got := at[*kmsg.DescribeTopicPartitionsResponse](k, alone, paged).Topics[0]; got.TopicID != (oncelog.TopicID{}) || len(got.Partitions) != 2 {
		t.Errorf("DescribeTopicPartitions gets %+v", got)
	}

	resp, err := metadataOfTopic("orders").RequestWith(t.Context(), k.client().SeedBrokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	if got := resp.Topics[0]; got.TopicID != (oncelog.TopicID{}) || got.ErrorCode != errorcode.LeaderNotAvailable {
		t.Errorf("franz-go gets %+v, want an error and no id", got)
	}
}
