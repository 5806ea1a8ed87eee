package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/refusal"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/basics/wait"
)

// bed is a cluster of brokers with the numbers 1 and up, in memory and on loopback. Node N is in
// the rack "rackN". It has the topic "orders", with two partitions.
type bed struct {
	t       *testing.T
	options Options
	peers   map[int32]string
	ports   map[int32]*port
	disks   map[int32]*oncelog.MemFS
	running map[int32]*Broker
	adjust  func(id int32, o *Options) // changes the options of a node; may be nil
}

// port is the address of a node for the others. It outlasts the node, and can be deaf.
type port struct {
	net.Listener
	deaf atomic.Bool // what arrives is held back
	life atomic.Pointer[portLife]

	accepted atomic.Int64 // connections
}

// portLife is a port while its node runs.
type portLife struct {
	*port
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *portLife) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return &portConn{c, l}, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *portLife) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

type portConn struct {
	net.Conn
	life *portLife
}

func (c *portConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for c.life.deaf.Load() {
		select {
		case <-c.life.closed:
			return 0, net.ErrClosed
		case <-time.After(5 * time.Millisecond):
		}
	}
	return n, err
}

// addPort gives a node an address and an empty disk.
func (k *bed) addPort(id int32) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() { l.Close() })
	p := &port{Listener: l}
	k.ports[id], k.peers[id], k.disks[id] = p, l.Addr().String(), oncelog.NewMemFS()
	go func() { // ends with the test
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			p.accepted.Add(1)
			if life := p.life.Load(); life != nil {
				select {
				case life.conns <- c:
					continue
				case <-life.closed:
				}
			}
			c.Close()
		}
	}()
}

// emptyBed returns three nodes that do not run yet.
func emptyBed(t *testing.T, o Options) *bed {
	k := &bed{t, o, map[int32]string{}, map[int32]*port{}, map[int32]*oncelog.MemFS{}, map[int32]*Broker{}, nil}
	for id := range int32(3) {
		k.addPort(id + 1)
	}
	t.Cleanup(func() {
		for id := range k.running {
			k.kill(id)
		}
	})
	return k
}

func newBed(t *testing.T, o Options) *bed { return emptyBed(t, o).startAll() }

// startAll starts the nodes, and creates the topic.
func (k *bed) startAll() *bed {
	t := k.t
	for id := range k.peers {
		k.start(id)
	}
	until(t, "the topic is made", func() bool {
		store := k.running[k.inSync()].Store()
		err := store.CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: 2})
		return err == nil || refusal.CodeOf(err) == errorcode.TopicAlreadyExists
	})
	return k
}

func (k *bed) start(id int32) {
	k.t.Helper()
	life := &portLife{port: k.ports[id], conns: make(chan net.Conn), closed: make(chan struct{})}
	life.port.deaf.Store(false)
	life.port.life.Store(life)
	o := k.options
	o.Cluster, o.Rack, o.Store.FS = &cluster.Options{Node: id, Peers: k.peers, Listener: life}, fmt.Sprint("rack", id), k.disks[id]
	if k.adjust != nil {
		k.adjust(id, &o)
	}
	b, err := Start("", o)
	if err != nil {
		k.t.Fatal(err)
	}
	k.running[id] = b
}

// kill stops a node without waiting for anything.
func (k *bed) kill(id int32) {
	_ = k.running[id].Close(wait.Spent()) // it leaves the directory as after a crash
	<-k.running[id].Node().Done()
	delete(k.running, id)
}

// leader waits for a node that serves as the leader.
func (k *bed) leader() (leader int32) {
	k.t.Helper()
	until(k.t, "a node leads", func() bool {
		term := int32(-1)
		for id, b := range k.running {
			if r := b.role(); r.serves() && r.term > term && !k.ports[id].deaf.Load() {
				leader, term = id, r.term
			}
		}
		return term >= 0
	})
	return leader
}

// inSync waits until all nodes that run serve, and know that all do. It returns the leader.
func (k *bed) inSync() (leader int32) {
	k.t.Helper()
	until(k.t, "the nodes are in sync", func() bool {
		leader = k.leader()
		for _, b := range k.running {
			s, r := b.Node().Status(), b.role()
			if s.Leader != leader || r.ending.Err() != nil || !r.isCurrent() || slices.ContainsFunc(s.Members, func(m cluster.MemberStatus) bool {
				return k.running[m.Node] != nil && (!m.InSync || !m.Alive || m.State != "leader" && m.State != "follower")
			}) {
				return false
			}
		}
		return true
	})
	return leader
}

func (k *bed) follower(leader int32) int32 {
	for id := int32(1); ; id++ {
		if id != leader && k.running[id] != nil {
			return id
		}
	}
}

// checks collects what is wrong.
type checks []string

func (c *checks) that(holds bool, format string, args ...any) {
	if !holds {
		*c = append(*c, fmt.Sprintf(format, args...))
	}
}

// inOneTerm reports the failures of check. A slow machine can cause an election, or a node that
// seems to be down, so it reports only what fails three times.
func (k *bed) inOneTerm(check func(c *checks, leader, follower int32)) {
	k.t.Helper()
	var c checks
	for range 3 {
		leader := k.inSync()
		c = nil
		if check(&c, leader, k.follower(leader)); c == nil {
			return
		}
	}
	for _, text := range c {
		k.t.Error(text)
	}
}

// at sends a request to a node, on a new connection.
func at[R kmsg.Response](k *bed, id int32, req kmsg.Request) R {
	k.t.Helper()
	p := newPipeline(k.t, k.running[id])
	defer p.Close()
	return roundTrip[R](p, req)
}

// passing are the codes after which all of Kafka's clients send the same request again.
var passing = []int16{errorcode.LeaderNotAvailable, errorcode.NotLeaderOrFollower, errorcode.RequestTimedOut, errorcode.CoordinatorLoadInProgress,
	errorcode.CoordinatorNotAvailable, errorcode.NotCoordinator, errorcode.NotController, errorcode.ConcurrentTransactions}

// atTheLeader sends a request as a client does: again after a code that passes.
func atTheLeader[R kmsg.Response](k *bed, req kmsg.Request) (resp R) {
	k.t.Helper()
	until(k.t, "the leader answers", func() bool {
		resp = at[R](k, k.leader(), req)
		return !slices.ContainsFunc(passing, func(code int16) bool { return hasCode(resp, code) })
	})
	return resp
}

// client returns a client that knows all nodes.
func (k *bed) client(o ...kgo.Opt) *kgo.Client {
	var seeds []string
	for _, b := range k.running {
		seeds = append(seeds, b.Addr())
	}
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(seeds...), kgo.Dialer(dialPatiently),
		kgo.MetadataMinAge(10 * time.Millisecond)}, o...)...)
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(c.Close)
	return c
}

// dialPatiently reports a refused connection as a timeout, which franz-go retries. Otherwise franz-go
// ends its session with a group if it picks a stopped node twice in a row to ask for the coordinator,
// which no broker can prevent.
func dialPatiently(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	if errors.Is(err, syscall.ECONNREFUSED) {
		err = &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.ETIMEDOUT)}
	}
	return c, err
}

func metadataOfTopic(name string) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
}

func offsetOfGroup(group string) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{Version: 7, Group: group, RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}
}

// pipeline is a connection that sends requests without waiting for their responses.
type pipeline struct {
	net.Conn
	t *testing.T
}

func newPipeline(t *testing.T, b *Broker) *pipeline {
	t.Helper()
	c, err := net.Dial("tcp", b.Addr())
	if err == nil {
		t.Cleanup(func() { c.Close() })
		err = c.SetDeadline(time.Now().Add(2 * time.Minute))
	}
	if err != nil {
		t.Fatal(err)
	}
	return &pipeline{c, t}
}

func framed(requests ...kmsg.Request) (frames []byte) {
	for _, req := range requests {
		frames = append(frames, new(kmsg.RequestFormatter).AppendRequest(nil, req, 1)...)
	}
	return frames
}

// post sends requests in one write.
func (p *pipeline) post(requests ...kmsg.Request) {
	p.t.Helper()
	if _, err := p.Write(framed(requests...)); err != nil {
		p.t.Fatal(err)
	}
}

// receive reads the response to a request.
func (p *pipeline) receive(req kmsg.Request) (kmsg.Response, error) {
	var size [4]byte
	if _, err := io.ReadFull(p, size[:]); err != nil {
		return nil, err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(p, frame); err != nil {
		return nil, err
	}
	resp, body := req.ResponseKind(), frame[4:]
	if resp.IsFlexible() {
		body = body[1:]
	}
	return resp, resp.ReadFrom(body)
}

// responseTo reads the response to a request that was posted.
func responseTo[R kmsg.Response](p *pipeline, req kmsg.Request) R {
	p.t.Helper()
	resp, err := p.receive(req)
	if err != nil {
		p.t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	return resp.(R)
}

// roundTrip sends a request and reads its response.
func roundTrip[R kmsg.Response](p *pipeline, req kmsg.Request) R {
	p.t.Helper()
	p.post(req)
	return responseTo[R](p, req)
}

// withOrders starts a broker that has the topic "orders".
func withOrders(t *testing.T, o Options, partitions int) *Broker {
	t.Helper()
	b := limited(t, o)
	if err := b.Store().CreateTopic(t.Context(), "orders", oncelog.TopicConfig{Partitions: partitions, BatchBytesMax: 16 << 20}); err != nil {
		t.Fatal(err)
	}
	return b
}

// zeros returns a batch with one record of so many zeros.
func zeros(t *testing.T, o batch.BuilderOptions, size int) batch.Batch {
	t.Helper()
	var w batch.Builder
	w.Reset(nil, o)
	w.Add(1, nil, make([]byte, size))
	b, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// produceOrders returns a request with a batch for each of the first partitions of "orders".
func produceOrders(batches ...batch.Batch) *kmsg.ProduceRequest {
	req := &kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: "orders"}}}
	for i, b := range batches {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: b})
	}
	return req
}

// fetchOrders returns a request for the first partitions of "orders", without a session.
func fetchOrders(partitions int, wait time.Duration) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxBytes, req.MaxWaitMillis = 12, 1, 50<<20, int32(wait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "orders"}}
	for i := range int32(partitions) {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes = i, 1<<20
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return req
}

// offsetOfOrders returns a request for an offset of the first partition of "orders", at read_committed.
func offsetOfOrders(timestamp int64) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, IsolationLevel: 1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders",
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}}}}}
}

// commitOrders returns a request that commits an offset of the first partition of "orders".
func commitOrders(group string, offset int64, metadata string) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders",
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, Metadata: &metadata}}}}}
}

func initProducer(id string) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1}
}

// addOrders returns a request that adds the first partitions of "orders" to a transaction.
func addOrders(id string, p batch.Producer, partitions int) *kmsg.AddPartitionsToTxnRequest {
	req := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: id, ProducerID: p.ID, ProducerEpoch: p.Epoch, Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "orders"}}}
	for i := range int32(partitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, i)
	}
	return req
}

// newProducer returns the identity of a new producer with a transactional id.
func (p *pipeline) newProducer(id string) batch.Producer {
	p.t.Helper()
	resp := roundTrip[*kmsg.InitProducerIDResponse](p, initProducer(id))
	if resp.ErrorCode != 0 {
		p.t.Fatalf("InitProducerId has the code %d", resp.ErrorCode)
	}
	return batch.Producer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch}
}

// until waits for a condition.
func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("it is still not true that %s", what)
		}
	}
}
