package broker

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/broker/internal/groups"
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
