package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/share"
	"github.com/oncelog/oncelog/internal/store/grouprecord"
)

func alterOrders(group string, offset int64) *kmsg.AlterShareGroupOffsetsRequest {
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic: "orders", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: offset}}}}}
}

func forgetTopic(group, topic string) *kmsg.DeleteShareGroupOffsetsRequest {
	return &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}}
}

// wantCode sends a request whose response must have this error code and no other. 0 stands for none.
func (p *pipeline) wantCode(req kmsg.Request, want int16) {
	p.t.Helper()
	resp := roundTrip[kmsg.Response](p, req)
	if want == 0 && !succeeded(resp) || want != 0 && !refusedWith(resp, want) {
		p.t.Errorf("%s: got %+v, want the code %d", kmsg.NameForKey(req.Key()), resp, want)
	}
}

func succeeded(resp kmsg.Response) bool {
	failed := false
	eachCode(resp, func(code *int16, _ **string) { failed = failed || *code != 0 })
	return !failed
}

// TestShareGroup_Administration follows a group from its first member to its deletion, with the codes of Kafka 4.4.
func TestShareGroup_Administration(t *testing.T) {
	b := withQueue(t, Options{}, 1)
	enqueue(t, b, 0, 10, 10)
	p := newPipeline(t, b)
	describe, remove := &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{"queue"}}, &kmsg.DeleteGroupsRequest{Groups: []string{"queue"}}
	wantProgress := func(want string) {
		t.Helper()
		if got := progressOf(p); got != want {
			t.Errorf("the progress is %q, want %q", got, want)
		}
	}
	p.wantCode(describe, 69)
	p.wantCode(forgetTopic("queue", "orders"), 69)
	w := newWorker(t, b, "one")
	wantProgress("orders-0 at -1 lags -1")
	w.want(w.request(3, 0), "0-2#1")
	w.want(w.acknowledgement(ackOf(0, 1, ackAccept)), "")
	wantProgress("orders-0 at 2 lags 8")

	g := roundTrip[*kmsg.ShareGroupDescribeResponse](p, describe).Groups[0]
	if g.GroupState != "Stable" || g.Assignor != "simple" || len(g.Members) != 1 || g.Members[0].Assignment.TopicPartitions[0].Topic != "orders" {
		t.Errorf("the group is %+v", g)
	}
	list := roundTrip[*kmsg.ListGroupsResponse](p, &kmsg.ListGroupsRequest{Version: 5, TypesFilter: []string{"Share"}}).Groups
	if len(list) != 1 || list[0].ProtocolType != "share" || list[0].GroupState != "Stable" || !owner.Inside(b).Groups()[0].Share {
		t.Errorf("the share groups are %+v", list)
	}
	records, err := owner.Inside(b.Store().Groups()).Records(t.Context(), "queue")
	var types []grouprecord.Type
	for _, r := range records {
		key, _, _ := grouprecord.ReadKey(r.Key)
		types = append(types, key.Type)
	}
	if slices.Sort(types); err != nil || !slices.Equal(types, []grouprecord.Type{10, 11, 12, 13, 14, 15}) {
		t.Errorf("the group has records of the types %v: %v", types, err)
	}

	for _, req := range []kmsg.Request{alterOrders("queue", 5), forgetTopic("queue", "orders"), remove} {
		p.wantCode(req, 68)
	}
	w.beat(-1)
	p.wantCode(alterOrders("queue", 5), 0)
	wantProgress("orders-0 at 5 lags 5")
	w.want(w.request(1, 0, ackOf(2, 2, ackAccept)), "5-5#1")
	p.wantCode(forgetTopic("queue", "other"), 3)
	wantProgress("orders-0 at 5 lags 5")
	p.wantCode(forgetTopic("queue", "orders"), 0)
	wantProgress("")
	p.wantCode(alterOrders("queue", 7), 0)
	p.wantCode(remove, 0)
	w.want(w.request(1, 0), "partition -1") // a session does not bring the group back
	wantProgress("")
	p.wantCode(describe, 69)
	p.wantCode(commitOrders("queue", 1, ""), 0)
}

// TestShareGroup_OneType: a group id belongs to consumers or to a share group, even if that has no members.
func TestShareGroup_OneType(t *testing.T) {
	b := withOrders(t, Options{}, 1)
	p := newPipeline(t, b)
	p.wantCode(commitOrders("offsets", 1, ""), 0)
	p.wantCode(firstHeartbeat("consumers"), 0)
	for _, group := range []string{"offsets", "consumers"} {
		p.wantCode(&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: "m", SubscribedTopicNames: []string{"none"}}, 69)
		p.wantCode(&kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{group}}, 69)
		p.wantCode(alterOrders(group, 0), 69)
		p.wantCode(forgetTopic(group, "orders"), 69)
	}
	p.wantCode(alterOrders("queue", 0), 0)
	p.wantCode(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "queue"}, 0)
	p.wantCode(firstHeartbeat("queue"), 69)
	p.wantCode(commitOrders("queue", 1, ""), 69)
	p.wantCode(&kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{"queue"}}, 69)
	p.wantCode(&kmsg.JoinGroupRequest{Version: 3, Group: "queue", SessionTimeoutMillis: 10_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}, 23)
	p.wantCode(&kmsg.DeleteGroupsRequest{Groups: []string{"queue"}}, 0)
	p.wantCode(firstHeartbeat("queue"), 0)
}

func TestShareConfigs_Values(t *testing.T) {
	b := limited(t, Options{})
	p := newPipeline(t, b)
	for _, text := range []string{
		shareLock + "=14999", shareLock + "=60001", shareDeliveryLimit + "=1", shareDeliveryLimit + "=11", shareLocksMax + "=99",
		shareLocksMax + "=4001", shareSession + "=44999", shareHeartbeat + "=15001", shareIsolation + "=committed", shareRenew + "=no",
		shareReset + "=none", shareReset + "=by_duration", shareReset + "=by_duration:", shareReset + "=by_duration:PT",
		shareReset + "=by_duration:-PT1H", shareReset + "=by_duration:P1M", shareDeadLetterTopic + "=__consumer_offsets",
	} {
		if code := codeOfChange(p, changeOf(resourceGroup, "g", opSet, text)); code != 40 {
			t.Errorf("%s has the code %d, want 40", text, code)
		}
	}
	for _, text := range []string{
		shareLock + "=15000", shareDeliveryLimit + "=10", shareLocksMax + "=100", shareIsolation + "=read_committed", shareRenew + "=FALSE",
		shareReset + "=by_duration:P1DT2H3M4.5S", shareDeadLetterTopic + "=dlq.g", shareDeadLetterCopy + "=true", shareHeartbeat + "=6000",
	} {
		mustChange(p, resourceGroup, "g", opSet, text)
	}
	want := share.Config{
		LockDuration: 15 * time.Second, DeliveryLimit: 10, LocksMax: 100, Isolation: oncelog.ReadCommitted, NoRenew: true,
		Reset: share.ResetByDuration, ResetAge: 26*time.Hour + 184500*time.Millisecond, DeadLetterTopic: "dlq.g", DeadLetterCopy: true,
		UnfinishedMax: share.DefaultUnfinishedMax,
	}
	if got := b.role().queues.shares.Config("g"); got != want {
		t.Errorf("the store has %+v, want %+v", got, want)
	}
	beat := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{"none"}}
	if got := roundTrip[*kmsg.ShareGroupHeartbeatResponse](p, beat).HeartbeatIntervalMillis; got != 6000 {
		t.Errorf("the heartbeat interval is %d ms, want 6000", got)
	}
	wantShown(p, resourceGroup, "g", shareDeliveryLimit, "10 (8)")
	wantShown(p, resourceGroup, "other", shareDeliveryLimit, "5 (5)")
}

// TestShareGroup_DeadLetters: only a topic with the prefix and with Kafka's configuration gets dead letters.
func TestShareGroup_DeadLetters(t *testing.T) {
	b := withQueue(t, Options{Shares: ShareOptions{CreateDeadLetterTopics: true}}, 1, shareDeadLetterCopy+"=true")
	enqueue(t, b, 0, 4, 10)
	w := newWorker(t, b, "one")
	w.want(w.request(4, 0), "0-3#1")
	for _, name := range []string{"other", "dlq.closed"} {
		w.wantCode(newTopic(7, name, 1), 0)
	}
	mustChange(w.pipeline, kmsg.ConfigResourceTypeTopic, "other", opSet, "errors.deadletterqueue.group.enable=true")
	for offset, c := range []struct {
		topic   string
		letters int64
	}{{"other", 0}, {"dlq.closed", 0}, {"dlq.new", 1}, {"dlq.new", 2}} {
		mustChange(w.pipeline, resourceGroup, "queue", opSet, shareDeadLetterTopic+"="+c.topic)
		w.want(w.acknowledgement(ackOf(int64(offset), int64(offset), ackReject)), "")
		until(t, "the record is archived", func() bool {
			return progressOf(w.pipeline) == fmt.Sprintf("orders-0 at %d lags %d", offset+1, 3-offset)
		})
		if at, err := offsetsOf(b.Store(), oncelog.TopicPartition{Topic: c.topic}); err != nil || at.LogEnd != c.letters {
			t.Errorf("%s has %d records, want %d: %v", c.topic, at.LogEnd, c.letters, err)
		}
	}
}

// tally counts what franz-go's share consumers receive, by the values, which are numbers.
type tally struct {
	t        *testing.T
	mu       sync.Mutex
	accepted map[int]bool // the broker has confirmed it
}

func (y *tally) count() int {
	y.mu.Lock()
	defer y.mu.Unlock()
	return len(y.accepted)
}

// work starts three consumers that accept records one poll at a time. None may come again after the broker has
// confirmed that. The result stops the consumers.
func (y *tally) work(connect func(...kgo.Opt) *kgo.Client) (stop func()) {
	ctx, cancel := context.WithCancel(y.t.Context())
	var group sync.WaitGroup
	for range 3 {
		failed := false // guarded by y.mu
		c := connect(kgo.ShareGroup("queue"), kgo.ConsumeTopics("orders"), kgo.ShareMaxRecords(5), kgo.ShareMaxRecordsStrict(),
			kgo.FetchMaxWait(20*time.Millisecond), kgo.MetadataMinAge(10*time.Millisecond),
			kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
				y.mu.Lock()
				defer y.mu.Unlock()
				failed = failed || !results.Ok()
			}))
		group.Go(func() {
			defer c.Close()
			for ctx.Err() == nil {
				records := c.PollFetches(ctx).Records()
				y.mu.Lock()
				for _, r := range records {
					if n, _ := strconv.Atoi(string(r.Value)); y.accepted[n] {
						y.t.Errorf("record %d is delivered after it was accepted", n)
					}
				}
				failed = false
				y.mu.Unlock()
				c.MarkAcks(kgo.AckAccept, records...)
				err := c.FlushAcks(ctx)
				y.mu.Lock()
				for _, r := range records {
					if n, _ := strconv.Atoi(string(r.Value)); err == nil && !failed {
						y.accepted[n] = true
					}
				}
				y.mu.Unlock()
			}
		})
	}
	return func() {
		cancel()
		group.Wait()
	}
}

func produceNumbers(t *testing.T, c *kgo.Client, from, to int) {
	t.Helper()
	var records []*kgo.Record
	for n := from; n < to; n++ {
		records = append(records, &kgo.Record{Topic: "orders", Key: []byte{byte(n)}, Value: []byte(strconv.Itoa(n))})
	}
	if err := c.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

var quickShares = ShareOptions{Heartbeat: Bounded[time.Duration]{Default: 50 * time.Millisecond}}

// TestShareGroup_VirtualBrokers: a member has a session on each virtual broker.
func TestShareGroup_VirtualBrokers(t *testing.T) {
	t.Parallel()
	b := withQueue(t, Options{VirtualBrokers: 3, Shares: quickShares}, 9)
	produceNumbers(t, client(t, b), 0, 200)
	y := tally{t: t, accepted: map[int]bool{}}
	defer y.work(func(o ...kgo.Opt) *kgo.Client { return client(t, b, o...) })()
	until(t, "all records are accepted", func() bool { return y.count() == 200 })
}

// TestCluster_ShareFailover: a follower names the leader, and running consumers go on with the next leader, which
// does not deliver accepted records again.
func TestCluster_ShareFailover(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{Shares: quickShares})
	atTheLeader[*kmsg.IncrementalAlterConfigsResponse](k, changeOf(resourceGroup, "queue", opSet, shareReset+"=earliest"))
	producer := k.client()
	produceNumbers(t, producer, 0, 50)
	y := tally{t: t, accepted: map[int]bool{}}
	defer y.work(k.client)()
	// An answer may be lost in an election, so the broker is asked whether all records are done.
	untilDone := func() {
		until(t, "the group has no backlog", func() bool {
			all, err := k.running[k.inSync()].role().queues.shares.Describe(t.Context(), "queue")
			return err == nil && len(all) == 2 && all[0].Backlog == 0 && all[1].Backlog == 0
		})
	}
	untilDone()
	until(t, "records are confirmed", func() bool { return y.count() > 0 })
	k.inOneTerm(func(c *checks, leader, follower int32) {
		w := worker{id: "stray"}
		resp := at[*kmsg.ShareFetchResponse](k, follower, w.request(1, 0))
		p := resp.Topics[0].Partitions[0]
		c.that(p.ErrorCode == 6 && p.CurrentLeader.LeaderID == leader && len(resp.NodeEndpoints) == 1, "a follower answers %+v", resp)
		unnamed := w.request(1, 0)
		unnamed.Topics = nil
		c.that(at[*kmsg.ShareFetchResponse](k, follower, unnamed).ErrorCode == 122, "a follower continues a session")
	})
	k.kill(k.inSync())
	produceNumbers(t, producer, 50, 100)
	untilDone()
}

// TestShareGroup_WithLibrary: a Kafka consumer and a worker of the library share the records of one group, and
// each gets those that the other has given back.
func TestShareGroup_WithLibrary(t *testing.T) {
	b, ctx := withQueue(t, Options{}, 1), t.Context()
	enqueue(t, b, 0, 4, 10)
	consumer := newWorker(t, b, "one")
	consumer.want(consumer.request(2, 0), "0-1#1")
	queue, err := b.Store().NewQueue(ctx, oncelog.QueueOptions{Group: "queue", Topic: "orders"})
	if err != nil {
		t.Fatal(err)
	}
	defer queue.Close(ctx)
	producer, err := b.Store().NewProducer(ctx, oncelog.ProducerOptions{TransactionalID: "worker"})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close(ctx)
	process := func(offset int64, count int, outcome error) {
		t.Helper()
		d, err := queue.Receive(ctx)
		if err != nil || d.Offset != offset || d.Count != count {
			t.Fatalf("received %+v and %v, want delivery %d of offset %d", d, err, count, offset)
		}
		err = producer.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error {
			consumer.want(consumer.acknowledgement(ackOf(offset, offset, ackAccept)), "ack 121")
			return errors.Join(tx.Accept(ctx, d), outcome)
		})
		if !errors.Is(err, outcome) {
			t.Fatal(err)
		}
	}
	process(2, 1, nil)
	process(3, 1, errors.New("abort"))
	consumer.want(consumer.request(9, time.Minute), "3-3#2")
	consumer.want(consumer.acknowledgement(ackOf(0, 1, ackAccept, ackRelease), ackOf(3, 3, ackAccept)), "")
	process(1, 2, nil)
	if got, want := progressOf(consumer.pipeline), "orders-0 at 4 lags 0"; got != want {
		t.Errorf("the progress is %q, want %q", got, want)
	}
}

// TestShareGroup_BrokerStops: the records that a consumer holds when the broker stops keep their delivery count.
func TestShareGroup_BrokerStops(t *testing.T) {
	disk := oncelog.NewMemFS()
	for life := range 3 {
		o := Options{Store: oncelog.Options{FS: disk}}
		var b *Broker
		if life == 0 {
			b = withQueue(t, o, 1)
			enqueue(t, b, 0, 2, 10)
		} else {
			b = limited(t, o)
		}
		consumer := newWorker(t, b, "one")
		consumer.want(consumer.request(2, time.Minute), "0-1#1")
		if err := b.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// worker is a member of the share group "queue" with a connection of its own. It reads the topic "orders".
type worker struct {
	*pipeline
	id           string
	topic        oncelog.TopicID
	memberEpoch  int32
	sessionEpoch int32 // of the next request
}

type ackBatch = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func ackOf(first, last int64, types ...int8) ackBatch {
	return ackBatch{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// The acknowledge types.
const ackAccept, ackRelease, ackReject, ackRenew = 1, 2, 3, 4

// withQueue starts a broker whose group "queue" reads "orders" from its start.
func withQueue(t *testing.T, o Options, partitions int, configs ...string) *Broker {
	t.Helper()
	b := withOrders(t, o, partitions)
	p := newPipeline(t, b)
	for _, text := range append(configs, shareReset+"=earliest") {
		mustChange(p, resourceGroup, "queue", opSet, text)
	}
	return b
}

// enqueue appends one batch of n records to a partition of "orders". Each value is size bytes of its number.
func enqueue(t *testing.T, b *Broker, partition int32, n, size int) {
	t.Helper()
	var w batch.Builder
	w.Reset(nil, batch.Plain)
	for i := range n {
		w.Add(time.Now().UnixMilli(), nil, slices.Repeat([]byte{byte(i)}, size))
	}
	records, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	req := produceOrders(records)
	req.Topics[0].Partitions[0].Partition = partition
	p := newPipeline(t, b)
	defer p.Close()
	if code := roundTrip[*kmsg.ProduceResponse](p, req).Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Fatalf("the batch is refused with the code %d", code)
	}
}

// newWorker returns a member that has joined, and has no session yet.
func newWorker(t *testing.T, b *Broker, id string) *worker {
	t.Helper()
	info, err := b.Store().Topic("orders")
	if err != nil {
		t.Fatal(err)
	}
	w := &worker{pipeline: newPipeline(t, b), id: id, topic: info.ID}
	if resp := w.beat(0); resp.ErrorCode != 0 {
		t.Fatalf("%s cannot join: code %d, %s", id, resp.ErrorCode, textOf(resp.ErrorMessage))
	}
	return w
}

func (w *worker) beat(epoch int32) *kmsg.ShareGroupHeartbeatResponse {
	resp := roundTrip[*kmsg.ShareGroupHeartbeatResponse](w.pipeline, &kmsg.ShareGroupHeartbeatRequest{
		Version: 1, GroupID: "queue", MemberID: w.id, MemberEpoch: epoch, SubscribedTopicNames: []string{"orders"}})
	w.memberEpoch = resp.MemberEpoch
	return resp
}

// request returns the session's next ShareFetch, for at most n records of partition 0.
func (w *worker) request(n int32, wait time.Duration, acks ...ackBatch) *kmsg.ShareFetchRequest {
	w.sessionEpoch++
	return &kmsg.ShareFetchRequest{
		Version: 2, GroupID: new("queue"), MemberID: &w.id, ShareSessionEpoch: w.sessionEpoch - 1,
		MaxWaitMillis: int32(wait.Milliseconds()), MinBytes: 1, MaxBytes: 50 << 20, MaxRecords: n, BatchSize: n,
		ShareAcquireMode: acquireRecords,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID: w.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: acks}}}},
	}
}

// acknowledgement returns the session's next request, which is a ShareAcknowledge for partition 0.
func (w *worker) acknowledgement(acks ...ackBatch) *kmsg.ShareAcknowledgeRequest {
	w.sessionEpoch++
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(a))
	}
	return &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: new("queue"), MemberID: &w.id, ShareSessionEpoch: w.sessionEpoch - 1,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: w.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}}},
	}
}

// want sends a request, and compares its response with a text in the form of sayShared.
func (w *worker) want(req kmsg.Request, want string) {
	w.t.Helper()
	w.post(req)
	w.wantPosted(req, want)
}

func (w *worker) wantPosted(req kmsg.Request, want string) {
	w.t.Helper()
	if got := sayShared(responseTo[kmsg.Response](w.pipeline, req)); got != want {
		w.t.Errorf("%s, %s: got %q, want %q", w.id, kmsg.NameForKey(req.Key()), got, want)
	}
}

// sayShared returns the error codes of a response, and its acquired records as "first-last#deliveries".
func sayShared(resp kmsg.Response) string {
	var words []string
	code := func(what string, code int16) {
		if code != 0 {
			words = append(words, fmt.Sprint(what, " ", code))
		}
	}
	switch r := resp.(type) {
	case *kmsg.ShareFetchResponse:
		code("request", r.ErrorCode)
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				code("ack", p.AcknowledgeErrorCode)
				code("partition", p.ErrorCode)
				for _, a := range p.AcquiredRecords {
					words = append(words, fmt.Sprintf("%d-%d#%d", a.FirstOffset, a.LastOffset, a.DeliveryCount))
				}
			}
		}
	case *kmsg.ShareAcknowledgeResponse:
		code("request", r.ErrorCode)
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				code("ack", p.ErrorCode)
			}
		}
	}
	return strings.Join(words, ", ")
}

// untilWaiting returns when a number of connections have a request that waits for records.
func untilWaiting(t *testing.T, b *Broker, want int) {
	t.Helper()
	until(t, "the requests wait", func() bool { return waitingAt(b) == want })
}

func waitingAt(b *Broker) (n int) {
	b.eachConn(func(c *conn) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.endWait != nil {
			n++
		}
	})
	return n
}

// progressOf returns the start offsets and lags of the group "queue".
func progressOf(p *pipeline) string {
	resp := roundTrip[*kmsg.DescribeShareGroupOffsetsResponse](p, &kmsg.DescribeShareGroupOffsetsRequest{
		Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "queue"}}})
	var words []string
	for _, t := range resp.Groups[0].Topics {
		for _, a := range t.Partitions {
			words = append(words, fmt.Sprintf("%s-%d at %d lags %d", t.Topic, a.Partition, a.StartOffset, a.Lag))
		}
	}
	return strings.Join(words, ", ")
}
