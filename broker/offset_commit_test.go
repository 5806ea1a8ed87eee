package broker

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/groups"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// createAgain deletes a topic if it exists, creates it, and returns its new id.
func createAgain(t *testing.T, b *Broker, name string) oncelog.TopicID {
	t.Helper()
	s := b.Store()
	if _, err := s.Topic(name); err == nil {
		if err := s.DeleteTopic(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.CreateTopic(t.Context(), name, oncelog.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	info, err := s.Topic(name)
	if err != nil {
		t.Fatal(err)
	}
	return info.ID
}

// commitByID returns a request that commits the offset 100 of the first partition of each topic.
func commitByID(ids ...oncelog.TopicID) *kmsg.OffsetCommitRequest {
	req := &kmsg.OffsetCommitRequest{Version: offsetCommitByID, Group: "billing", Generation: -1, RetentionTimeMillis: -1}
	for _, id := range ids {
		req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{TopicID: id, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 100}}})
	}
	return req
}

// committedIn returns the offset of the group "billing" in the first partition of a topic. It fails for a pending one.
func committedIn(t *testing.T, b *Broker, topic string) int64 {
	t.Helper()
	got, err := b.Store().Groups().Fetch(t.Context(), nil, "billing", []oncelog.TopicPartition{{Topic: topic}}, true)
	if err != nil || got[0].Err != nil {
		t.Fatalf("fetched %+v: %v", got, err)
	}
	return got[0].Offset
}

// whileGroupIsLocked calls do while the commits of the group "billing" wait. They have looked up their ids by then.
func whileGroupIsLocked(t *testing.T, b *Broker, do func()) {
	by := &groups.Commit{Group: "billing", Generation: -1, Errs: make([]error, 1),
		Offsets: []oncelog.OffsetCommit{{Partition: oncelog.TopicPartition{Topic: "payments"}}}}
	b.role().groups.Publish(t.Context(), by, func([]oncelog.OffsetCommit) (oncelog.Position, []error) {
		do()
		return oncelog.Position{}, nil
	})
	if by.Errs[0] != nil {
		t.Fatal(by.Errs[0])
	}
}

// TestOffsetCommit_TopicReplacedAfterLookup: the offset of the old topic is refused, and that of another topic is not.
func TestOffsetCommit_TopicReplacedAfterLookup(t *testing.T) {
	sample.Slow(t)
	aloneAndInCluster(t, func(t *testing.T, b *Broker, _ string) {
		p := newPipeline(t, b)
		payments := createAgain(t, b, "payments")
		producer := settledAt[*kmsg.InitProducerIDResponse](p, initProducer("billing"))
		for _, transactional := range []bool{false, true} {
			orders := createAgain(t, b, "orders")
			var req kmsg.Request = commitByID(orders, payments)
			if transactional {
				offset := []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 100}}
				req = &kmsg.TxnOffsetCommitRequest{Version: txnOffsetByID, Group: "billing", Generation: -1,
					TransactionalID: "billing", ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch,
					Topics: []kmsg.TxnOffsetCommitRequestTopic{{TopicID: orders, Partitions: offset}, {TopicID: payments, Partitions: offset}}}
			}
			whileGroupIsLocked(t, b, func() {
				received := b.received.Load()
				p.post(req)
				until(t, "the commit has arrived", func() bool { return b.received.Load() > received })
				time.Sleep(20 * time.Millisecond) // If the lookup takes longer, the outcome is the same.
				createAgain(t, b, "orders")
			})
			var codes []int16
			eachCode(responseTo[kmsg.Response](p, req), func(code *int16, _ **string) { codes = append(codes, *code) })
			if len(codes) != 2 || codes[0] != errorcode.UnknownTopicID || codes[1] != errorcode.None {
				t.Errorf("%s has the codes %v", kmsg.NameForKey(req.Key()), codes)
			}
			if offset := committedIn(t, b, "orders"); offset != -1 {
				t.Errorf("after %s, the new topic has the offset %d", kmsg.NameForKey(req.Key()), offset)
			}
		}
	})
}

// TestOffsetCommit_RacesWithDeletion commits without pause while the topic is replaced again and again.
func TestOffsetCommit_RacesWithDeletion(t *testing.T) {
	sample.Slow(t)
	aloneAndInCluster(t, func(t *testing.T, b *Broker, _ string) {
		payments := createAgain(t, b, "payments")
		var orders atomic.Pointer[oncelog.TopicID]
		orders.Store(new(createAgain(t, b, "orders")))
		settledAt[kmsg.Response](newPipeline(t, b), commitByID(payments))
		var clients sync.WaitGroup
		defer clients.Wait()
		defer orders.Store(nil)
		for range 4 {
			p := newPipeline(t, b)
			clients.Go(func() {
				for id := orders.Load(); id != nil; id = orders.Load() {
					req := commitByID(*id, payments)
					_, _ = p.Write(framed(req)) // The read fails too.
					resp, err := p.receive(req)
					if err != nil {
						t.Error(err)
						return
					}
					topics := resp.(*kmsg.OffsetCommitResponse).Topics
					first, second := topics[0].Partitions[0].ErrorCode, topics[1].Partitions[0].ErrorCode
					if (first != errorcode.None && first != errorcode.UnknownTopicID) || second != errorcode.None {
						t.Errorf("the codes are %d and %d", first, second)
					}
				}
			})
		}
		for range 20 {
			id := createAgain(t, b, "orders")
			if offset := committedIn(t, b, "orders"); offset != -1 {
				t.Fatalf("the new topic has the offset %d", offset)
			}
			orders.Store(&id)
			until(t, "an offset is committed", func() bool { return committedIn(t, b, "orders") == 100 })
		}
	})
}

// The store of a node corrects a clock that is behind, so its time may be far ahead of the machine's.
func TestOffsetCommit_RetentionCountsFromTimeOfStore(t *testing.T) {
	t.Parallel()
	b := startWithOrders(t, Options{Store: oncelog.Options{Now: func() time.Time { return time.Now().Add(48 * time.Hour) }}})
	req := commitOrders("billing", 100, "")
	req.Version, req.RetentionTimeMillis = 2, time.Hour.Milliseconds()
	newPipeline(t, b).wantCode(req, errorcode.None)
	if n, err := b.Store().Groups().Expire(t.Context()); n != 0 || err != nil {
		t.Errorf("%d offsets have expired at once: %v", n, err)
	}
}

// startBilling runs a pipeline of the group "billing" on "orders", until stop is called.
func startBilling(t *testing.T, s *oncelog.Store) (stop func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	loaded, ended := make(chan struct{}), make(chan error, 1)
	o := oncelog.PipelineOptions{Group: "billing", Topic: "orders", Load: func(context.Context) error { close(loaded); return nil }}
	go func() {
		ended <- s.RunPipeline(ctx, o, func(context.Context, *oncelog.Record, *oncelog.Output) error { return nil })
	}()
	select {
	case <-loaded:
	case err := <-ended:
		ended <- err
	}
	return func() error { cancel(); return <-ended }
}

func deleteBilling() *kmsg.DeleteGroupsRequest {
	return &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{"billing"}}
}

// The codes are those of Kafka for a group with members, with which the client has no protocol in common.
func TestGroup_WithRunningPipeline(t *testing.T) {
	b := withOrders(t, Options{}, 2)
	p := newPipeline(t, b)
	stop := startBilling(t, b.Store())

	listed := roundTrip[*kmsg.ListGroupsResponse](p, &kmsg.ListGroupsRequest{Version: 4}).Groups
	if len(listed) != 1 || listed[0].GroupState != "Stable" {
		t.Errorf("the groups are %+v", listed)
	}
	described := roundTrip[*kmsg.DescribeGroupsResponse](p, &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{"billing"}}).Groups[0]
	var assignment kmsg.ConsumerMemberAssignment
	if described.State != "Stable" || len(described.Members) != 1 || assignment.ReadFrom(described.Members[0].MemberAssignment) != nil ||
		len(assignment.Topics) != 1 || !slices.Equal(assignment.Topics[0].Partitions, []int32{0, 1}) {
		t.Errorf("the group is %+v, with the assignment %+v", described, assignment)
	}
	if slices.ContainsFunc(described.Members, func(m kmsg.DescribeGroupsResponseGroupMember) bool { return m.ClientHost == "" }) {
		t.Errorf("a member of %+v has no host, so Kafka's tool prints a column less", described.Members)
	}
	if status := owner.Inside(b).Groups(); len(status) != 1 || status[0].Members != 1 || len(owner.Inside(b).Members("billing")) != 1 || len(owner.Inside(b).Assigned("billing")) != 2 {
		t.Errorf("the status is %+v, with the members %+v", status, owner.Inside(b).Members("billing"))
	}

	producer := p.newProducer("stranger")
	txnCommit := &kmsg.TxnOffsetCommitRequest{
		Version: 5, TransactionalID: "stranger", Group: "billing", ProducerID: producer.ID, ProducerEpoch: producer.Epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "orders", Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}},
	}
	offsetDelete := &kmsg.OffsetDeleteRequest{
		Group: "billing", Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: "orders", Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1)}},
	}
	join := &kmsg.JoinGroupRequest{
		Version: 5, Group: "billing", SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 10_000,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	}
	heartbeat := &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: "billing", MemberID: "stranger", RebalanceTimeoutMillis: 10_000,
		SubscribedTopicNames: []string{"orders"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
	shareHeartbeat := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "billing", MemberID: "stranger", SubscribedTopicNames: []string{"orders"}}
	want := func(api string, got, want int16) {
		t.Helper()
		if got != want {
			t.Errorf("%s has the code %d, want %d", api, got, want)
		}
	}
	want("DeleteGroups", roundTrip[*kmsg.DeleteGroupsResponse](p, deleteBilling()).Groups[0].ErrorCode, errorcode.NonEmptyGroup)
	want("OffsetDelete", roundTrip[*kmsg.OffsetDeleteResponse](p, offsetDelete).Topics[0].Partitions[0].ErrorCode, errorcode.GroupSubscribedToTopic)
	want("OffsetCommit", roundTrip[*kmsg.OffsetCommitResponse](p, commitOrders("billing", 7, "")).Topics[0].Partitions[0].ErrorCode, errorcode.UnknownMemberID)
	want("TxnOffsetCommit", roundTrip[*kmsg.TxnOffsetCommitResponse](p, txnCommit).Topics[0].Partitions[0].ErrorCode, errorcode.UnknownMemberID)
	want("JoinGroup", roundTrip[*kmsg.JoinGroupResponse](p, join).ErrorCode, errorcode.InconsistentGroupProtocol)
	want("ConsumerGroupHeartbeat", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](p, heartbeat).ErrorCode, errorcode.GroupIDNotFound)
	want("ShareGroupHeartbeat", roundTrip[*kmsg.ShareGroupHeartbeatResponse](p, shareHeartbeat).ErrorCode, errorcode.GroupIDNotFound)

	if err := stop(); err != nil {
		t.Fatal(err)
	}
	want("DeleteGroups after the stop", roundTrip[*kmsg.DeleteGroupsResponse](p, deleteBilling()).Groups[0].ErrorCode, errorcode.None)
}

// The pipeline runs on the store of the leader, which coordinates all groups.
func TestCluster_GroupWithRunningPipeline(t *testing.T) {
	sample.Slow(t)
	k := newBed(t, Options{})
	k.inOneTerm(func(c *checks, leader, _ int32) {
		stop := startBilling(t, k.running[leader].Store())
		code := at[*kmsg.DeleteGroupsResponse](k, leader, deleteBilling()).Groups[0].ErrorCode
		c.that(code == errorcode.NonEmptyGroup, "DeleteGroups has the code %d", code)
		err := stop()
		c.that(err == nil, "the pipeline has returned %v", err)
	})
}

// The default retention of offsets is for Kafka's clients. One that is set applies to a program's transactions too.
func TestSendOffsets_OutlastDefaultRetention(t *testing.T) {
	for retention, want := range map[time.Duration]string{0: "loop", 7 * 24 * time.Hour: ""} {
		var ahead atomic.Int64
		now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		b, err := Start("", Options{Declared: []DeclaredTopic{{Name: "t"}}, Store: oncelog.Options{OffsetsRetention: retention, Now: now}})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close(t.Context())
		ctx, s := t.Context(), b.Store()
		start := oncelog.OffsetOf(oncelog.TopicPartition{Topic: "t"}, 0)
		err = errors.Join(s.Groups().Commit(ctx, "plain", []oncelog.OffsetCommit{start}, oncelog.CommitOptions{}),
			s.Transact(ctx, func(ctx context.Context, tx *oncelog.Txn) error { return tx.SendOffsets(ctx, "loop", start) }))
		for day := 0; day < 12 && err == nil; day++ { // Each jump counts for a tenth of the retention.
			ahead.Add(int64(24 * time.Hour))
			_, err = s.Groups().Expire(ctx)
		}
		groups, listErr := s.Groups().List(ctx)
		var names []string
		for _, g := range groups {
			names = append(names, g.Name)
		}
		if err := errors.Join(err, listErr); err != nil || strings.Join(names, " ") != want {
			t.Errorf("with the retention %v, the groups are %q, want %q: %v", retention, names, want, err)
		}
	}
}
