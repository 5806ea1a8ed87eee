package broker

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/cluster/node"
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

// TestCluster_DifferentNodes has nodes with their own properties, which list their listeners in different orders.
func TestCluster_DifferentNodes(t *testing.T) {
	t.Parallel()
	k := emptyBed(t, Options{})
	k.adjust = func(id int32, o *Options) {
		o.Partitions, o.Listeners = int(10+id), []Listener{{Name: "inside"}, {Name: "outside"}}
		if id == 2 {
			slices.Reverse(o.Listeners)
		}
	}
	k.startAll()
	atTheLeader[kmsg.Response](k, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "log.retention.ms", Value: new("777000")}}}}})
	k.inOneTerm(func(c *checks, _, _ int32) {
		for asked := range k.running {
			checkListeners(k, c, asked)
			checkOwnConfiguration(k, c, asked)
		}
	})
	leader := k.inSync()
	stopped := k.follower(leader)
	k.kill(stopped)
	until(t, "the stopped node is listed as fenced, and only on request", func() bool {
		describe := func(fenced bool) []kmsg.DescribeClusterResponseBroker {
			return at[*kmsg.DescribeClusterResponse](k, k.follower(leader), &kmsg.DescribeClusterRequest{Version: 2, EndpointType: 1, IncludeFencedBrokers: fenced}).Brokers
		}
		all := describe(true)
		return len(describe(false)) == 2 && len(all) == 3 &&
			!slices.ContainsFunc(all, func(b kmsg.DescribeClusterResponseBroker) bool { return b.IsFenced != (b.NodeID == stopped) })
	})
}

func checkListeners(k *bed, c *checks, asked int32) {
	m := at[*kmsg.MetadataResponse](k, asked, metadataOfTopic("orders"))
	c.that(len(m.Brokers) == 3, "node %d names %+v", asked, m.Brokers)
	for _, b := range m.Brokers {
		want := k.running[b.NodeID].Addrs()[0]
		if (asked == 2) != (b.NodeID == 2) {
			want = k.running[b.NodeID].Addrs()[1]
		}
		c.that(address{b.Host, b.Port}.String() == want, "node %d names %+v, want %s", asked, b, want)
	}
}

func checkOwnConfiguration(k *bed, c *checks, asked int32) {
	for named := range k.running {
		got := at[*kmsg.DescribeConfigsResponse](k, asked, &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(named), ConfigNames: []string{"log.retention.ms", "num.partitions"}}}}).Resources[0]
		if named == asked {
			c.that(len(got.Configs) == 2 && *got.Configs[0].Value == "777000" && *got.Configs[1].Value == strconv.Itoa(int(10+named)),
				"node %d describes itself as %+v", asked, got)
		} else {
			c.that(got.ErrorCode == errorcode.InvalidRequest, "node %d describes node %d as %+v", asked, named, got)
		}
	}
}

func TestView_Listener(t *testing.T) {
	own := map[string]nodeListener{"PLAINTEXT-1": {Name: "inside"}, "PLAINTEXT-2": {Name: "outside"}}
	for name, x := range map[string]struct {
		theirs map[string]nodeListener
		asked  string
		port   int32 // 0: none
	}{
		"older node":        {map[string]nodeListener{"PLAINTEXT-1": {Port: 1}, "PLAINTEXT-2": {Port: 2}}, "outside", 2},
		"older forwarder":   {map[string]nodeListener{"PLAINTEXT-1": {Name: "outside", Port: 1}, "PLAINTEXT-2": {Name: "inside", Port: 2}}, "", 2},
		"name is missing":   {map[string]nodeListener{"PLAINTEXT-1": {Name: "inside", Port: 1}, "PLAINTEXT-2": {Name: "admin", Port: 2}}, "outside", 0},
		"no name in common": {map[string]nodeListener{"PLAINTEXT-1": {Name: "a", Port: 1}, "PLAINTEXT-2": {Name: "b", Port: 2}}, "outside", 2},
		"other protocol":    {map[string]nodeListener{"SSL-1": {Name: "outside", Port: 1}}, "outside", 0},
	} {
		v := &view{Status: &node.Status{Members: []node.MemberStatus{{Node: 1}, {Node: 2}}}, infos: []nodeInfo{{Listeners: own}, {Listeners: x.theirs}}}
		if l, found := v.listener(1, listenerID{1, "PLAINTEXT-2", x.asked}); found != (x.port != 0) || found && l.Port != x.port {
			t.Errorf("%s: got %+v, %v, want port %d", name, l, found, x.port)
		}
	}
}

// TestCluster_ForwardedResponseIsCharged: a follower without memory holds no answer of the leader, and no
// turn to forward. It answers when it has memory again.
func TestCluster_ForwardedResponseIsCharged(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	b := k.running[k.follower(k.inSync())]
	req := &kmsg.DescribeConfigsRequest{Version: 4, IncludeDocumentation: true, IncludeSynonyms: true,
		Resources: slices.Repeat([]kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders"}}, 8)}
	hog := b.account.Claim(0)
	for range 2 { // it fills the account, and overdraws it so that no other request can
		if err := hog.Take(t.Context(), b.account.Max()); err != nil {
			t.Fatal(err)
		}
	}
	conn := newPipeline(t, b)
	conn.post(req)
	until(t, "the request waits for memory", b.account.Scarce)
	if held := b.apis[req.Key()].expected.get(); held > 0 || len(b.cluster.calls) > 0 {
		t.Errorf("the request waits with a response of %d bytes, or during a call", held)
	}
	hog.Close()
	if resp := responseTo[*kmsg.DescribeConfigsResponse](conn, req); len(resp.Resources) != 8 || len(resp.Resources[7].Configs) == 0 {
		t.Errorf("got %+v", resp)
	}
}
