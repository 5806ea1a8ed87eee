package broker

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// askAll sends the oldest and the newest version of each API that needs a leader to a node.
func askAll(k *bed, id int32, visit func(name string, how route, resp kmsg.Response)) {
	for key, a := range k.running[id].apis {
		for _, version := range []int16{max(a.min, map[int16]int16{produceKey: produceOldest}[key]), a.max} {
			req := kmsg.RequestForKey(key)
			req.SetVersion(version)
			fill(reflect.ValueOf(req).Elem(), "orders", oncelog.TopicID{1}, version)
			if how := routeOf(req); how.place != atAny {
				visit(fmt.Sprintf("%s version %d", kmsg.NameForKey(key), version), how, at[kmsg.Response](k, id, req))
			}
		}
	}
}

// refusedWith reports whether a response has errors, and all are of these codes.
func refusedWith(resp kmsg.Response, wanted ...int16) bool {
	codes, _ := found(reflect.ValueOf(resp).Elem())
	codes = slices.DeleteFunc(codes, func(code int16) bool { return code == errorcode.None })
	return len(codes) > 0 && !slices.ContainsFunc(codes, func(code int16) bool { return !slices.Contains(wanted, code) })
}

// TestCluster_EveryAPI: a follower has Kafka's code for a wrong broker, or the answer of the leader.
// A node without a majority has only codes after which clients try again.
func TestCluster_EveryAPI(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := newBed(t, Options{KeepTopics: true})
	k.inOneTerm(func(c *checks, _, follower int32) {
		askAll(k, follower, func(name string, how route, resp kmsg.Response) {
			codes, entries := found(reflect.ValueOf(resp).Elem())
			switch how.place {
			case atPartition:
				c.that(refusedWith(resp, 6) || resp.Key() == kmsg.DescribeProducers.Int16(), "%s: %v, want NOT_LEADER_OR_FOLLOWER", name, codes)
			case atCoordinator:
				c.that(refusedWith(resp, 16), "%s: %v, want NOT_COORDINATOR", name, codes)
			case atEach:
				c.that(entries == 0 && codes[0] == 0, "%s: %+v, want an empty list", name, resp)
			default:
				c.that(!hasCode(resp, how.elsewhere), "%s is not forwarded: %v", name, codes)
			}
		})
	})
	leader := k.inSync()
	last := k.follower(leader)
	k.kill(6 - leader - last)
	k.kill(leader)
	until(t, "the node has no leader", func() bool { return k.running[last].Node().Status().Leader < 0 })
	askAll(k, last, func(name string, _ route, resp kmsg.Response) {
		if !refusedWith(resp, passing...) {
			t.Errorf("%s without a leader: %+v", name, resp)
		}
	})
	m := at[*kmsg.MetadataResponse](k, last, metadataOfTopic("orders"))
	if p := m.Topics[0].Partitions; m.ControllerID != -1 || len(p) != 2 || p[0].Leader != -1 || p[0].ErrorCode != 5 {
		t.Errorf("without a leader: %+v", m)
	}
	until(t, "the node misses the others", func() bool {
		return !slices.ContainsFunc(k.running[last].Node().Status().Members, func(m cluster.MemberStatus) bool { return m.Alive && m.Node != last })
	})
	checkSendsAway(k, last)
	if code := at[*kmsg.MetadataResponse](k, last, metadataOfTopic("new")).Topics[0].ErrorCode; code != 5 {
		t.Errorf("a topic that the node does not know has the code %d, want LEADER_NOT_AVAILABLE", code)
	}
}

func TestCluster_Answers(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	atTheLeader[*kmsg.ProduceResponse](k, produceOrders(zeros(t, batch.Plain, 10)))
	for name, check := range map[string]func(*bed, *checks, int32, int32){
		"metadata": checkMetadata, "leader named": checkLeaderNamed, "racks": checkRacks, "quorum": checkQuorum, "replicas": checkReplicas,
		"producers": checkProducers, "reused connection": checkReuse,
	} {
		k.inOneTerm(func(c *checks, leader, follower int32) {
			if check(k, c, leader, follower); *c != nil {
				*c = append(*c, "in: "+name)
			}
		})
	}
}

func checkMetadata(k *bed, c *checks, leader, follower int32) {
	term := k.running[leader].Node().Status().Term
	for _, id := range []int32{leader, follower} {
		m := at[*kmsg.MetadataResponse](k, id, metadataOfTopic("orders"))
		c.that(m.ControllerID == leader && len(m.Brokers) == 3 && len(m.Topics[0].Partitions) == 2 && *m.ClusterID == k.running[follower].role().clusterID, "%+v", m)
		for _, b := range m.Brokers {
			c.that(address{b.Host, b.Port}.String() == k.running[b.NodeID].Addr() && *b.Rack == fmt.Sprint("rack", b.NodeID), "%+v", b)
		}
		for _, p := range m.Topics[0].Partitions {
			c.that(p.Leader == leader && p.LeaderEpoch == term && len(p.Replicas) == 3 && len(p.ISR) == 3, "%+v", p)
		}
		c.that(at[*kmsg.MetadataResponse](k, id, metadataOfTopic("none")).Topics[0].ErrorCode == 3, "an unknown topic has another code")
		c.that(at[*kmsg.FindCoordinatorResponse](k, id, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"}).NodeID == leader, "another coordinator")
	}
	name := strconv.Itoa(int(follower))
	own := at[*kmsg.DescribeConfigsResponse](k, follower, &kmsg.DescribeConfigsRequest{Version: 4,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: name, ConfigNames: []string{"node.id"}}}}).Resources[0]
	c.that(len(own.Configs) == 1 && *own.Configs[0].Value == name, "the follower is described as %+v", own)
}

func checkLeaderNamed(k *bed, c *checks, leader, follower int32) {
	term, address := k.running[leader].Node().Status().Term, k.running[leader].Addr()
	produce := produceOrders(zeros(k.t, batch.Plain, 10))
	produce.Version = 10
	sent := at[*kmsg.ProduceResponse](k, follower, produce)
	p := sent.Topics[0].Partitions[0]
	c.that(p.ErrorCode == 6 && p.CurrentLeader.LeaderID == leader && p.CurrentLeader.LeaderEpoch == term &&
		len(sent.Brokers) == 1 && fmt.Sprint(sent.Brokers[0].Host, ":", sent.Brokers[0].Port) == address, "%+v", sent)
	info, _ := k.running[leader].Store().Topic("orders") // without it the fetch fails
	fetch := fetchOrders(1, 0)
	fetch.Version, fetch.Topics[0].TopicID, fetch.Topics[0].Partitions[0].CurrentLeaderEpoch = 16, info.ID, term-1
	for id, code := range map[int32]int16{follower: 6, leader: 74} {
		got := at[*kmsg.FetchResponse](k, id, fetch)
		f := got.Topics[0].Partitions[0]
		c.that(f.ErrorCode == code && f.CurrentLeader.LeaderID == leader && f.CurrentLeader.LeaderEpoch == term && len(got.Brokers) == 1, "%+v", got)
	}
	produce.Version = 9
	sent = at[*kmsg.ProduceResponse](k, follower, produce)
	p = sent.Topics[0].Partitions[0]
	c.that(p.ErrorCode == 6 && p.CurrentLeader.LeaderID == -1 && len(sent.Brokers) == 0, "version 9 has no such fields: %+v", sent)
	for fetch.Version = 12; fetch.Version < 16; fetch.Version++ {
		got := at[*kmsg.FetchResponse](k, follower, fetch)
		c.that(got.Topics[0].Partitions[0].ErrorCode == 6 && len(got.Brokers) == 0, "version %d has no addresses: %+v", fetch.Version, got)
	}
}

func checkRacks(k *bed, c *checks, leader, follower int32) {
	fetch := func(id int32, rack string, offset int64) kmsg.FetchResponseTopicPartition {
		req := fetchOrders(1, time.Minute)
		req.Rack, req.Topics[0].Partitions[0].FetchOffset = rack, offset
		return at[*kmsg.FetchResponse](k, id, req).Topics[0].Partitions[0]
	}
	near := fmt.Sprint("rack", follower)
	p := fetch(leader, near, 0)
	c.that(p.ErrorCode == 0 && p.PreferredReadReplica == follower && len(p.RecordBatches) == 0 && p.HighWatermark > 0, "the leader answers %+v", p)
	for id, rack := range map[int32]string{follower: near, leader: "elsewhere"} {
		p = fetch(id, rack, 0)
		c.that(p.ErrorCode == 0 && p.PreferredReadReplica == -1 && len(p.RecordBatches) > 0, "node %d answers %+v", id, p)
		c.that(fetch(id, near, 1000).ErrorCode == 1, "node %d has another code than OFFSET_OUT_OF_RANGE", id)
	}
	c.that(fetch(follower, "", 0).ErrorCode == 6, "a follower serves a client without a rack")
}

// checkProducers: a follower describes a transaction that has just begun, as find-hanging needs.
func checkProducers(k *bed, c *checks, _, follower int32) {
	p := producerAt(k, "described")
	first := atTheLeader[*kmsg.ProduceResponse](k, numbered(k.t, p, 0, "described", 2)).Topics[0].Partitions[1].BaseOffset
	got := at[*kmsg.DescribeProducersResponse](k, follower, &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "orders", Partitions: []int32{1}}}})
	a := got.Topics[0].Partitions[0]
	c.that(a.ErrorCode == 0 && len(a.ActiveProducers) == 1 && a.ActiveProducers[0].ProducerID == p.ID && a.ActiveProducers[0].CurrentTxnStartOffset == first, "%+v", a)
}

// checkReuse: a follower forwards requests on a connection that it keeps.
func checkReuse(k *bed, c *checks, leader, follower int32) {
	before := k.ports[leader].accepted.Load()
	for range 20 {
		at[kmsg.Response](k, follower, metadataOfTopic("orders"))
	}
	dialled := k.ports[leader].accepted.Load() - before
	c.that(dialled <= 1, "20 requests have taken %d connections", dialled)
}

func checkQuorum(k *bed, c *checks, leader, follower int32) {
	resp := at[*kmsg.DescribeQuorumResponse](k, follower, &kmsg.DescribeQuorumRequest{Version: 2,
		Topics: []kmsg.DescribeQuorumRequestTopic{{Topic: member.MetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}})
	p := resp.Topics[0].Partitions[0]
	c.that(p.ErrorCode == 0 && p.LeaderID == leader && p.LeaderEpoch > 0 && p.HighWatermark > 0 && len(p.CurrentVoters) == 3 && len(resp.Nodes) == 3, "%+v", resp)
}

func checkReplicas(k *bed, c *checks, _, follower int32) {
	for _, x := range []struct {
		factor int16
		inSync string
		code   int16
	}{{1, "1", 0}, {3, "2", 0}, {-1, "3", 0}, {4, "1", 38}, {3, "4", 40}} {
		got := at[*kmsg.CreateTopicsResponse](k, follower, &kmsg.CreateTopicsRequest{Version: 7, ValidateOnly: true, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "new",
			NumPartitions: 1, ReplicationFactor: x.factor, Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: minInSync, Value: &x.inSync}}}}}).Topics[0]
		c.that(got.ErrorCode == x.code, "%+v has the code %d", x, got.ErrorCode)
	}
}

// TestCluster_UsersAndRules: the leader checks the rights of the client that a follower forwards,
// and a new user can log in at every node at once.
func TestCluster_UsersAndRules(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{Listeners: []Listener{{SASL: []string{MechanismPlain, MechanismSCRAM256}}}, Users: map[string]string{"admin": "secret"},
		Access: AccessOptions{Enforce: true, SuperUsers: []string{"User:admin"}}})
	root := kadm.NewClient(k.client(kgo.SASL(plain.Auth{User: "admin", Pass: "secret"}.AsMechanism())))
	until(t, "the user is made", func() bool {
		done, err := root.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "apples"}})
		rules, failed := root.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:alice").AllowHosts("127.0.0.1").Topics("hers").
			ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpCreate))
		return errors.Join(err, failed, done.Error()) == nil && rules[0].Err == nil
	})
	k.inOneTerm(func(c *checks, _, follower int32) {
		alice := k.client(kgo.SeedBrokers(k.running[follower].Addr()), kgo.SASL(scram.Auth{User: "alice", Pass: "apples"}.AsSha256Mechanism())).SeedBrokers()[0]
		for topic, want := range map[string]error{"hers": nil, "his": kerr.TopicAuthorizationFailed} {
			req := &kmsg.CreateTopicsRequest{ValidateOnly: true, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 1, ReplicationFactor: 3}}}
			resp, err := req.RequestWith(t.Context(), alice)
			c.that(err == nil && errors.Is(kerr.ErrorForCode(resp.Topics[0].ErrorCode), want), "%s: %+v, %v, want %v", topic, resp, err, want)
		}
		removed, err := (&kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: member.MetadataTopic,
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{follower}}}}}}).RequestWith(t.Context(), alice)
		c.that(err == nil && removed.ErrorCode == 31, "alice moves the lead: %+v, %v", removed, err)
	})
}

// A node that has not joined knows no rules. "cluster status --wait" would give up after a denial.
func TestCluster_StatusBeforeRules(t *testing.T) {
	t.Parallel()
	k := emptyBed(t, Options{Access: AccessOptions{Enforce: true, AllowWithoutRule: true}})
	k.start(1)
	node := k.client(kgo.SeedBrokers(k.running[1].Addr())).SeedBrokers()[0]
	if resp, err := kmsg.NewPtrDescribeQuorumRequest().RequestWith(t.Context(), node); err == nil {
		t.Errorf("got the code %d, want a closed connection", resp.ErrorCode)
	}
	k.start(2)
	k.start(3)
	until(t, "the node answers", func() bool {
		resp, err := kmsg.NewPtrDescribeQuorumRequest().RequestWith(t.Context(), node)
		if err == nil && resp.ErrorCode != errorcode.None {
			t.Fatalf("got the code %d", resp.ErrorCode)
		}
		return err == nil
	})
}

func TestCluster_Voters(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	k.addPort(4)
	port := netip.MustParseAddrPort(k.peers[4]).Port()
	add := func(id int32, host string, cluster *string) int16 {
		return atTheLeader[*kmsg.AddRaftVoterResponse](k, &kmsg.AddRaftVoterRequest{ClusterID: cluster, VoterID: id,
			Listeners: []kmsg.AddRaftVoterRequestListener{{Host: host, Port: port}}}).ErrorCode
	}
	remove := func(id int32, directory byte) int16 {
		return atTheLeader[*kmsg.RemoveRaftVoterResponse](k, &kmsg.RemoveRaftVoterRequest{VoterID: id, VoterDirectoryID: [16]byte{15: directory}}).ErrorCode
	}
	got := []int16{add(4, "127.0.0.1", new("other")), add(4, "", nil), remove(7, 0), remove(1, 1), add(4, "127.0.0.1", nil), add(5, "127.0.0.1", nil)}
	if want := []int16{104, 42, 127, 127, 0, 126}; !slices.Equal(got, want) {
		t.Fatalf("the codes are %v, want %v", got, want)
	}
	k.start(4)
	gone := k.follower(k.inSync())
	if code := remove(gone, 0); code != 0 {
		t.Fatalf("the removal has the code %d", code)
	}
	if <-k.running[gone].Node().Done(); !errors.Is(k.running[gone].Node().Err(), cluster.ErrRemoved) {
		t.Errorf("the node stops with %v", k.running[gone].Node().Err())
	}
	k.kill(gone)
	k.inOneTerm(func(c *checks, _, _ int32) {
		p := at[*kmsg.MetadataResponse](k, 4, metadataOfTopic("orders")).Topics[0].Partitions[0]
		c.that(len(p.ISR) == 3 && slices.Contains(p.ISR, 4) && !slices.Contains(p.Replicas, gone), "%+v", p)
	})
}

func TestCluster_WrongOptions(t *testing.T) {
	peers := map[int32]string{1: "127.0.0.1:1"}
	for name, o := range map[string]Options{
		"rack no text":    {Rack: "\xff"},
		"virtual brokers": {Cluster: &cluster.Options{Node: 1, Peers: peers}, VirtualBrokers: 2},
		"other id":        {Cluster: &cluster.Options{Node: 1, Peers: peers}, NodeID: new(2)},
		"two stores":      {Cluster: &cluster.Options{Node: 1, Peers: peers, Store: oncelog.Options{SegmentBytes: 1 << 20}}},
		"not listed":      {Cluster: &cluster.Options{Node: 2, Peers: peers}},
	} {
		if err := o.Validate(); !errors.Is(err, oncelog.ErrInvalidOptions) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// numbered returns a request with a record of a producer for each of the first partitions.
func numbered(t *testing.T, p batch.Producer, sequence int32, id string, partitions int) *kmsg.ProduceRequest {
	o := batch.Plain
	o.Producer, o.BaseSequence, o.Transactional = p, sequence, id != ""
	req := produceOrders(slices.Repeat([]batch.Batch{zeros(t, o, 10)}, partitions)...)
	req.Version, req.TransactionID = 12, nullable(id)
	return req
}

func producerAt(k *bed, id string) batch.Producer {
	req := initProducer(id)
	req.TransactionalID = nullable(id)
	resp := atTheLeader[*kmsg.InitProducerIDResponse](k, req)
	return batch.Producer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch}
}

// TestFailover_DeafLeader: a leader that hears no follower acknowledges nothing, answers no read,
// and has no error after which a client would give up. What it has sent is stored once.
func TestFailover_DeafLeader(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := newBed(t, Options{})
	p := producerAt(k, "")
	atTheLeader[*kmsg.ProduceResponse](k, numbered(t, p, 0, "", 1))
	atTheLeader[*kmsg.OffsetCommitResponse](k, commitOrders("g", 5, ""))
	adder := producerAt(k, "adder")
	old := k.inSync()
	k.ports[old].deaf.Store(true)
	beyond := fetchOrders(1, 0)
	beyond.Topics[0].Partitions[0].FetchOffset = 100
	waiting := numbered(t, p, 1, "", 1)
	requests := []kmsg.Request{waiting, waiting, numbered(t, p, 7, "", 1), commitOrders("h", 1, ""), offsetOfGroup("g"), offsetOfOrders(latest), beyond,
		metadataOfTopic("new"), &kmsg.DescribeGroupsRequest{Groups: []string{"g"}}, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"t"}},
		&kmsg.HeartbeatRequest{Group: "g", MemberID: "m"}, &kmsg.EndTxnRequest{Version: 5, TransactionalID: "t", ProducerID: 99},
		&kmsg.OffsetDeleteRequest{Group: "g"},
		&kmsg.AddOffsetsToTxnRequest{TransactionalID: "adder", ProducerID: adder.ID, ProducerEpoch: adder.Epoch, Group: "g"},
		&kmsg.AddPartitionsToTxnRequest{TransactionalID: "adder", ProducerID: adder.ID, ProducerEpoch: adder.Epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "orders", Partitions: []int32{1}}}},
		&kmsg.InitProducerIDRequest{TransactionalID: nullable("new"), TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}}
	var conns []*pipeline
	for _, req := range requests {
		conns = append(conns, newPipeline(t, k.running[old]))
		conns[len(conns)-1].post(req)
	}
	admitted := false
	for i, req := range requests {
		resp := responseTo[kmsg.Response](conns[i], req)
		admitted = admitted || req == waiting && hasCode(resp, errorcode.RequestTimedOut)
		if forwarded := routeOf(req).place == atLeader && hasCode(resp, errorcode.UnknownTopicOrPartition); !forwarded && !refusedWith(resp, passing...) {
			t.Errorf("%s: %+v", kmsg.NameForKey(req.Key()), resp)
		}
	}
	if end := atTheLeader[*kmsg.ListOffsetsResponse](k, offsetOfOrders(latest)).Topics[0].Partitions[0].Offset; end > 1 && !admitted {
		t.Error("the batch is stored, and no answer was REQUEST_TIMED_OUT")
	}
	for range 2 {
		if a := atTheLeader[*kmsg.ProduceResponse](k, waiting).Topics[0].Partitions[0]; a.ErrorCode != 0 || a.BaseOffset != 1 {
			t.Errorf("the batch that is sent again: %+v, want the offset 1", a)
		}
	}
	k.ports[old].deaf.Store(false)
	k.inSync()
	if a := atTheLeader[*kmsg.ListOffsetsResponse](k, offsetOfOrders(latest)).Topics[0].Partitions[0]; a.Offset != 2 {
		t.Errorf("the partition ends at %+v, want 2", a)
	}
	if a := roundTrip[*kmsg.MetadataResponse](conns[0], metadataOfTopic("orders")); len(a.Topics[0].Partitions) != 2 {
		t.Errorf("a connection of the former leader gets %+v", a)
	}
}

// TestFailover_Transaction: a transaction begins on one leader, commits on the second, and its
// commit is sent again to the third.
func TestFailover_Transaction(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	failOver := func() {
		old := k.inSync()
		k.kill(old)
		k.leader()
		k.start(old)
	}
	succeeds := func(what string, resp kmsg.Response) {
		t.Helper()
		eachCode(resp, func(code *int16, _ **string) {
			if *code != 0 {
				t.Fatalf("%s: %+v", what, resp)
			}
		})
	}
	p := producerAt(k, "t")
	first := k.running[k.leader()].role().term
	succeeds("the old offset", atTheLeader[kmsg.Response](k, commitOrders("g", 3, "")))
	succeeds("the first half", atTheLeader[kmsg.Response](k, numbered(t, p, 0, "t", 2)))
	succeeds("the new offset", atTheLeader[kmsg.Response](k, &kmsg.TxnOffsetCommitRequest{Version: 5, TransactionalID: "t", Group: "g", ProducerID: p.ID,
		ProducerEpoch: p.Epoch, Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 9}}}}}))
	failOver()
	if a := atTheLeader[*kmsg.OffsetFetchResponse](k, offsetOfGroup("g")).Topics[0].Partitions[0]; a.ErrorCode != errorcode.UnstableOffsetCommit {
		t.Errorf("during the transaction the offset is %+v", a)
	}
	succeeds("the second half", atTheLeader[kmsg.Response](k, numbered(t, p, 1, "t", 1)))
	commit := &kmsg.EndTxnRequest{Version: 5, TransactionalID: "t", ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: true}
	succeeds("the commit", atTheLeader[kmsg.Response](k, commit))
	failOver()
	again := atTheLeader[*kmsg.EndTxnResponse](k, commit)
	succeeds("the commit again", again)
	if a := atTheLeader[*kmsg.OffsetFetchResponse](k, offsetOfGroup("g")).Topics[0].Partitions[0]; a.Offset != 9 {
		t.Errorf("after the commit the offset is %+v, want 9", a)
	}
	next := batch.Producer{ID: again.ProducerID, Epoch: again.ProducerEpoch}
	succeeds("the next transaction", atTheLeader[kmsg.Response](k, numbered(t, next, 0, "t", 1)))
	if late := atTheLeader[*kmsg.EndTxnResponse](k, commit); late.ErrorCode != errorcode.ProducerFenced {
		t.Errorf("a late commit has the code %d, want PRODUCER_FENCED", late.ErrorCode)
	}
	for i, a := range atTheLeader[*kmsg.FetchResponse](k, committed(fetchOrders(2, 0))).Topics[0].Partitions {
		if want := int64(3 - i); a.LastStableOffset != want || len(a.AbortedTransactions) > 0 { // records and one marker
			t.Errorf("partition %d is stable up to %d, with %v aborted, want %d", i, a.LastStableOffset, a.AbortedTransactions, want)
		}
	}
	checkEpochs(k, first)
}

func committed(req *kmsg.FetchRequest) *kmsg.FetchRequest {
	req.IsolationLevel = 1
	return req
}

// checkEpochs checks that a consumer of any epoch finds no truncation. The first epoch has one record
// in the second partition, and the last one has none.
func checkEpochs(k *bed, first int32) {
	term := k.running[k.leader()].role().term
	for epoch, want := range map[int32]int64{first - 1: 0, term: 2, term + 100: -1} {
		a := atTheLeader[*kmsg.OffsetForLeaderEpochResponse](k, &kmsg.OffsetForLeaderEpochRequest{Version: 4, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "orders",
			Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: 1, CurrentLeaderEpoch: -1, LeaderEpoch: epoch}}}}}).Topics[0].Partitions[0]
		if a.EndOffset != want {
			k.t.Errorf("epoch %d ends at %+v, want %d", epoch, a, want)
		}
	}
}

// TestFailover_Client: a client notices neither a leader that stops nor one that is killed, and its
// group goes on without a rebalance.
func TestFailover_Client(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	t.Run("classic", func(t *testing.T) { failOverUnderClient(t, kgo.Balancers(kgo.CooperativeStickyBalancer())) })
	t.Run("consumer", func(t *testing.T) { failOverUnderClient(t, kgo.ServerSideBalancer()) })
}

func failOverUnderClient(t *testing.T, protocol kgo.Opt) {
	t.Parallel()
	k := newBed(t, Options{})
	c := k.client(kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("g"), protocol)
	var generations []int32
	for round := range int64(3) {
		if err := c.ProduceSync(t.Context(), &kgo.Record{Value: []byte("apples")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		got := c.PollFetches(t.Context())
		if records := got.Records(); got.Err() != nil || len(records) != 1 || records[0].Offset != round {
			t.Fatalf("round %d: %d records, %v", round, len(records), got.Err())
		}
		if err := c.CommitUncommittedOffsets(t.Context()); err != nil {
			t.Fatal(err)
		}
		_, generation := c.GroupMetadata()
		generations = append(generations, generation)
		switch old := k.inSync(); round {
		case 0:
			if err := k.running[old].Close(context.Background()); err != nil {
				t.Error(err)
			}
			k.start(old)
		case 1:
			k.kill(old)
		}
	}
	if len(slices.Compact(generations)) != 1 {
		t.Errorf("the generations are %v", generations)
	}
}

// TestFailover_FollowerCutOff: a follower that hears no leader never calls an offset out of range.
func TestFailover_FollowerCutOff(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := newBed(t, Options{})
	cut := k.follower(k.inSync())
	k.ports[cut].deaf.Store(true)
	atTheLeader[*kmsg.ProduceResponse](k, produceOrders(zeros(t, batch.Plain, 10)))
	req := fetchOrders(1, 0)
	req.Rack, req.Topics[0].Partitions[0].FetchOffset = k.running[cut].options.Rack, 1
	if resp := at[*kmsg.FetchResponse](k, cut, req); !refusedWith(resp, errorcode.OffsetNotAvailable, errorcode.NotLeaderOrFollower) {
		t.Errorf("%+v", resp)
	}
}

// TestFailover_SecondBatchFirst: a node refuses the first batch of a producer, and leads when the
// second one arrives.
func TestFailover_SecondBatchFirst(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	p, next := producerAt(k, ""), k.follower(k.inSync())
	conn := newPipeline(t, k.running[next])
	roundTrip[*kmsg.ProduceResponse](conn, numbered(t, p, 0, "", 1))
	until(t, "the node leads", func() bool { return k.running[next].Node().Transfer(t.Context(), next) == nil && k.leader() == next })
	second := numbered(t, p, 1, "", 1)
	conn.post(second)
	_, _ = conn.receive(second) // it may be closed
	for sequence := range int32(2) {
		if a := atTheLeader[*kmsg.ProduceResponse](k, numbered(t, p, sequence, "", 1)).Topics[0].Partitions[0]; a.ErrorCode != 0 || a.BaseOffset != int64(sequence) {
			t.Errorf("batch %d: %+v", sequence, a)
		}
	}
}

// TestFailover_SecondBatchAtNewLeader: the first batch of a producer is lost with the former leader, and the
// second one reaches the new leader on a new connection before the first is sent again.
func TestFailover_SecondBatchAtNewLeader(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	p := producerAt(k, "")
	k.kill(k.inSync())
	if resp := atTheLeader[kmsg.Response](k, numbered(t, p, 1, "", 1)); !refusedWith(resp, errorcode.NotEnoughReplicas) {
		t.Errorf("the second batch gets %+v, want a retriable error", resp)
	}
	for sequence := range int32(2) {
		if a := atTheLeader[*kmsg.ProduceResponse](k, numbered(t, p, sequence, "", 1)).Topics[0].Partitions[0]; a.ErrorCode != 0 || a.BaseOffset != int64(sequence) {
			t.Errorf("batch %d: %+v", sequence, a)
		}
	}
	later := &role{store: k.running[k.leader()].Store(), orderedUntil: time.Now()}
	forgotten := numbered(t, batch.Producer{ID: p.ID + 1}, 7, "", 1).Topics[0].Partitions[0].Records
	if err := later.checkOrder(oncelog.TopicPartition{Topic: "orders"}, forgotten); err != nil {
		t.Errorf("a forgotten producer is refused for ever: %v", err)
	}
}

// TestFailover_StuckProducer: a producer that announces offsets and sends none loses its connection,
// and no more: its transaction goes on. One that sends them on another connection keeps it.
func TestFailover_StuckProducer(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	k.inOneTerm(func(c *checks, leader, _ int32) {
		begin := func(id string) (*pipeline, kmsg.Request) {
			p, conn := producerAt(k, id), newPipeline(t, k.running[leader])
			added := roundTrip[*kmsg.AddOffsetsToTxnResponse](conn, &kmsg.AddOffsetsToTxnRequest{TransactionalID: id, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: "g"})
			c.that(added.ErrorCode == 0, "AddOffsetsToTxn of %s: %+v", id, added)
			return conn, &kmsg.TxnOffsetCommitRequest{Version: 3, TransactionalID: id, Group: "g", ProducerID: p.ID, ProducerEpoch: p.Epoch, Generation: -1,
				Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 9}}}}}
		}
		commit := func(req kmsg.Request) {
			a := at[*kmsg.TxnOffsetCommitResponse](k, leader, req).Topics[0].Partitions[0]
			c.that(a.ErrorCode == 0, "TxnOffsetCommit: %+v", a)
		}
		sound, offsets := begin("sound")
		commit(offsets)
		stuck, offsets := begin("stuck")
		if *c != nil {
			return
		}
		err := readWithin(stuck, time.Minute)
		c.that(!errors.Is(err, os.ErrDeadlineExceeded), "the connection of the stuck producer stays")
		commit(offsets)
		err = readWithin(sound, 50*time.Millisecond)
		c.that(errors.Is(err, os.ErrDeadlineExceeded), "the connection of the sound producer ends: %v", err)
	})
}

// TestFailover_InheritedStuckProducer checks that a producer whose offsets were announced to the former leader loses
// its silent connection to the new one, and can then send them. A connection that has done other work stays open.
func TestFailover_InheritedStuckProducer(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	k := newBed(t, Options{})
	p := producerAt(k, "stuck")
	add := &kmsg.AddOffsetsToTxnRequest{TransactionalID: "stuck", ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: "g"}
	if added := atTheLeader[*kmsg.AddOffsetsToTxnResponse](k, add); added.ErrorCode != 0 {
		t.Fatalf("AddOffsetsToTxn returned %+v", added)
	}
	k.kill(k.inSync())
	k.leader()
	k.inOneTerm(func(c *checks, leader, _ int32) {
		throttled := newPipeline(t, k.running[leader])
		roundTrip[*kmsg.MetadataResponse](throttled, metadataOfTopic("orders"))
		k.running[leader].eachConn(func(c *conn) { c.muting.until.Store(new(time.Now().Add(time.Hour))) })
		roundTrip[*kmsg.ApiVersionsResponse](throttled, &kmsg.ApiVersionsRequest{})
		silent, working := newPipeline(t, k.running[leader]), newPipeline(t, k.running[leader])
		roundTrip[*kmsg.ApiVersionsResponse](silent, &kmsg.ApiVersionsRequest{})
		roundTrip[*kmsg.ApiVersionsResponse](working, &kmsg.ApiVersionsRequest{})
		roundTrip[*kmsg.MetadataResponse](working, metadataOfTopic("orders"))
		c.that(!errors.Is(readWithin(silent, 30*time.Second), os.ErrDeadlineExceeded), "the silent connection stays open")
		err := readWithin(working, 50*time.Millisecond)
		c.that(errors.Is(err, os.ErrDeadlineExceeded), "the other connection has ended: %v", err)
		err = readWithin(throttled, 50*time.Millisecond)
		c.that(errors.Is(err, os.ErrDeadlineExceeded), "the throttled connection has ended: %v", err)
	})
	offsets := &kmsg.TxnOffsetCommitRequest{Version: 3, TransactionalID: "stuck", Group: "g", ProducerID: p.ID, ProducerEpoch: p.Epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 9}}}}}
	if a := atTheLeader[*kmsg.TxnOffsetCommitResponse](k, offsets).Topics[0].Partitions[0]; a.ErrorCode != 0 {
		t.Errorf("TxnOffsetCommit returned %+v", a)
	}
}

// readWithin returns the error of reading one byte.
func readWithin(conn *pipeline, wait time.Duration) error {
	err := conn.SetReadDeadline(time.Now().Add(wait))
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	return err
}
