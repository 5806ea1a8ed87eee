package broker

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/test/sample"
)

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
