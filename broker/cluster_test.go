package broker

import (
	"errors"
	"fmt"
	"net/netip"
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
