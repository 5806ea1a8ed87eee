package broker

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/cluster/member"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// TestLease runs its cases all at once, because they spend their time waiting for leases to expire.
func TestLease(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	var all sync.WaitGroup
	for name, run := range map[string]func(*testing.T){
		"hanging leader": testHangingLeader, "hanging idle leader": testHangingIdleLeader, "hanging store of a follower": testHangingFollower,
		"hanging store of a new leader": testHangingPromotion, "hanging segment of the leader": testHangingSegment,
		"cut-off follower": testRightsWhenCutOff(false),
		"cut-off leader":   testRightsWhenCutOff(true), "restarted alone": testRightsAfterRestart,
	} {
		all.Go(func() { t.Run(name, run) })
	}
	all.Wait()
}

// hangingDisk blocks the operations on some files of a node.
type hangingDisk struct {
	part    atomic.Pointer[string] // of the names of those files; nil: none
	blocked atomic.Bool            // an operation has been blocked
}

func (d *hangingDisk) hang(part string) { d.part.Store(&part) }
func (d *hangingDisk) resume()          { d.part.Store(nil) }

func (d *hangingDisk) before(op faultfs.Op) error {
	for part := d.part.Load(); part != nil && strings.Contains(op.Name, *part); part = d.part.Load() {
		d.blocked.Store(true)
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

func bedWithDisks(t *testing.T) (*bed, map[int32]*hangingDisk) {
	k, disks := emptyBed(t, Options{}), map[int32]*hangingDisk{}
	k.adjust = func(id int32, o *Options) {
		disks[id] = new(hangingDisk)
		t.Cleanup(disks[id].resume)
		o.Store.FS = faultfs.New(o.Store.FS, faultfs.Plan{Hook: disks[id].before})
	}
	return k.startAll(), disks
}

// isClosed reports whether the node closes the connection instead of answering a request that was posted.
func (p *pipeline) isClosed(req kmsg.Request) bool {
	_, err := p.receive(req)
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}

// checkSendsAway checks that a node names all nodes and no leader, and then closes the connection.
func checkSendsAway(k *bed, id int32) {
	k.t.Helper()
	for _, req := range []kmsg.Request{metadataOfTopic("orders"), &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"}} {
		conn := newPipeline(k.t, k.running[id])
		resp := roundTrip[kmsg.Response](conn, req)
		if m, ok := resp.(*kmsg.MetadataResponse); !refusedWith(resp, passing...) || ok && (len(m.Brokers) != 3 || m.ControllerID != -1) {
			k.t.Errorf("node %d answers %+v, want all nodes and no leader", id, resp)
		}
		if !conn.isClosed(req) {
			k.t.Errorf("node %d keeps the connection after %s", id, kmsg.NameForKey(req.Key()))
		}
	}
}

func healthHas(b *Broker, words string) func() bool {
	return func() bool { return strings.Contains(fmt.Sprint(b.Health()), words) }
}

func createTopicRequest(name string) *kmsg.CreateTopicsRequest {
	return &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: -1}}}
}

// testHangingLeader: the requests that wait at a leader whose disk hangs come to an end, and new ones are
// sent elsewhere. The node serves again when its disk responds.
func testHangingLeader(t *testing.T) {
	k, disks := bedWithDisks(t)
	old := k.inSync()
	b, consumer, producer := k.running[old], newPipeline(t, k.running[old]), newPipeline(t, k.running[old])
	fetch, produce := fetchOrders(1, time.Hour), produceOrders(zeros(t, batch.Plain, 10))
	consumer.post(fetch)
	disks[old].hang("")
	producer.post(produce)
	if resp, err := consumer.receive(fetch); errors.Is(err, os.ErrDeadlineExceeded) || err == nil && !refusedWith(resp, errorcode.NotLeaderOrFollower) {
		t.Errorf("the waiting Fetch gets %+v, %v", resp, err)
	}
	if resp, err := producer.receive(produce); errors.Is(err, os.ErrDeadlineExceeded) || err == nil && !refusedWith(resp, passing...) {
		t.Errorf("the waiting Produce gets %+v, %v", resp, err)
	}
	until(t, "the node blames its disk", healthHas(b, "its disk hangs"))
	if s := b.Node().Status(); s.Leader != -1 || s.InSync() {
		t.Errorf("the status is %+v", s)
	}
	checkSendsAway(k, old)
	if resp := at[kmsg.Response](k, old, fetchOrders(1, 0)); !refusedWith(resp, errorcode.NotLeaderOrFollower) {
		t.Errorf("a new Fetch gets %+v", resp)
	}
	disks[old].resume()
	until(t, "the node serves again", func() bool { return b.Health() == nil })
}

// testHangingIdleLeader: a leader whose disk hangs is replaced although no request reaches its Raft log.
func testHangingIdleLeader(t *testing.T) {
	k, disks := bedWithDisks(t)
	old := k.inSync()
	disks[old].hang("")
	until(t, "another node leads", func() bool { return k.leader() != old })
}

func nearbyFetch(k *bed, id int32, topic string) *kmsg.FetchRequest {
	req := fetchOrders(1, 0)
	req.Rack, req.Topics[0].Topic = k.running[id].options.Rack, topic
	return req
}

// testHangingFollower: a follower whose Raft log works and whose store hangs stops serving its rack, and the
// leader stops naming it.
func testHangingFollower(t *testing.T) {
	k, disks := bedWithDisks(t)
	stuck := k.follower(k.inSync())
	disks[stuck].hang("late-0")
	atTheLeader[kmsg.Response](k, createTopicRequest("late"))
	until(t, "the node blames its store", healthHas(k.running[stuck], "its store to apply"))
	resp := at[*kmsg.FetchResponse](k, stuck, nearbyFetch(k, stuck, "orders"))
	if !refusedWith(resp, errorcode.NotLeaderOrFollower) {
		t.Fatalf("a Fetch gets %+v", resp)
	}
	if to := resp.Topics[0].Partitions[0].PreferredReadReplica; to < 0 || to == stuck {
		t.Errorf("the consumer is sent to node %d, want the leader", to)
	}
	until(t, "the leader serves the rack", func() bool {
		return atTheLeader[*kmsg.FetchResponse](k, nearbyFetch(k, stuck, "orders")).Topics[0].Partitions[0].PreferredReadReplica == -1
	})
}

// testHangingPromotion: a node that is elected while its store hangs hands the lead on.
func testHangingPromotion(t *testing.T) {
	k, disks := bedWithDisks(t)
	leader := k.inSync()
	stuck := k.follower(leader)
	disks[stuck].hang("late-0")
	atTheLeader[kmsg.Response](k, createTopicRequest("late"))
	if err := k.running[leader].Node().Transfer(t.Context(), stuck); err != nil {
		t.Skipf("the machine is so slow that the node was out of sync first: %v", err)
	}
	if resp := atTheLeader[kmsg.Response](k, produceOrders(zeros(t, batch.Plain, 10))); !hasCode(resp, errorcode.None) {
		t.Errorf("Produce gets %+v", resp)
	}
}

// testHangingSegment: a leader whose Raft log works hands the lead over when an append is blocked in a segment.
func testHangingSegment(t *testing.T) {
	k, disks := bedWithDisks(t)
	old := k.inSync()
	disks[old].hang("orders-0")
	conn, produce := newPipeline(t, k.running[old]), produceOrders(zeros(t, batch.Plain, 900<<10)) // too large for the write buffer
	conn.post(produce)
	until(t, "another node leads", func() bool { return k.leader() != old })
}

// TestCluster_FollowerAwaitsNewTopic: the leader names a follower as soon as that has an entry in its Raft
// log. A Fetch that arrives before the store has the topic must wait, not go back to the leader.
func TestCluster_FollowerAwaitsNewTopic(t *testing.T) {
	t.Parallel()
	k, disks := bedWithDisks(t)
	slow := k.follower(k.inSync())
	disks[slow].hang("late-0")
	atTheLeader[kmsg.Response](k, createTopicRequest("late"))
	until(t, "the follower creates the topic", disks[slow].blocked.Load)
	conn, fetch := newPipeline(t, k.running[slow]), nearbyFetch(k, slow, "late")
	conn.post(fetch)
	time.AfterFunc(200*time.Millisecond, disks[slow].resume)
	if resp := responseTo[*kmsg.FetchResponse](conn, fetch); resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Errorf("got %+v", resp)
	}
}

// guardedBed has a super user "admin" in its options, and a stored user "alice" with the password "apples"
// who may read "orders" and describe the cluster.
type guardedBed struct{ *bed }

func newGuardedBed(t *testing.T) guardedBed {
	k := guardedBed{newBed(t, Options{Listeners: []Listener{{SASL: []string{MechanismPlain, MechanismSCRAM256}}},
		Users: map[string]string{"admin": "secret"}, Access: AccessOptions{Enforce: true, SuperUsers: []string{"User:admin"}}})}
	k.setPassword("apples")
	k.administer(func(root *kadm.Client) error {
		done, err := root.CreateACLs(t.Context(), alicesACLs())
		for _, one := range done {
			err = errors.Join(err, one.Err)
		}
		return err
	})
	return k
}

func alicesACLs() *kadm.ACLBuilder {
	return kadm.NewACLs().Allow("User:alice").AllowHosts("127.0.0.1").Topics("orders").Clusters().
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll)
}

// administer repeats a change at the leader until it succeeds.
func (k guardedBed) administer(change func(*kadm.Client) error) {
	until(k.t, "the change is made", func() bool {
		client := k.client(kgo.SeedBrokers(k.running[k.leader()].Addr()), kgo.SASL(plain.Auth{User: "admin", Pass: "secret"}.AsMechanism()))
		defer client.Close()
		return change(kadm.NewClient(client)) == nil
	})
}

func (k guardedBed) setPassword(password string) {
	k.administer(func(root *kadm.Client) error {
		done, err := root.AlterUserSCRAMs(k.t.Context(), nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}})
		return errors.Join(err, done.Error())
	})
}

func (k guardedBed) revoke() {
	k.administer(func(root *kadm.Client) error {
		done, err := root.DeleteACLs(k.t.Context(), alicesACLs())
		for _, one := range done {
			err = errors.Join(err, one.Err)
		}
		return err
	})
}

var errHungUp = errors.New("the node has closed the connection")

// authenticate sends the first message of a mechanism on a new connection.
func (k guardedBed) authenticate(id int32, mechanism, message string) (*pipeline, error) {
	conn := newPipeline(k.t, k.running[id])
	roundTrip[kmsg.Response](conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism})
	req := &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte(message)}
	conn.post(req)
	resp, err := conn.receive(req)
	if err != nil {
		return conn, errHungUp
	}
	return conn, kerr.ErrorForCode(resp.(*kmsg.SASLAuthenticateResponse).ErrorCode)
}

func (k guardedBed) logIn(id int32, user, password string) (*pipeline, error) {
	return k.authenticate(id, MechanismPlain, "\x00"+user+"\x00"+password)
}

// session waits until a node accepts a password, which it must never refuse.
func (k guardedBed) session(id int32, user, password string) (conn *pipeline) {
	until(k.t, "the user is authenticated", func() bool {
		var err error
		if conn, err = k.logIn(id, user, password); err != nil && err != errHungUp {
			k.t.Fatalf("node %d answers the password of %s with %v", id, user, err)
		}
		return err == nil
	})
	return conn
}

func quorumRequest() *kmsg.DescribeQuorumRequest {
	return &kmsg.DescribeQuorumRequest{Version: 2, Topics: []kmsg.DescribeQuorumRequestTopic{{Topic: member.MetadataTopic,
		Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}}
}

// checkUndecided checks that a node decides on no stored password, and still shows its status to a user of
// its options. The password of alice was "apples", and is "pears".
func (k guardedBed) checkUndecided(id int32) {
	for _, x := range [][2]string{{MechanismPlain, "\x00alice\x00apples"}, {MechanismPlain, "\x00alice\x00pears"}, {MechanismSCRAM256, "n,,n=alice,r=nonce"}} {
		if _, err := k.authenticate(id, x[0], x[1]); err != errHungUp {
			k.t.Errorf("%q: got %v, want a closed connection", x, err)
		}
	}
	if _, err := k.logIn(id, "admin", "wrong"); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		k.t.Errorf("a wrong password for a user of the options: %v", err)
	}
	if resp := roundTrip[*kmsg.DescribeQuorumResponse](k.session(id, "admin", "secret"), quorumRequest()); resp.ErrorCode != 0 || len(resp.Nodes) != 3 {
		k.t.Errorf("the status is %+v", resp)
	}
}

// testRightsWhenCutOff: a node that hears no other one stops using its ACLs on existing connections, and
// decides on no password.
func testRightsWhenCutOff(leads bool) func(*testing.T) {
	return func(t *testing.T) {
		k := newGuardedBed(t)
		cut := k.inSync()
		if !leads {
			cut = k.follower(cut)
		}
		requests := []kmsg.Request{nearbyFetch(k.bed, cut, "orders"), metadataOfTopic("orders"), &kmsg.MetadataRequest{Version: 12}, quorumRequest(),
			&kmsg.DescribeLogDirsRequest{Version: 4}}
		var conns []*pipeline
		for range requests {
			conns = append(conns, k.session(cut, "alice", "apples"))
		}
		k.ports[cut].deaf.Store(true)
		k.revoke()
		revoked := time.Now()
		k.setPassword("pears")
		time.Sleep(time.Until(revoked.Add(3 * time.Second))) // the documented limit
		for i, req := range requests {
			conns[i].post(req)
		}
		for i, req := range requests {
			resp, err := conns[i].receive(req)
			m, _ := resp.(*kmsg.MetadataResponse)
			if forwarded := m != nil && m.ControllerID >= 0; err == nil && !forwarded && (!refusedWith(resp, passing...) || m != nil && len(m.Topics[0].Partitions) > 0) {
				t.Errorf("%s gets %+v", kmsg.NameForKey(req.Key()), resp)
			}
		}
		k.checkUndecided(cut)
		k.ports[cut].deaf.Store(false)
		k.session(cut, "alice", "pears")
	}
}

// testRightsAfterRestart: a node that has missed a change of a password starts while the others are down.
func testRightsAfterRestart(t *testing.T) {
	k := newGuardedBed(t)
	late := k.follower(k.inSync())
	k.session(late, "alice", "apples")
	k.kill(late)
	k.setPassword("pears")
	for id := range k.running {
		k.kill(id)
	}
	k.start(late)
	k.checkUndecided(late)
	conn, req := k.session(late, "admin", "secret"), metadataOfTopic("orders")
	if conn.post(req); !conn.isClosed(req) {
		t.Error("the node knows the address of no other one, and answers Metadata")
	}
	k.start(late%3 + 1)
	k.session(late, "alice", "pears")
	if _, err := k.logIn(late, "alice", "apples"); err == nil {
		t.Error("the old password works")
	}
}

// TestCluster_NewPasswordAtOnce: every node takes a password as soon as its change is acknowledged.
func TestCluster_NewPasswordAtOnce(t *testing.T) {
	t.Parallel()
	k := newGuardedBed(t)
	follower := k.follower(k.inSync())
	conn := newPipeline(t, k.running[follower])
	roundTrip[kmsg.Response](conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: MechanismPlain})
	k.ports[follower].deaf.Store(true)
	k.setPassword("pears")
	req := &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("\x00alice\x00pears")}
	conn.post(req)
	time.AfterFunc(100*time.Millisecond, func() { k.ports[follower].deaf.Store(false) })
	if resp, err := conn.receive(req); err == nil && !hasCode(resp, errorcode.None) {
		t.Errorf("got %+v", resp)
	}
}

// TestFetch_RightLostDuringWait: a Fetch that waits gets no record that was written after the user lost the right.
func TestFetch_RightLostDuringWait(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{Access: AccessOptions{Enforce: true, AllowWithoutRule: true}}, 1)
	conn, fetch := newPipeline(t, b), fetchOrders(1, time.Hour)
	conn.post(fetch)
	until(t, "the Fetch waits", func() bool { return b.Store().Metrics().FetchWaits > 0 })
	roundTrip[kmsg.Response](newPipeline(t, b), &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceTypeTopic,
		ResourceName: "orders", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: anonymous, Host: "*",
		Operation: kmsg.ACLOperationWrite, PermissionType: kmsg.ACLPermissionTypeAllow}}})
	if _, err := b.Store().Append(t.Context(), oncelog.TopicPartition{Topic: "orders"}, zeros(t, batch.Plain, 10), oncelog.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	if p := responseTo[*kmsg.FetchResponse](conn, fetch).Topics[0].Partitions[0]; p.ErrorCode != errorcode.TopicDenied || len(p.RecordBatches) > 0 {
		t.Errorf("got %+v", p)
	}
}
