package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// untilOpen waits until the broker has so many connections.
func untilOpen(t *testing.T, b *Broker, connections int) {
	t.Helper()
	until(t, "the broker has closed the connections", func() bool { return b.Metrics().Connections == connections })
}

// TestQuota_ClientGone: a throttled connection ends with its client, unless it has records to apply.
func TestQuota_ClientGone(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	other, gone, unread := newPipeline(t, b), newPipeline(t, b), newPipeline(t, b)
	other.setQuota("client-id", "producer_byte_rate", 1)
	req := produceOrders(zeros(t, batch.Plain, 1000))
	roundTripAs[kmsg.Response](unread, "unread", req)
	req.Acks = 0
	unread.postAs("unread", req)
	gone.postAs("gone", req)
	untilMuted(t, b, 2)
	unread.Close()
	gone.Close()
	untilOpen(t, b, 2)
	other.setQuota("client-id", "producer_byte_rate", 0)
	until(t, "all records are stored", func() bool { return endOfOrders(t, b) == 3 })
}

// TestQuota_LeavesConnections: a throttled client that gives up its connections with unread requests does not
// lock others out.
func TestQuota_LeavesConnections(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	const most = 6
	b, req := withOrders(t, Options{ConnectionsMax: most}, 1), newTopic(7, "a", 1)
	for i := range most {
		p := newPipeline(t, b)
		if i == 0 {
			p.setQuota("client-id=greedy", "controller_mutation_rate", 0.001)
			roundTripAs[kmsg.Response](p, "greedy", newTopic(7, "first", 1))
		}
		p.postAs("greedy", req, req)
		responseTo[kmsg.Response](p, req)
		p.Close()
	}
	untilOpen(t, b, most/2)
	roundTrip[kmsg.Response](newPipeline(t, b), metadataOfTopic("orders"))
}

// TestQuota_FullDebt: while further bytes would be free, a new connection gets no records in. Those that their
// client would not send again wait, and are not lost.
func TestQuota_FullDebt(t *testing.T) {
	sample.Slow(t)
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	other, req := newPipeline(t, b), produceOrders(zeros(t, batch.Plain, 1000))
	other.setQuota("client-id=greedy", "producer_byte_rate", 1)
	roundTripAs[kmsg.Response](newPipeline(t, b), "greedy", req)
	var acknowledged []*pipeline
	for _, acks := range []int16{0, 1, -1} {
		for _, version := range []int16{3, 9} {
			p := newPipeline(t, b)
			req.Acks, req.Version = acks, version
			if p.postAs("greedy", req); acks != 0 {
				acknowledged = append(acknowledged, p)
			}
		}
	}
	for _, p := range acknowledged {
		if !p.isClosed(req) {
			t.Fatal("a new connection is served")
		}
	}
	until(t, "the requests with acks=0 wait", func() bool { return b.Metrics().ConnectionsThrottled == 3 })
	if end := endOfOrders(t, b); end != 1 {
		t.Errorf("%d records are stored, want 1", end)
	}
	other.setQuota("client-id=greedy", "producer_byte_rate", 0)
	until(t, "the records with acks=0 are stored", func() bool { return endOfOrders(t, b) == 3 })
}

// TestQuota_RefusedMutations: a change that the store refuses leaves no debt, as in Kafka.
func TestQuota_RefusedMutations(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	other := newPipeline(t, b)
	roundTrip[kmsg.Response](other, newTopic(7, "a.b", 1))
	other.setQuota("user", "controller_mutation_rate", 0.001)
	for i, req := range []kmsg.Request{
		newTopic(7, "a_b", 100), // it collides
		newTopic(5, "a_b", 100),
		&kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("a_b")}}},
	} {
		resp := roundTrip[throttledResponse](newPipeline(t, b), req)
		if millis, _ := resp.Throttle(); millis != 0 || !hasCode(resp, errorcode.InvalidTopic) {
			t.Errorf("request %d: got %+v", i, resp)
		}
	}
	if resp := roundTrip[kmsg.Response](other, newTopic(7, "c", 1)); !hasCode(resp, errorcode.None) {
		t.Errorf("a valid request gets %+v", resp)
	}
}

// TestQuota_RefusedRequests: requests that are answered without a handler count as request time.
func TestQuota_RefusedRequests(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{RequestBytesMax: 16 << 20, MemoryMax: 64 << 20, Quotas: QuotaOptions{WindowSize: 2 * time.Minute}}, 1)
	newPipeline(t, b).setQuota("client-id", "request_percentage", 1e-12)
	heavy := &kmsg.DescribeClientQuotasRequest{Version: 1, Components: make([]kmsg.DescribeClientQuotasRequestComponent, weightLeast/32)}
	resp := roundTripAs[*kmsg.DescribeClientQuotasResponse](newPipeline(t, b), "heavy", heavy)
	if resp.ThrottleMillis == 0 || !strings.Contains(textOf(resp.ErrorMessage), "too much memory") {
		t.Fatalf("got the throttle time %d and the message %q", resp.ThrottleMillis, textOf(resp.ErrorMessage))
	}
	newPipeline(t, b).postAs("future", &kmsg.ApiVersionsRequest{Version: 100})
	untilMuted(t, b, 2)
}
