package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/errorcode"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
	"github.com/oncelog/oncelog/internal/vfs/faultfs"
)

// These tests set quotas so low that a throttle time outlasts the test. A change of the quotas then ends it.

// setQuota returns a request for an entity such as "user=hr,client-id", in which a type without a name is its
// default. The value 0 deletes the quota.
func setQuota(entity, key string, value float64) *kmsg.AlterClientQuotasRequest {
	e := kmsg.AlterClientQuotasRequestEntry{Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: value, Remove: value == 0}}}
	for text := range strings.SplitSeq(entity, ",") {
		p := kmsg.AlterClientQuotasRequestEntryEntity{Type: text}
		if kind, name, found := strings.Cut(text, "="); found {
			p.Type, p.Name = kind, &name
		}
		e.Entity = append(e.Entity, p)
	}
	return &kmsg.AlterClientQuotasRequest{Version: 1, Entries: []kmsg.AlterClientQuotasRequestEntry{e}}
}

func (p *pipeline) setQuota(entity, key string, value float64) {
	p.t.Helper()
	if a := roundTrip[*kmsg.AlterClientQuotasResponse](p, setQuota(entity, key, value)).Entries[0]; a.ErrorCode != 0 {
		p.t.Fatalf("set %s of %s: code %d, %s", key, entity, a.ErrorCode, textOf(a.ErrorMessage))
	}
}

// postAs sends requests with a client id, in one write.
func (p *pipeline) postAs(id string, requests ...kmsg.Request) {
	p.t.Helper()
	var frames []byte
	for _, req := range requests {
		frames = append(frames, kmsg.NewRequestFormatter(kmsg.FormatterClientID(id)).AppendRequest(nil, req, 1)...)
	}
	if _, err := p.Write(frames); err != nil {
		p.t.Fatal(err)
	}
}

func roundTripAs[R kmsg.Response](p *pipeline, id string, req kmsg.Request) R {
	p.t.Helper()
	p.postAs(id, req)
	return responseTo[R](p, req)
}

// listedQuotas returns the values of all quotas.
func listedQuotas(p *pipeline) (list []string) {
	p.t.Helper()
	for _, e := range roundTrip[*kmsg.DescribeClientQuotasResponse](p, &kmsg.DescribeClientQuotasRequest{}).Entries {
		for _, v := range e.Values {
			list = append(list, fmt.Sprintf("%s=%s %s=%v", e.Entity[0].Type, textOf(e.Entity[0].Name), v.Key, v.Value))
		}
	}
	return list
}

func untilMuted(t *testing.T, b *Broker, connections int) {
	t.Helper()
	until(t, fmt.Sprint(connections, " connections are throttled"), func() bool { return b.Metrics().ConnectionsThrottled == connections })
}

func endOfOrders(t *testing.T, b *Broker) int64 {
	t.Helper()
	at, err := offsetsOf(b.Store(), oncelog.TopicPartition{Topic: "orders"})
	if err != nil {
		t.Fatal(err)
	}
	return at.HighWatermark
}

// TestQuota_Produce: the request that exceeds the quota is stored and answered. The requests behind it wait unread,
// without memory and without delaying others, and none is lost.
func TestQuota_Produce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		version, acks int16
		size          int // small requests arrive in one read, and large ones take memory
	}{{9, -1, 300}, {3, 1, 30_000}, {9, 0, 300}} {
		b := withOrders(t, Options{}, 1)
		other, p, req := newPipeline(t, b), newPipeline(t, b), produceOrders(zeros(t, batch.Plain, c.size))
		req.Version, req.Acks = c.version, c.acks
		other.setQuota("client-id=greedy", "producer_byte_rate", float64(c.size/300))
		p.postAs("greedy", req, req, req)
		if c.acks != 0 {
			if resp := responseTo[*kmsg.ProduceResponse](p, req); resp.ThrottleMillis < 290_000 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
				t.Errorf("%+v: got %+v", c, resp)
			}
		}
		untilMuted(t, b, 1)
		until(t, "no memory is held", func() bool { return b.Metrics().MemoryBytes == 0 })
		resp := roundTrip[*kmsg.ProduceResponse](other, produceOrders(zeros(t, batch.Plain, c.size)))
		if resp.ThrottleMillis != 0 || resp.Topics[0].Partitions[0].BaseOffset != 1 {
			t.Errorf("%+v: another client gets %+v", c, resp)
		}
		list, total := owner.Inside(b).Throttled(), b.Metrics().Quotas[0]
		if len(list) != 1 || list[0].ClientID != "greedy" || list[0].User != "" || list[0].Quota != "producer_byte_rate" ||
			list[0].Limit != float64(c.size/300) || !list[0].Until.After(time.Now()) || total != (QuotaMetrics{"producer_byte_rate", 1, list[0].Duration}) {
			t.Errorf("%+v: the broker reports %+v and %+v", c, list, total)
		}
		if c.acks == 0 {
			p.Close()
		}
		other.setQuota("client-id=greedy", "producer_byte_rate", 0)
		until(t, "all records are stored", func() bool { return endOfOrders(t, b) == 4 })
		if b.role().quotas.present.Load() != nil {
			t.Error("requests are still metered without any quota")
		}
	}
}

// TestQuota_NoEscape: a client gains nothing by pipelining, by ignoring its throttle times, or by a new connection
// and client id for each request. TestQuota_FullDebt has the debts that are too large to wait for.
func TestQuota_NoEscape(t *testing.T) {
	t.Parallel()
	const rate, size, requests = 1 << 20, 32 << 10, 10
	for _, reconnects := range []bool{false, true} {
		b := withOrders(t, Options{Quotas: QuotaOptions{Windows: 2, WindowSize: time.Second * size / rate}}, 1)
		p, req := newPipeline(t, b), produceOrders(zeros(t, batch.Plain, size))
		p.setQuota("user=ANONYMOUS", "producer_byte_rate", rate)
		began := time.Now()
		for i := range requests {
			if !reconnects {
				p.post(req)
			} else if resp := roundTripAs[*kmsg.ProduceResponse](newPipeline(t, b), fmt.Sprint(i), req); hasCode(resp, errorcode.RequestTimedOut) {
				t.Fatalf("got %+v", resp)
			}
		}
		until(t, "all records are stored", func() bool { return endOfOrders(t, b) == requests })
		// The first request uses the credit, and the last one leaves a debt.
		if took, least := time.Since(began), (requests-2)*size*time.Second/rate; took < least {
			t.Errorf("reconnects %v: the requests took %v, and the quota needs %v", reconnects, took, least)
		}
		if list := owner.Inside(b).Throttled(); len(list) != 1 || list[0].User != "ANONYMOUS" || list[0].ClientID != "" {
			t.Errorf("reconnects %v: the broker reports %+v", reconnects, list)
		}
	}
}

// TestQuota_Close: a throttled connection does not keep a broker from stopping.
func TestQuota_Close(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	p := newPipeline(t, b)
	p.setQuota("user", "producer_byte_rate", 1)
	roundTrip[kmsg.Response](p, produceOrders(zeros(t, batch.Plain, 1000)))
	untilMuted(t, b, 1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := errors.Join(b.Close(ctx), ctx.Err()); err != nil {
		t.Error(err)
	}
}

// TestQuota_Fetch: a batch of any size is delivered, and the requests after it get empty responses. Their session
// continues, and has the records as soon as the quota allows.
func TestQuota_Fetch(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	other, p := newPipeline(t, b), newPipeline(t, b)
	large := zeros(t, batch.Plain, 100_000)
	for range 3 {
		roundTrip[kmsg.Response](other, produceOrders(large))
	}
	other.setQuota("client-id=greedy", "consumer_byte_rate", 100)
	req := fetchOrders(1, time.Hour)
	req.SessionEpoch, req.MinBytes = 0, 1<<20
	first := roundTripAs[*kmsg.FetchResponse](p, "greedy", req)
	if got := len(first.Topics[0].Partitions[0].RecordBatches); got != len(large) || first.ThrottleMillis != 0 || first.SessionID == 0 {
		t.Fatalf("got %d bytes, the throttle time %d and the session %d", got, first.ThrottleMillis, first.SessionID)
	}
	for _, version := range []int16{4, 12} {
		full := *req
		full.Version = version
		if resp := roundTripAs[*kmsg.FetchResponse](newPipeline(t, b), "greedy", &full); resp.ThrottleMillis == 0 || len(resp.Topics) > 0 || resp.SessionID != 0 {
			t.Errorf("a full request of version %d gets %+v", version, resp)
		}
	}
	req.SessionID, req.SessionEpoch, req.MinBytes, req.Topics[0].Partitions[0].FetchOffset = first.SessionID, 1, 1, 1
	if resp := roundTripAs[*kmsg.FetchResponse](p, "greedy", req); resp.ThrottleMillis == 0 || len(resp.Topics) > 0 || resp.SessionID != first.SessionID || resp.ErrorCode != 0 {
		t.Errorf("an incremental request gets %+v", resp)
	}
	untilMuted(t, b, 3)
	until(t, "the requests hold no memory", func() bool { return b.Metrics().MemoryBytes == 0 })
	other.setQuota("client-id=greedy", "consumer_byte_rate", 0)
	req.SessionEpoch, req.Topics = 2, nil
	if resp := roundTripAs[*kmsg.FetchResponse](p, "greedy", req); len(resp.Topics) != 1 || len(resp.Topics[0].Partitions[0].RecordBatches) != 2*len(large) {
		t.Errorf("the session continues with the code %d and %d topics", resp.ErrorCode, len(resp.Topics))
	}
}

// TestQuota_SharedFetch: a consumer that has waited out its throttle time gets records once, although a faster
// consumer of the same quota has left a new debt.
func TestQuota_SharedFetch(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{Quotas: QuotaOptions{WindowSize: time.Millisecond}}, 2)
	slow, small, all := newPipeline(t, b), fetchOrders(1, 0), fetchOrders(2, 0)
	all.Topics[0].Partitions = all.Topics[0].Partitions[1:]
	roundTrip[kmsg.Response](slow, produceOrders(zeros(t, batch.Plain, 200), zeros(t, batch.Plain, 200_000)))
	slow.setQuota("user", "consumer_byte_rate", 1000)
	until(t, "the slow consumer is throttled", func() bool { return roundTrip[*kmsg.FetchResponse](slow, small).ThrottleMillis > 0 })
	fast := newPipeline(t, b)
	until(t, "the fast consumer gets records", func() bool { return roundTrip[*kmsg.FetchResponse](fast, all).ThrottleMillis == 0 })
	first, second := roundTrip[*kmsg.FetchResponse](slow, small), roundTrip[*kmsg.FetchResponse](slow, small)
	if len(first.Topics) != 1 || len(first.Topics[0].Partitions[0].RecordBatches) == 0 || second.ThrottleMillis < 100_000 {
		t.Errorf("the slow consumer gets %+v, and then %+v", first, second)
	}
}

// TestQuota_RequestTime: any request is throttled, for one window at most, and waits are free.
func TestQuota_RequestTime(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{Quotas: QuotaOptions{WindowSize: 2 * time.Minute}}, 1)
	other := newPipeline(t, b)
	other.setQuota("client-id=greedy", "request_percentage", 1e-9)
	unacknowledged := produceOrders(zeros(t, batch.Plain, 1))
	unacknowledged.Acks = 0
	requests := []kmsg.Request{metadataOfTopic("orders"), produceOrders(zeros(t, batch.Plain, 1)), fetchOrders(1, 0), commitOrders("g", 1, "")}
	for _, req := range requests {
		p := newPipeline(t, b)
		p.postAs("greedy", unacknowledged) // it is not throttled, or the next request would get no response
		if millis, _ := roundTripAs[throttledResponse](p, "greedy", req).Throttle(); millis != 120_000 {
			t.Errorf("%s is throttled for %d ms", kmsg.NameForKey(req.Key()), millis)
		}
	}
	untilMuted(t, b, len(requests))

	other.setQuota("client-id=patient", "request_percentage", 0.2) // 240 ms in a window
	p, waiting := newPipeline(t, b), fetchOrders(1, 400*time.Millisecond)
	waiting.MinBytes = 1 << 20
	roundTripAs[kmsg.Response](p, "patient", waiting)
	if resp := roundTripAs[*kmsg.FetchResponse](p, "patient", fetchOrders(1, 0)); resp.ThrottleMillis != 0 {
		t.Errorf("after a wait for records the client is throttled for %d ms", resp.ThrottleMillis)
	}
}

// throttledResponse is a response with a throttle time.
type throttledResponse interface {
	kmsg.Response
	kmsg.ThrottleResponse
}

func newTopic(version int16, name string, partitions int32) *kmsg.CreateTopicsRequest {
	return &kmsg.CreateTopicsRequest{Version: version, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}}}
}

// TestQuota_Mutations: while there is a debt, new versions are refused and old ones only throttled (KIP-599).
func TestQuota_Mutations(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	newPipeline(t, b).setQuota("user", "controller_mutation_rate", 0.001)
	grow := func(version int16) kmsg.Request {
		return &kmsg.CreatePartitionsRequest{Version: version, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "a", Count: 5}}}
	}
	validate := newTopic(7, "a", 100)
	validate.ValidateOnly = true
	for i, c := range []struct {
		req        kmsg.Request
		code       int16
		debt       int32 // in partitions, by the throttle time
		partitions int   // of the topic "a" afterwards
	}{
		{validate, 0, 0, 0},
		{newTopic(7, "orders", 100), 36, 0, 0},
		{newTopic(6, "a", 2), 0, 0, 2},
		{newTopic(6, "b", 1), 89, 2, 2},
		{grow(3), 89, 2, 2},
		{&kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"a"}}, 89, 2, 2},
		{&kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("b")}}}, 5, 0, 2},
		{newTopic(5, "b", 1), 0, 3, 2},
		{grow(2), 0, 6, 5},
		{&kmsg.DeleteTopicsRequest{Version: 4, TopicNames: []string{"a"}}, 0, 11, 0},
	} {
		resp := roundTrip[throttledResponse](newPipeline(t, b), c.req)
		millis, _ := resp.Throttle()
		info, _ := b.Store().Topic("a") // without the topic it has no partitions
		if !hasCode(resp, c.code) || (millis+999_999)/1_000_000 != c.debt || len(info.Partitions) != c.partitions {
			t.Errorf("request %d: got %+v, and the topic has %d partitions", i, resp, len(info.Partitions))
		}
	}
}

// TestQuota_Connections: connections beyond the burst are closed unread, and open ones are served (KIP-612).
func TestQuota_Connections(t *testing.T) {
	t.Parallel()
	b := limited(t, Options{Quotas: QuotaOptions{Windows: 3}})
	open, req := newPipeline(t, b), metadataOfTopic("orders")
	open.setQuota("ip=192.0.2.1", "connection_creation_rate", 1000)
	open.setQuota("ip", "connection_creation_rate", 1)
	began, served := time.Now(), 0
	for {
		p := newPipeline(t, b)
		p.post(req)
		if _, err := p.receive(req); errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatal(err)
		} else if err != nil {
			break
		}
		if served++; served > 2+int(time.Since(began).Seconds()) {
			t.Fatalf("%d connections were served in %v", served, time.Since(began))
		}
	}
	list := owner.Inside(b).Throttled()
	if served < 2 || len(list) != 1 || list[0].IP != "127.0.0.1" || list[0].Count != 1 || time.Now().Before(list[0].Until) {
		t.Errorf("%d connections were served, and the broker reports %+v", served, list)
	}
	open.setQuota("ip=127.0.0.1", "connection_creation_rate", 1e6)
	for range 5 {
		time.Sleep(time.Millisecond) // it earns a thousand connections
		roundTrip[kmsg.Response](newPipeline(t, b), req)
	}
}

// TestQuota_Client: a real client that authenticates is throttled as its user, and loses and repeats nothing.
func TestQuota_Client(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{Listeners: []Listener{{SASL: []string{MechanismPlain}}}, Users: map[string]string{"hr": "secret"},
		Quotas: QuotaOptions{Windows: 2, WindowSize: 20 * time.Millisecond}}, 1)
	c := client(t, b, kgo.SASL(plain.Auth{User: "hr", Pass: "secret"}.AsMechanism()), kgo.ConsumeTopics("orders"),
		kgo.ProducerBatchMaxBytes(50_000), kgo.FetchMaxWait(10*time.Millisecond))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, key := range []string{"producer_byte_rate", "consumer_byte_rate"} {
		if _, err := c.Request(ctx, setQuota("user=hr", key, 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	var records []*kgo.Record
	for i := range 8 {
		records = append(records, &kgo.Record{Topic: "orders", Key: []byte{byte(i)}, Value: make([]byte, 40_000)})
	}
	if err := c.ProduceSync(ctx, records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	var keys []byte
	for len(keys) < len(records) && ctx.Err() == nil {
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { keys = append(keys, r.Key...) })
	}
	list := owner.Inside(b).Throttled()
	if !slices.Equal(keys, []byte{0, 1, 2, 3, 4, 5, 6, 7}) || len(list) == 0 || list[0].User != "hr" {
		t.Errorf("got the records %v, and the broker reports %+v", keys, list)
	}
}

// TestQuota_Stored: quotas outlast a restart and are in a backup. A request that only validates or fails stores none.
func TestQuota_Stored(t *testing.T) {
	t.Parallel()
	o := Options{Store: oncelog.Options{FS: oncelog.NewMemFS()}}
	b := limited(t, o)
	p := newPipeline(t, b)
	p.setQuota("user=hr", "request_percentage", 12.5)
	validate, huge := setQuota("user=x", "producer_byte_rate", 1), &kmsg.AlterClientQuotasRequest{}
	validate.ValidateOnly = true
	for i := range quotasBytesMax/30_000 + 1 {
		huge.Entries = append(huge.Entries, setQuota(fmt.Sprintf("user=%030000d", i), "producer_byte_rate", 1).Entries...)
	}
	if hasCode(roundTrip[kmsg.Response](p, validate), errorcode.InvalidRequest) || hasCode(roundTrip[kmsg.Response](p, huge), errorcode.None) {
		t.Error("a valid request is refused, or one above the limit is not")
	}
	check := func(where string, p *pipeline) {
		if got := listedQuotas(p); !slices.Equal(got, []string{"user=hr request_percentage=12.5"}) {
			t.Errorf("%s: got %.200q", where, got)
		}
	}
	check("before", p)
	if err := errors.Join(b.Store().Snapshot(t.Context(), "backup"), b.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"data", "backup"} {
		b, err := Start(dir, o)
		if err != nil {
			t.Fatal(err)
		}
		check(dir, newPipeline(t, b))
		if err := b.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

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

// TestQuota_Cluster: quotas that are set through a follower apply on all nodes, to forwarded requests and to fetches
// from a follower, and after a change of the leader.
func TestQuota_Cluster(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	large := produceOrders(zeros(t, batch.Plain, 100_000))
	atTheLeader[kmsg.Response](k, large)
	var id string
	round := 0
	k.inOneTerm(func(c *checks, leader, follower int32) {
		round++
		id = fmt.Sprint("greedy", round)
		for key, value := range map[string]float64{"producer_byte_rate": 100, "consumer_byte_rate": 100, "controller_mutation_rate": 0.001} {
			resp := at[kmsg.Response](k, follower, setQuota("client-id="+id, key, value))
			c.that(hasCode(resp, errorcode.None), "a follower answers %+v", resp)
		}
		for node, b := range k.running {
			got := listedQuotas(newPipeline(t, b))
			c.that(len(got) >= 3 && slices.Contains(got, "client-id="+id+" consumer_byte_rate=100"), "node %d lists %v", node, got)
		}
		near := k.running[follower]
		p := newPipeline(t, near)
		roundTripAs[kmsg.Response](p, id, newTopic(7, id, 1))
		refused := roundTripAs[*kmsg.CreateTopicsResponse](p, id, newTopic(7, id+"-more", 1))
		c.that(hasCode(refused, errorcode.ThrottlingQuotaExceeded) && refused.ThrottleMillis > 0, "a forwarded request gets %+v", refused)
		c.that(len(owner.Inside(k.running[leader]).Throttled()) > 0, "the leader reports no throttled client")

		p, fetch := newPipeline(t, near), fetchOrders(1, time.Second)
		fetch.Rack = near.options.Rack
		first, second := roundTripAs[*kmsg.FetchResponse](p, id, fetch), roundTripAs[*kmsg.FetchResponse](p, id, fetch)
		c.that(len(first.Topics) == 1 && len(first.Topics[0].Partitions[0].RecordBatches) > 100_000, "the follower returns no records")
		c.that(second.ThrottleMillis > 0 && len(second.Topics) == 0, "the follower does not throttle a Fetch")
		for end := time.Now().Add(10 * time.Second); near.Metrics().ConnectionsThrottled < 2 && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		c.that(near.Metrics().ConnectionsThrottled == 2, "the follower reads a throttled connection")
	})

	k.kill(k.leader())
	var resp *kmsg.ProduceResponse
	until(t, "the next leader takes records", func() bool {
		p := newPipeline(t, k.running[k.leader()])
		if !hasCode(roundTrip[kmsg.Response](p, large), errorcode.None) { // a refused request would leave a debt too
			return false
		}
		resp = roundTripAs[*kmsg.ProduceResponse](p, id, large)
		return hasCode(resp, errorcode.None)
	})
	if resp.ThrottleMillis == 0 {
		t.Error("the next leader does not throttle")
	}
}

// TestQuota_LateOffsets: a producer that waits out its throttle time is not taken for one that is stuck.
func TestQuota_LateOffsets(t *testing.T) {
	t.Parallel()
	b := limited(t, Options{})
	roundTrip[kmsg.Response](newPipeline(t, b), metadataOfTopic("orders"))
	var c *conn
	b.eachConn(func(only *conn) { c = only })
	unmuted := time.Now().Add(offsetsLateMax / 4)
	c.muting.until.Store(&unmuted)
	new(lateOffsets).expect(c, "id")
	until(t, "the connection is closed", func() bool { return c.ctx.Err() != nil })
	if waited := time.Since(unmuted); waited < offsetsLateMax {
		t.Errorf("the connection was closed %v after its throttle time", waited)
	}
}

// TestQuota_OtherNodesAreFree: a leader that waits for its followers, and a follower that waits for the leader, use
// up no request time. Each wait alone is longer than the client's credit.
func TestQuota_OtherNodesAreFree(t *testing.T) {
	t.Parallel()
	const credit = 200 * time.Millisecond
	k := emptyBed(t, Options{Quotas: QuotaOptions{WindowSize: 5 * time.Minute}})
	var slow [4]atomic.Bool // the next flush of each node
	k.adjust = func(id int32, o *Options) {
		o.Store.FS = faultfs.New(o.Store.FS, faultfs.Plan{Hook: func(op faultfs.Op) error {
			if op.Kind == faultfs.Sync && slow[id].Swap(false) {
				time.Sleep(credit + credit/4)
			}
			return nil
		}})
	}
	round := 0
	k.startAll().inOneTerm(func(c *checks, leader, follower int32) {
		round++
		id := fmt.Sprint("team", round)
		begin := &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1}
		atTheLeader[kmsg.Response](k, begin)
		resp := atTheLeader[kmsg.Response](k, setQuota("client-id="+id, "request_percentage", 100*credit.Seconds()/300))
		c.that(hasCode(resp, errorcode.None), "the quota gets %+v", resp)
		listedQuotas(newPipeline(t, k.running[follower])) // the follower catches up
		for node, req := range map[int32]kmsg.Request{leader: begin, follower: newTopic(7, id, 1)} {
			for other := range k.running {
				slow[other].Store(other != leader)
			}
			resp := roundTripAs[throttledResponse](newPipeline(t, k.running[node]), id, req)
			millis, _ := resp.Throttle()
			c.that(millis == 0 && hasCode(resp, errorcode.None), "%s gets %+v", kmsg.NameForKey(req.Key()), resp)
			c.that(!slow[follower].Load() || !slow[6-leader-follower].Load(), "%s has waited for no follower", kmsg.NameForKey(req.Key()))
		}
	})
}

// TestQuota_ShareWorkersInCluster: the leader applies a quota that was set through a follower to share consumers,
// and a throttled fetch costs no delivery attempt.
func TestQuota_ShareWorkersInCluster(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	for range 2 {
		atTheLeader[kmsg.Response](k, produceOrders(zeros(t, batch.Plain, 100_000)))
	}
	round := 0
	k.inOneTerm(func(c *checks, leader, follower int32) {
		round++
		id := fmt.Sprint("team", round)
		atTheLeader[kmsg.Response](k, &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: resourceGroup, ResourceName: id, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: shareReset, Value: new("earliest")}}}}})
		at[kmsg.Response](k, follower, setQuota("client-id="+id, "consumer_byte_rate", 100))
		info, err := k.running[leader].Store().Topic("orders")
		c.that(err == nil, "%v", err)
		fetch := func(member, want string, throttled bool) {
			w := &worker{pipeline: newPipeline(t, k.running[leader]), id: member, topic: info.ID}
			roundTrip[kmsg.Response](w.pipeline, &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: id, MemberID: member, SubscribedTopicNames: []string{"orders"}})
			req := w.request(1, 10*time.Second)
			req.GroupID = &id
			resp := roundTripAs[*kmsg.ShareFetchResponse](w.pipeline, id, req)
			c.that(sayShared(resp) == want && (resp.ThrottleMillis > 0) == throttled, "%s gets %q, and is throttled for %d ms", member, sayShared(resp), resp.ThrottleMillis)
		}
		fetch("first", "0-0#1", false)
		fetch("second", "", true)
		at[kmsg.Response](k, follower, setQuota("client-id="+id, "consumer_byte_rate", 0))
		fetch("third", "1-1#1", false)
	})
}
