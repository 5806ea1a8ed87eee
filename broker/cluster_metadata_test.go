package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// followerWithTopic returns the id of the topic "orders", and a follower that has it.
func (k *bed) followerWithTopic() (id oncelog.TopicID, follower int32) {
	id = atTheLeader[*kmsg.MetadataResponse](k, metadataOfTopic("orders")).Topics[0].TopicID
	if id == (oncelog.TopicID{}) {
		k.t.Fatal("the leader names no id")
	}
	follower = k.follower(k.inSync())
	until(k.t, "the follower has the topic", func() bool {
		_, err := k.running[follower].Store().Topic("orders")
		return err == nil
	})
	return id, follower
}

func describeOrders() *kmsg.DescribeTopicPartitionsRequest {
	return &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 10, Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "orders"}}}
}

// checkOrders fails the test unless a response describes the topic "orders" with its id and both partitions.
func checkOrders(t *testing.T, resp *kmsg.MetadataResponse, id oncelog.TopicID) {
	t.Helper()
	for _, got := range resp.Topics {
		if textOf(got.Topic) == "orders" && got.TopicID == id && got.ErrorCode == errorcode.None && len(got.Partitions) == 2 {
			return
		}
	}
	t.Errorf("got %+v, want two partitions, the id %x and no error", resp.Topics, id)
}

// Kafka never describes a topic without its id, and all clients get the same answer.
func TestCluster_NodeWithoutLeaderNamesTopicID(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := newBed(t, Options{})
	id, alone := k.followerWithTopic()
	for node := range k.peers {
		if node != alone {
			k.kill(node)
		}
	}
	until(t, "the lease ends", func() bool { return k.running[alone].Health() != nil })

	byID := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}
	for _, req := range []*kmsg.MetadataRequest{metadataOfTopic("orders"), {Version: 12}, byID} {
		checkOrders(t, at[*kmsg.MetadataResponse](k, alone, req), id)
	}
	if got := at[*kmsg.DescribeTopicPartitionsResponse](k, alone, describeOrders()).Topics[0]; got.TopicID != id || len(got.Partitions) != 2 {
		t.Errorf("DescribeTopicPartitions gets %+v", got)
	}
	resp, err := metadataOfTopic("orders").RequestWith(t.Context(), k.client().SeedBrokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	checkOrders(t, resp, id)
}

// Another node answers the greetings of this one, which so knows a majority of the brokers. No vote arrives.
func TestCluster_UnconfirmedNodeDescribesNoTopic(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := newBed(t, Options{})
	id, node := k.followerWithTopic()
	for n := range k.peers {
		k.kill(n)
	}
	k.start(node)
	k.ports[node].deaf.Store(true)
	k.start(node%3 + 1)
	ask := func(req kmsg.Request) error {
		conn := newPipeline(t, k.running[node]) // The node also closes a connection after a response.
		defer conn.Close()
		conn.post(req)
		_, err := conn.receive(req)
		return err
	}
	until(t, "the node names the brokers", func() bool {
		return ask(&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{}}) == nil
	})

	byID := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}
	withoutIDs := metadataOfTopic("orders")
	withoutIDs.Version = 6
	for _, req := range []kmsg.Request{
		metadataOfTopic("orders"), metadataOfTopic("missed"), byID, withoutIDs, describeOrders(),
		&kmsg.MetadataRequest{Version: 0}, &kmsg.MetadataRequest{Version: 12},
	} {
		if ask(req) == nil {
			t.Errorf("the node answers %+v", req)
		}
	}
	outdated := &kmsg.MetadataRequest{Version: 12}
	outdated.UnknownTags.Set(member.OutdatedTag, nil)
	checkOrders(t, at[*kmsg.MetadataResponse](k, node, outdated), id)

	k.ports[node].deaf.Store(false)
	k.inSync()
	until(t, "the node describes the topic", func() bool { return ask(metadataOfTopic("orders")) == nil })
}
