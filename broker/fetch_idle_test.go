package broker

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/fetchsession"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/chance"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// tailer is a consumer of "orders" that keeps up with all partitions.
type tailer struct {
	*pipeline
	req *kmsg.FetchRequest // names all partitions
	// changed has the partitions that got records in the last response.
	changed []kmsg.FetchRequestTopicPartition
}

// next returns the next request, which in a session names only what has changed.
func (f *tailer) next() *kmsg.FetchRequest {
	req := *f.req
	if req.SessionID != 0 {
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "orders", Partitions: f.changed}}
	}
	return &req
}

// take reads a response, moves on, and returns the size of its records, or -1 if it has an error.
func (f *tailer) take() (bytes int) {
	f.t.Helper()
	resp := responseTo[*kmsg.FetchResponse](f.pipeline, f.req)
	if f.req.SessionEpoch >= 0 {
		f.req.SessionID = resp.SessionID
		f.req.SessionEpoch++
	}
	f.changed = nil
	for _, topic := range resp.Topics {
		for _, a := range topic.Partitions {
			if a.ErrorCode != 0 {
				return -1
			}
			if len(a.RecordBatches) > 0 {
				asked := &f.req.Topics[0].Partitions[a.Partition]
				asked.FetchOffset = a.HighWatermark
				f.changed = append(f.changed, *asked)
				bytes += len(a.RecordBatches)
			}
		}
	}
	return bytes
}

// postAndWait sends a Fetch, and returns when it waits for records or has been answered. It can also return
// earlier, because the broker may count the bytes of the previous response late.
func postAndWait(p *pipeline, b *Broker, req *kmsg.FetchRequest) {
	p.t.Helper()
	waits, sent := b.Store().Metrics().FetchWaits, b.sent.Load()
	p.post(req)
	until(p.t, "the Fetch waits", func() bool { return b.Store().Metrics().FetchWaits > waits || b.sent.Load() > sent })
}

func appendOrder(t *testing.T, b *Broker, partition int32) {
	t.Helper()
	tp := oncelog.TopicPartition{Topic: "orders", Index: partition}
	if _, err := b.Store().Append(t.Context(), tp, zeros(t, batch.Plain, 100), oncelog.AppendOptions{}); err != nil {
		t.Error(err)
	}
}

// checkIdleCost passes records from a leader to consumers of another node, or of the same one. Each check and each read
// of a partition looks it up in the catalog, so there must be fewer lookups than partitions. The catalog counts them
// only with the build tag invariants.
func checkIdleCost(t *testing.T, c *checks, leader, node *Broker) {
	const partitions = 100
	records := zeros(t, batch.Plain, 100)
	for variant := range 8 {
		req, batches := fetchOrders(partitions, 0), 1+2*(variant&1)
		req.IsolationLevel, req.SessionEpoch, req.Rack = int8(variant>>1&1), int32(variant>>2)-1, node.options.Rack
		for i := range req.Topics[0].Partitions {
			req.Topics[0].Partitions[i].CurrentLeaderEpoch = max(leader.role().term, 0)
		}
		f := &tailer{pipeline: newPipeline(t, node), req: req}
		f.post(f.next())
		f.take()
		f.post(f.next())
		f.take()
		req.MaxWaitMillis, req.MinBytes = 60_000, int32(batches*len(records))
		before := node.role().catalog().Lookups()
		for round := range 2 {
			postAndWait(f.pipeline, node, f.next())
			for i := range batches {
				tp := oncelog.TopicPartition{Topic: "orders", Index: int32(round + i/2)}
				_, err := leader.Store().Append(t.Context(), tp, records, oncelog.AppendOptions{})
				c.that(err == nil, "variant %d: %v", variant, err)
			}
			got := f.take()
			c.that(got == batches*len(records), "variant %d: got %d bytes, want %d", variant, got, batches*len(records))
			if *c != nil {
				return
			}
		}
		lookups := node.role().catalog().Lookups() - before
		c.that(lookups < partitions, "variant %d: two fetches of %d partitions have looked up %d", variant, partitions, lookups)
	}
}

// TestFetch_IdlePartitionsCostNothing counts the work of fetches with and without a session, at both isolation levels,
// and for one batch and for three.
func TestFetch_IdlePartitionsCostNothing(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{}, 100)
	var c checks
	checkIdleCost(t, &c, b, b)
	for _, text := range c {
		t.Error(text)
	}
}

// TestCluster_IdlePartitions: they cost nothing at the leader and at a follower, and still send the client to the node
// where it has to read.
func TestCluster_IdlePartitions(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	if err := k.running[k.inSync()].Store().AddPartitions(t.Context(), "orders", 100); err != nil {
		t.Fatal(err)
	}
	k.inOneTerm(func(c *checks, leader, follower int32) {
		atLeader, atFollower := newPipeline(t, k.running[leader]), newPipeline(t, k.running[follower])
		plain, near := fetchOrders(2, 0), fetchOrders(2, 0)
		near.Rack = fmt.Sprint("rack", follower)
		roundTrip[kmsg.Response](atLeader, plain)
		a := roundTrip[*kmsg.FetchResponse](atLeader, near).Topics[0].Partitions[1]
		c.that(a.PreferredReadReplica == follower, "the leader answers %+v", a)
		roundTrip[kmsg.Response](atFollower, near)
		a = roundTrip[*kmsg.FetchResponse](atFollower, plain).Topics[0].Partitions[1]
		c.that(a.ErrorCode == errorcode.NotLeaderOrFollower && a.Partition == 1, "the follower answers %+v", a)
		checkIdleCost(t, c, k.running[leader], k.running[follower])
		checkIdleCost(t, c, k.running[leader], k.running[leader])
	})
}

// disturbance changes a partition of "orders", or what a client may do with it.
type disturbance struct {
	t        *testing.T
	b        *Broker
	failing  *atomic.Bool // makes the syncs of "orders" fail
	producer *oncelog.Producer
	txn      *oncelog.Txn
	denied   bool
}

const disturbedPartitions = 24

func (d *disturbance) apply(r *rand.Rand) error {
	ctx, store := d.t.Context(), d.b.Store()
	tp := oncelog.TopicPartition{Topic: "orders", Index: r.Int32N(disturbedPartitions)}
	switch kind := r.IntN(20); {
	case kind < 4:
		appendOrder(d.t, d.b, tp.Index)
	case kind < 8:
		return d.stepTransaction(tp)
	case kind < 10:
		return store.DeleteRecords(ctx, []oncelog.Deletion{{Partition: tp, Below: -1}})[0].Err
	case kind == 10:
		l, err := owner.Inside(store).Log(tp)
		if err != nil {
			return err
		}
		return l.BeginEpoch(max(l.EpochFor(1<<60), 0) + 1)
	case kind == 11 || d.denied:
		d.toggleACL()
	case kind == 12 && d.txn == nil:
		return errors.Join(store.DeleteTopic(ctx, "orders"), store.CreateTopic(ctx, "orders", oncelog.TopicConfig{Partitions: disturbedPartitions}))
	case kind == 13 && d.txn == nil:
		d.failing.Store(true)
		_, err := store.Append(ctx, tp, zeros(d.t, batch.Plain, 100), oncelog.AppendOptions{})
		d.failing.Store(false)
		if err == nil {
			return errors.New("the append has not failed")
		}
		return store.Reopen(ctx, tp)
	}
	return nil
}

// stepTransaction begins a transaction with one record, or commits the ongoing one.
func (d *disturbance) stepTransaction(tp oncelog.TopicPartition) (err error) {
	ctx := d.t.Context()
	if d.txn != nil {
		defer func() { d.txn = nil }()
		return errors.Join(d.txn.Commit(ctx), d.producer.Close(ctx))
	}
	if d.producer, err = d.b.Store().NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "billing"}); err != nil {
		return err
	}
	if d.txn, err = d.producer.Begin(ctx); err != nil {
		return err
	}
	_, err = d.txn.SendTo(ctx, tp, oncelog.Message{Value: []byte("apples")})
	return errors.Join(err, d.producer.Flush(ctx))
}

// toggleACL takes the right to read away, or gives it back.
func (d *disturbance) toggleACL() {
	var req kmsg.Request = &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "orders", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: anonymous, Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeDeny}}}
	if d.denied {
		req = &kmsg.DeleteACLsRequest{Version: 3, Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceTypeAny,
			ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}}
	}
	roundTrip[kmsg.Response](newPipeline(d.t, d.b), req)
	d.denied = !d.denied
}

// TestFetch_IdlePartitionsFollowChanges: whatever happens between its fetches, a connection gets the response that a
// new connection gets.
func TestFetch_IdlePartitionsFollowChanges(t *testing.T) {
	t.Parallel()
	seed := chance.Source(t).Uint64()
	r, failing := rand.New(rand.NewPCG(seed, 0)), new(atomic.Bool)
	disk := faultfs.New(oncelog.NewMemFS(), faultfs.Plan{Faults: []faultfs.Fault{{
		Kinds: []faultfs.Kind{faultfs.Sync}, Forever: true,
		Match: func(op faultfs.Op) bool { return failing.Load() && strings.Contains(op.Name, "orders") },
	}}})
	o := Options{Store: oncelog.Options{Direct: true, FS: disk}, Access: AccessOptions{Enforce: true, AllowWithoutRule: true}}
	b := withOrders(t, o, disturbedPartitions)
	d, old, req := &disturbance{t: t, b: b, failing: failing}, newPipeline(t, b), fetchOrders(disturbedPartitions, 0)
	all := req.Topics[0].Partitions
	for step := range 300 {
		if err := d.apply(r); err != nil {
			t.Fatalf("seed %d, step %d: %v", seed, step, err)
		}
		switch r.IntN(20) {
		case 0:
			req.IsolationLevel = 1 - req.IsolationLevel
		case 1:
			req.Version = 12 + 13 - req.Version
		case 2, 3:
			topic, _ := b.Store().Topic("orders")
			req.Topics[0].TopicID = topic.ID
		case 4, 5:
			all[0].CurrentLeaderEpoch, all[1].LastFetchedEpoch = r.Int32N(2)-1, r.Int32N(2)-1
		}
		r.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
		req.Topics[0].Partitions = all[:max(1+r.IntN(len(all)), r.IntN(2)*(len(all)-2))]
		fresh := newPipeline(t, b)
		got, want := roundTrip[*kmsg.FetchResponse](old, req), roundTrip[*kmsg.FetchResponse](fresh, req)
		fresh.Close()
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d, step %d:\ngot  %+v\nwant %+v", seed, step, got, want)
		}
		for i, a := range got.Topics[0].Partitions {
			all[i].FetchOffset = max([]int64{a.HighWatermark, a.LastStableOffset}[req.IsolationLevel], 0)
		}
	}
}

// TestFetch_NoWakeUpIsLost: records end a wait whenever they arrive, also after their partition was left out of some
// requests, and while the list of the connection expires.
func TestFetch_NoWakeUpIsLost(t *testing.T) {
	t.Parallel()
	const partitions = 40
	b := withOrders(t, Options{Store: oncelog.Options{Durability: oncelog.DurabilityOS}}, partitions)
	p, r, batchBytes := newPipeline(t, b), rand.New(rand.NewPCG(1, 2)), len(zeros(t, batch.Plain, 100))
	req := fetchOrders(partitions, time.Hour)
	all := req.Topics[0].Partitions
	for round := range 300 {
		r.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
		named, batches := all[:3+r.IntN(partitions-3)], 1+r.IntN(3)
		req.Topics[0].Partitions, req.MinBytes = named, int32(batches*batchBytes)
		if round%2 == 0 {
			p.post(req)
		} else {
			postAndWait(p, b, req)
		}
		if round%50 < 2 {
			b.expireWatchlists(time.Now().Add(time.Hour))
		}
		appendOrder(t, b, all[partitions-1].Partition) // It is not named.
		all[partitions-1].FetchOffset++
		for range batches {
			appendOrder(t, b, named[r.IntN(3)].Partition)
		}
		bytes := 0
		for i, a := range responseTo[*kmsg.FetchResponse](p, req).Topics[0].Partitions {
			named[i].FetchOffset = a.HighWatermark
			bytes += len(a.RecordBatches)
		}
		if bytes != batches*batchBytes {
			t.Fatalf("round %d: got %d bytes, want %d", round, bytes, batches*batchBytes)
		}
	}
}

// TestFetch_TopicDeletedDuringWait: the deletion ends the wait of idle partitions, however many bytes it lacks.
func TestFetch_TopicDeletedDuringWait(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	p, req := newPipeline(t, b), fetchOrders(1, 0)
	topic, _ := b.Store().Topic("orders")
	req.Version, req.Topics[0].TopicID, req.MinBytes = fetchByID, topic.ID, 1000
	roundTrip[kmsg.Response](p, req)
	req.MaxWaitMillis = 3_600_000
	waits := b.Store().Metrics().FetchWaits
	p.post(req)
	until(t, "the Fetch waits", func() bool { return b.Store().Metrics().FetchWaits > waits })
	if err := b.Store().DeleteTopic(t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}
	during, after := responseTo[*kmsg.FetchResponse](p, req), roundTrip[*kmsg.FetchResponse](p, req)
	codes := []int16{during.Topics[0].Partitions[0].ErrorCode, after.Topics[0].Partitions[0].ErrorCode}
	if want := []int16{errorcode.UnknownTopicOrPartition, errorcode.UnknownTopicID}; !slices.Equal(codes, want) {
		t.Errorf("the codes are %v, want %v", codes, want)
	}
}

// TestWatchlist_Memory: what a connection keeps between fetches is charged, and given back when it is not used, when
// memory gets short, and when the connection ends.
func TestWatchlist_Memory(t *testing.T) {
	t.Parallel()
	b := withOrders(t, smallMemory, 50)
	p, req, others := newPipeline(t, b), fetchOrders(50, 0), b.waitMemory.Claim(0)
	check := func(when string, want bool) {
		t.Helper()
		if kept := b.waitMemory.Used() - others.Held(); (kept > 50*200) != want || (kept > 0) != want {
			t.Errorf("%s, the connection keeps %d bytes", when, kept)
		}
	}
	roundTrip[kmsg.Response](p, req)
	b.reclaimOnce(time.Now().Add(time.Second), 0)
	check("with enough memory", true)
	b.reclaimOnce(time.Now().Add(fetchsession.IdleMax+time.Second), 0)
	check("after a long time", false)

	roundTrip[kmsg.Response](p, req)
	others.TryTake(b.waitMemory.Max() / 2)
	b.reclaimOnce(time.Now().Add(time.Second), 0)
	check("when memory is short", false)
	others.TryTake(b.waitMemory.Room())
	roundTrip[kmsg.Response](p, req)
	check("when memory is full", false)

	others.Close()
	roundTrip[kmsg.Response](p, req)
	p.Close()
	until(t, "the connection has ended", func() bool { return b.Metrics().Connections == 0 })
	check("after its end", false)
}
