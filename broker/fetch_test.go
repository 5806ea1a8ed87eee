package broker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/fetchsession"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/chance"
	"github.com/oncelog/oncelog/internal/tier/membucket"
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

// historyTopic keeps about one segment on the disk.
var historyTopic = oncelog.TopicConfig{Partitions: 2, Cleanup: oncelog.CleanupDelete, SegmentBytes: 1000, Tiered: true, LocalRetentionBytes: 1000}

func tieredOptions(b *membucket.Bucket) Options {
	return Options{Store: oncelog.Options{Tier: oncelog.TierOptions{Bucket: b, Interval: 20 * time.Millisecond, RestorePointInterval: -1}}}
}

// writeHistory writes six transactions of five records to the first partition of "history", and aborts
// every second one. Each spans two segments. The record at an offset has the timestamp 1000 + offset.
func writeHistory(t *testing.T, s *oncelog.Store) (committed []string) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	p, err := s.NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "writer"})
	must(err)
	for i := range int64(6) {
		tx, err := p.Begin(ctx)
		must(err)
		for offset := 6 * i; offset < 6*i+5; offset++ {
			value := fmt.Sprintf("%0200d", offset)
			_, err = tx.SendTo(ctx, oncelog.TopicPartition{Topic: "history"}, oncelog.Message{Value: []byte(value), Timestamp: time.UnixMilli(1000 + offset)})
			must(err)
			if must(p.Flush(ctx)); i%2 == 1 {
				committed = append(committed, value)
			}
		}
		if i%2 == 1 {
			must(tx.Commit(ctx))
		} else {
			must(tx.Abort(ctx))
		}
	}
	must(p.Close(ctx))
	return committed
}

// awaitOffload waits until a store has only the last offsets of the history on its disk.
func awaitOffload(t *testing.T, s *oncelog.Store) {
	until(t, "the segments have left the disk", func() bool {
		p, err := s.Find(oncelog.TopicPartition{Topic: "history"})
		return err == nil && p.Tier().LocalStart >= 24
	})
}

// checkHistory reads the committed records with a client.
func checkHistory(t *testing.T, client *kgo.Client, want []string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var got []string
	for len(got) < len(want) {
		fetched := client.PollFetches(ctx)
		if err := fetched.Err(); err != nil {
			t.Fatal(err)
		}
		fetched.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func startHistory(t *testing.T) (*Broker, *membucket.Bucket, []string) {
	remote := membucket.New()
	b, err := Start("", tieredOptions(remote))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close(context.Background()) })
	if err := b.Store().CreateTopic(t.Context(), "history", historyTopic); err != nil {
		t.Fatal(err)
	}
	committed := writeHistory(t, b.Store())
	awaitOffload(t, b.Store())
	return b, remote, committed
}

// listHistory returns a request with a timestamp for each partition of the history.
func listHistory(timeout time.Duration, timestamps ...int64) *kmsg.ListOffsetsRequest {
	req := &kmsg.ListOffsetsRequest{Version: 11, ReplicaID: -1, TimeoutMillis: int32(timeout.Milliseconds()), Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "history"}}}
	for i, ms := range timestamps {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: int32(i), CurrentLeaderEpoch: -1, Timestamp: ms})
	}
	return req
}

// fetchHistory returns a request for the first records of so many partitions of the history.
func fetchHistory(partitions int32, wait time.Duration) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxWaitMillis, req.MinBytes, req.Topics = 12, int32(wait.Milliseconds()), 1, []kmsg.FetchRequestTopic{{Topic: "history"}}
	for i := range partitions {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes = i, 1<<20
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return req
}

func TestTier_ClientsNoticeNothing(t *testing.T) {
	t.Parallel()
	b, remote, committed := startHistory(t)
	p := newPipeline(t, b)
	list := func(timestamps ...int64) []kmsg.ListOffsetsResponseTopicPartition {
		return roundTrip[*kmsg.ListOffsetsResponse](p, listHistory(time.Minute, timestamps...)).Topics[0].Partitions
	}
	// The marker at offset 5 is the first record with a later timestamp than the first transaction.
	for ms, want := range map[int64]int64{earliest: 0, latest: 36, 0: 0, 1003: 3, 1010: 5} {
		if a := list(ms)[0]; a.ErrorCode != 0 || a.Offset != want || a.LeaderEpoch != 0 {
			t.Errorf("timestamp %d: got %+v, want offset %d", ms, a, want)
		}
	}
	local, tiered := list(earliestLocal, earliestLocal), list(latestTiered, latestTiered)
	if local[0].Offset < 24 || tiered[0].Offset < local[0].Offset-1 || tiered[0].Offset > 35 || local[1].Offset != 0 || tiered[1].Offset != -1 {
		t.Errorf("the first local offsets are %+v, and the last tiered ones %+v", local, tiered)
	}
	if pending := list(firstPending, firstPending); pending[0].Offset <= tiered[0].Offset || pending[0].Offset > 36 || pending[1].Offset != 0 {
		t.Errorf("the first offsets to upload are %+v, after the tiered ones %+v", pending, tiered)
	}
	if !slices.ContainsFunc(remote.Names(), func(name string) bool { return strings.Contains(name, fmt.Sprintf("%d-", tiered[0].Offset+1)) }) {
		t.Errorf("no object ends after offset %d: %q", tiered[0].Offset, remote.Names())
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("history"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	checkHistory(t, client, committed)
}

// TestTier_FailingBucket: the other partition is answered while the bucket hangs, and errors have codes
// after which clients try again.
func TestTier_FailingBucket(t *testing.T) {
	t.Parallel()
	b, remote, _ := startHistory(t)
	p, hold := newPipeline(t, b), make(chan struct{})
	producer, err := b.Store().NewProducer(t.Context(), oncelog.ProducerOptions{})
	if err == nil {
		_, err = producer.SendTo(t.Context(), oncelog.TopicPartition{Topic: "history", Index: 1}, oncelog.Message{})
	}
	if err != nil || producer.Close(t.Context()) != nil {
		t.Fatal(err)
	}
	remote.SetFaults(func(membucket.Request) membucket.Fault {
		return membucket.Fault{Hold: hold, Err: membucket.ErrInjected}
	})
	got := roundTrip[*kmsg.FetchResponse](p, fetchHistory(2, time.Hour)).Topics[0].Partitions
	if got[0].ErrorCode != 0 || len(got[0].RecordBatches) > 0 || got[0].HighWatermark != 36 || len(got[1].RecordBatches) == 0 {
		t.Errorf("a fetch of both partitions gets %+v", got)
	}
	if a := roundTrip[*kmsg.FetchResponse](p, fetchHistory(1, 10*time.Millisecond)).Topics[0].Partitions[0]; a.ErrorCode != 0 || len(a.RecordBatches) > 0 {
		t.Errorf("a fetch whose wait runs out gets %+v", a)
	}
	listed := roundTrip[*kmsg.ListOffsetsResponse](p, listHistory(10*time.Millisecond, 0, 0)).Topics[0].Partitions
	if listed[0].ErrorCode != errorcode.RequestTimedOut || listed[0].Offset != -1 || listed[1].ErrorCode != 0 || listed[1].Offset != 0 {
		t.Errorf("a search in both partitions gets %+v", listed)
	}
	close(hold)
	if a := roundTrip[*kmsg.FetchResponse](p, fetchHistory(1, time.Hour)).Topics[0].Partitions[0]; a.ErrorCode != errorcode.StorageError {
		t.Errorf("a fetch from a bucket that fails gets %+v", a)
	}
	for _, name := range remote.Names() {
		if strings.HasSuffix(name, ".log") {
			remote.Remove(name)
		}
	}
	remote.SetFaults(nil)
	if a := roundTrip[*kmsg.FetchResponse](p, fetchHistory(1, time.Hour)).Topics[0].Partitions[0]; a.ErrorCode != errorcode.StorageError {
		t.Errorf("a fetch of a missing object gets %+v", a)
	}
}

// TestCluster_FollowerReadsBucket: a follower serves the history to a consumer in its rack, and a new
// leader knows the leader epoch of offsets that are only in the bucket.
func TestCluster_FollowerReadsBucket(t *testing.T) {
	t.Parallel()
	k := newBed(t, tieredOptions(membucket.New()))
	until(t, "the topic is made", func() bool {
		return k.running[k.inSync()].Store().CreateTopic(t.Context(), "history", historyTopic) == nil
	})
	leader := k.inSync()
	committed := writeHistory(t, k.running[leader].Store())
	epoch, near := k.running[leader].role().term, k.follower(leader)
	for _, b := range k.running {
		awaitOffload(t, b.Store())
	}
	checkHistory(t, k.client(kgo.ConsumeTopics("history"), kgo.Rack(fmt.Sprint("rack", near)), kgo.FetchIsolationLevel(kgo.ReadCommitted())), committed)
	if k.running[near].Store().Metrics().Tier.Reads == 0 {
		t.Error("the follower has not read the bucket")
	}
	k.kill(leader)
	if a := atTheLeader[*kmsg.ListOffsetsResponse](k, listHistory(time.Minute, 1003)).Topics[0].Partitions[0]; a.ErrorCode != 0 || a.Offset != 3 || a.LeaderEpoch != epoch {
		t.Errorf("the new leader finds %+v, want offset 3 in epoch %d", a, epoch)
	}
}

// BenchmarkFetch_Waiting has many connections whose fetches wait at the end of a partition of their
// own, and are woken by an append. Its mutex and block profiles show what connections share.
func BenchmarkFetch_Waiting(b *testing.B) {
	broker, err := Start(b.TempDir(), Options{Store: oncelog.Options{Durability: oncelog.DurabilityOS}})
	if err != nil {
		b.Fatal(err)
	}
	defer broker.Close(b.Context())
	const connections = 32
	if err := broker.Store().CreateTopic(b.Context(), "orders", oncelog.TopicConfig{Partitions: connections}); err != nil {
		b.Fatal(err)
	}
	failed := make(chan error)
	b.ReportAllocs()
	b.ResetTimer()
	for i := range int32(connections) {
		go func() { failed <- followAppends(b, broker, i, b.N/connections) }()
	}
	for range connections {
		if err := <-failed; err != nil {
			b.Error(err)
		}
	}
}

// followAppends posts a fetch, appends a batch and receives it, n times.
func followAppends(b *testing.B, broker *Broker, partition int32, n int) error {
	c, err := net.Dial("tcp", broker.Addr())
	if err != nil {
		return err
	}
	defer c.Close()
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	w.Add(1, nil, make([]byte, 100))
	one, err := w.Finish()
	p, req := &pipeline{Conn: c}, fetchOrders(1, time.Minute)
	asked := &req.Topics[0].Partitions[0]
	for asked.Partition = partition; err == nil && asked.FetchOffset < int64(n); asked.FetchOffset++ {
		if _, err = c.Write(framed(req)); err != nil {
			break
		}
		time.Sleep(50 * time.Microsecond) // the fetch finds nothing
		tp := oncelog.TopicPartition{Topic: "orders", Index: partition}
		if _, err = broker.Store().Append(b.Context(), tp, one, oncelog.AppendOptions{}); err == nil {
			_, err = p.receive(req)
		}
	}
	return err
}
