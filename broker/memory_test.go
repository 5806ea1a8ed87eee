package broker

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/broker/internal/fetchsession"
	"github.com/oncelog/oncelog/broker/internal/memory"
	"github.com/oncelog/oncelog/broker/internal/weight"
	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/test/sample"
)

func limited(t *testing.T, o Options) *Broker {
	t.Helper()
	o.AutoCreateTopics = true
	b, err := Start("", o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close(t.Context()) }) // with the context of the test ended it does not wait
	return b
}

func client(t *testing.T, b *Broker, o ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append(o, kgo.SeedBrokers(b.Addr()), kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// TestMemory_HalfFrames: clients that send a half request and stop lose their connections when the
// memory is needed and the spool is full, and others are served.
func TestMemory_HalfFrames(t *testing.T) {
	sample.Slow(t)
	const size = 1 << 20
	b := limited(t, Options{RequestBytesMax: 2 * size, MemoryMax: 4 * size})
	b.patient.Store(int64(300 * time.Millisecond))
	var half []net.Conn
	for range 12 {
		c, err := net.Dial("tcp", b.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Write(append(binary.BigEndian.AppendUint32(nil, size), make([]byte, size-1)...)); err != nil {
			t.Fatal(err)
		}
		half = append(half, c)
	}
	began := time.Now()
	for range 5 {
		if err := client(t, b).ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: make([]byte, 900_000)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("others waited %v", took)
	}
	open := 0
	for _, c := range half {
		c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		if _, err := c.Read(make([]byte, 1)); isTimeout(err) {
			open++
		}
	}
	if open == len(half) {
		t.Error("no half request was given up")
	}
	if used := b.account.Used(); used > 6*size { // with one request beyond the limit
		t.Errorf("%d bytes are used, %d are the limit", used, 4*size)
	}
}

// fetchFrame is a request for the records of the first partition of a topic.
func fetchFrame(topic string, bytes int32) []byte {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxBytes = 11, bytes
	t, p := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	p.PartitionMaxBytes = bytes
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return new(kmsg.RequestFormatter).AppendRequest(nil, req, 1)
}

func isTimeout(err error) bool {
	e, ok := err.(net.Error)
	return ok && e.Timeout()
}

// TestMemory_NeverRead: many clients that ask for much and read nothing take no more memory than
// allowed, and do not disturb another consumer.
func TestMemory_NeverRead(t *testing.T) {
	const size = 1 << 20
	b := limited(t, Options{RequestBytesMax: 2 * size, MemoryMax: 16 * size})
	b.patient.Store(int64(200 * time.Millisecond))
	producer := client(t, b)
	for range 40 {
		if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: make([]byte, 900_000)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for range 50 {
		c, err := net.Dial("tcp", b.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Write(fetchFrame("orders", 50*size)); err != nil {
			t.Fatal(err)
		}
	}
	read := 0
	consumer := client(t, b, kgo.ConsumeTopics("orders"))
	for began := time.Now(); read < 40; {
		read += consumer.PollFetches(t.Context()).NumRecords()
		if time.Since(began) > 10*time.Second {
			t.Fatalf("another consumer has read %d records", read)
		}
	}
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	t.Logf("%d MiB of heap", stats.HeapAlloc>>20)
	if used := b.account.Used(); used > 16*size+12*size { // with one response beyond the limit
		t.Errorf("%d bytes are used, %d are the limit", used, 16*size)
	}
}

// TestConnections_Max: the next client is refused, and served when another one has gone.
func TestConnections_Max(t *testing.T) {
	b := limited(t, Options{ConnectionsMax: 3, ConnectionsOfHostMax: 2})
	var open []net.Conn
	for range 2 {
		c, err := net.Dial("tcp", b.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		open = append(open, c)
	}
	until(t, "the broker has accepted both connections", func() bool { return b.Metrics().Connections == 2 })
	if c, err := net.Dial("tcp", b.Addr()); err == nil { // or it is reset at once
		defer c.Close()
		c.SetReadDeadline(time.Now().Add(5 * time.Second))
		if _, err := c.Read(make([]byte, 1)); err == nil || isTimeout(err) {
			t.Errorf("a client above the limit: %v", err)
		}
	}
	open[0].Close()
	until(t, "the broker has noticed the closed connection", func() bool { return b.Metrics().Connections == 1 })
	c, err := net.Dial("tcp", b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetReadDeadline(time.Now().Add(5 * time.Second))
	if _, err := c.Write(fetchFrame("absent", 1)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(c, make([]byte, 4)); err != nil {
		t.Errorf("a client after another one has gone: %v", err)
	}
}

// TestBudget_CollectsForLargeRequest checks that the garbage of an earlier request is gone before a request gets
// memory that would exceed Go's limit, and that nothing else causes a collection.
func TestBudget_CollectsForLargeRequest(t *testing.T) {
	const limit = 1 << 30
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	runtime.GC()
	for _, c := range []struct {
		bytes     int
		take      func(*budget, int) error
		collected bool
	}{{collectLeast, (*budget).Take, false}, {limit / 8, (*budget).Take, false}, {limit, (*budget).reserve, false}, {limit, (*budget).Take, true}} {
		var pool sync.Pool
		buffer := new([1 << 10]byte)
		garbage := weak.Make(buffer)
		pool.Put(buffer)
		b := budget{ctx: t.Context(), claim: memory.NewAccount(mib).Claim(0), charged: &new(conn).charged}
		if err := c.take(&b, c.bytes); err != nil {
			t.Fatal(err)
		}
		if collected := garbage.Value() == nil; collected != c.collected {
			t.Errorf("taking %d bytes has collected the garbage: %v, want %v", c.bytes, collected, c.collected)
		}
	}
}

// TestNextFrameSize checks the two bounds of a growing frame: what a client gets for the bytes that it has sent,
// and what the old and the new frame take together.
func TestNextFrameSize(t *testing.T) {
	for _, size := range []int{1, frameFirst + 1, 9 * mib, 33 * mib, 100 * mib, 1000 * mib} {
		for _, earlier := range []int{0, 7 * mib, 30 * mib} {
			for have := 0; have < size; {
				sent := max(have, earlier)
				next := nextFrameSize(size, sent)
				if next <= have || next > size || next > max(frameFirst, 16*sent+8) || sent < 8*mib && next > max(frameFirst, 2*sent) {
					t.Fatalf("a frame of %d bytes gets %d after %d", size, next, sent)
				}
				if have+next > size+max(size/8, frameLarge) {
					t.Errorf("a frame of %d bytes takes %d and %d at once", size, have, next)
				}
				have = next
			}
		}
	}
}

// TestMemory_LargeRequestsAlone checks that concurrent requests are served although each exceeds the whole account.
func TestMemory_LargeRequestsAlone(t *testing.T) {
	b := limited(t, Options{MemoryMax: 256 << 10, LargeRequestsAlone: true, SocketBufferBytes: 64 << 10})
	var producers sync.WaitGroup
	for i := range 8 {
		c := client(t, b)
		producers.Go(func() {
			for range 3 {
				if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: fmt.Sprint("t", i), Value: make([]byte, 900_000)}).FirstErr(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	producers.Wait()
}

// TestWaits_Fetch: a Fetch that waits holds no request memory, also if it has found too few records. It gets them all
// in the end.
func TestWaits_Fetch(t *testing.T) {
	b := withOrders(t, smallMemory, 50)
	enqueue(t, b, 0, 1, 100_000)
	p, req := newPipeline(t, b), fetchOrders(50, time.Hour)
	req.MinBytes, req.SessionEpoch = 150_000, epochOpens
	p.post(req)
	until(t, "the fetch has paused", func() bool {
		return b.waitMemory.Used() > b.sessions.MemoryBytes() && b.account.Used() == 0
	})
	b.reclaimOnce(time.Now(), time.Hour) // Requests that lack memory do not end the wait.
	enqueue(t, b, 49, 1, 100_000)
	got := responseTo[*kmsg.FetchResponse](p, req).Topics[0].Partitions
	if first, last := len(got[0].RecordBatches), len(got[49].RecordBatches); min(first, last) < 100_000 {
		t.Errorf("the partitions have %d and %d bytes", first, last)
	}
	b.expireWatchlists(time.Now().Add(time.Hour))
	until(t, "only the session is left", func() bool {
		return b.waitMemory.Used() == b.sessions.MemoryBytes() && b.account.Used() == 0
	})
}

func wideShareFetch(w *worker, partitions int32) *kmsg.ShareFetchRequest {
	req := w.request(1, time.Hour)
	for index := int32(1); index < partitions; index++ {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: index})
	}
	return req
}

// TestWaits_ShareFetch: a ShareFetch holds no request memory while it waits for records, or for a session.
func TestWaits_ShareFetch(t *testing.T) {
	o := smallMemory
	o.Shares.SessionsMax = 1
	b := withQueue(t, o, 50)
	w, refused := newWorker(t, b, "one"), newWorker(t, b, "two")
	req := wideShareFetch(w, 50)
	w.post(req)
	untilWaiting(t, b, 1)
	refused.post(wideShareFetch(refused, 50))
	untilWaiting(t, b, 2)
	until(t, "both have paused", func() bool {
		return b.waitMemory.Used() > b.shareMemory.Used() && b.account.Used() == b.groupMemory.Used()
	})
	enqueue(t, b, 0, 1, 1)
	if got := responseTo[*kmsg.ShareFetchResponse](w.pipeline, req).Topics[0].Partitions[0]; len(got.AcquiredRecords) != 1 {
		t.Errorf("got %+v, want a record", got)
	}
}

// TestWaits_Forwarded: requests that wait for their turn to be forwarded hold no memory for their responses, however
// large the recent ones were.
func TestWaits_Forwarded(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	b := k.running[k.follower(k.inSync())]
	req := &kmsg.MetadataRequest{Version: 12}
	for range callsMax {
		b.cluster.calls <- struct{}{}
	}
	// Each request is above its free bytes, so the account shows that it has arrived.
	req.Topics = slices.Repeat([]kmsg.MetadataRequestTopic{{Topic: new("orders")}}, 100)
	b.apis[req.Key()].expected.learn(b.account.Max() / 2)
	var clients []*pipeline
	for range 4 {
		before, p := b.account.Used(), newPipeline(t, b)
		p.post(req)
		until(t, "the request is decoded", func() bool { return b.account.Used() > before+freeBytes })
		clients = append(clients, p)
	}
	if used := b.account.Used(); used > mib || b.account.Scarce() {
		t.Errorf("the requests hold %d bytes, and wait for more: %t", used, b.account.Scarce())
	}
	for range callsMax {
		<-b.cluster.calls
	}
	for _, p := range clients {
		if resp := responseTo[*kmsg.MetadataResponse](p, req); len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
			t.Errorf("got %+v, want the topic", resp)
		}
	}
}

// TestWaits_JoinGroup: a member that waits for the others holds only what its group keeps.
func TestWaits_JoinGroup(t *testing.T) {
	b := limited(t, smallMemory)
	req := &kmsg.JoinGroupRequest{Version: 3, Group: "g", SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		ProtocolType: "worker", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: make([]byte, 50_000)}}}
	roundTrip[*kmsg.JoinGroupResponse](newPipeline(t, b), req)
	newPipeline(t, b).post(req)
	until(t, "only the two members are charged", func() bool {
		return b.groupMemory.Used() > 100_000 && b.account.Used() == b.groupMemory.Used()
	})
}

// TestWaits_Full: without memory for a wait, a request is answered at once, and the next one is delayed.
func TestWaits_Full(t *testing.T) {
	b := withQueue(t, smallMemory, 50)
	w := newWorker(t, b, "one")
	others := b.waitMemory.Claim(0)
	others.TryTake(b.waitMemory.Max())
	for _, req := range []kmsg.Request{fetchOrders(50, time.Hour), wideShareFetch(w, 50)} {
		began := time.Now()
		if code := firstCode(roundTrip[kmsg.Response](w.pipeline, req)); code != 0 {
			t.Errorf("%s has the code %d", kmsg.NameForKey(req.Key()), code)
		}
		roundTrip[kmsg.Response](w.pipeline, &kmsg.ApiVersionsRequest{})
		if took := time.Since(began); took < restMax {
			t.Errorf("the request after %s is answered after %v", kmsg.NameForKey(req.Key()), took)
		}
	}
}

// repeatLists repeats the element of each list at a depth of a message.
func repeatLists(v reflect.Value, depth, times int) {
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		switch f := v.Field(i); {
		case f.Kind() != reflect.Slice || f.Len() != 1:
		case depth > 0:
			repeatLists(f.Index(0), depth-1, times)
		default:
			for range times {
				f.Set(reflect.Append(f, f.Index(0)))
			}
		}
	}
}

// emptyLists sets the lists at a depth of a message to null, which often asks for all.
func emptyLists(v reflect.Value, depth int) {
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		switch f := v.Field(i); {
		case f.Kind() != reflect.Slice || f.Len() != 1:
		case depth > 0:
			emptyLists(f.Index(0), depth-1)
		default:
			f.SetZero()
		}
	}
}

// withMuchState starts a broker in which the topic, the group and the transactional id "orders" are large.
func withMuchState(t *testing.T) *Broker {
	const partitions = 100
	b := withOrders(t, Options{}, partitions)
	p := newPipeline(t, b)
	for i := range int64(100) {
		roundTrip[kmsg.Response](p, produceOrders(zeros(t, batch.BuilderOptions{Producer: batch.Producer{ID: 1000 + i}}, 1)))
	}
	roundTrip[kmsg.Response](p, addOrders("orders", p.newProducer("orders"), partitions))
	roundTrip[kmsg.Response](p, commitOrders("orders", 1, strings.Repeat("m", 4000)))
	join := &kmsg.JoinGroupRequest{Group: "orders", SessionTimeoutMillis: 600_000, ProtocolType: "connect", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p"}}}
	joined := roundTrip[*kmsg.JoinGroupResponse](p, join)
	roundTrip[kmsg.Response](p, &kmsg.SyncGroupRequest{Group: "orders", Generation: joined.Generation, MemberID: joined.MemberID,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: make([]byte, 10_000)}}})
	return b
}

// TestMemory_RepeatedNames: in every API, a request that repeats a name is charged for its response
// before the handler returns.
func TestMemory_RepeatedNames(t *testing.T) {
	const single = 64 << 10 // more than the answer to a name
	b := withMuchState(t)
	info, err := b.Store().Topic("orders")
	if err != nil {
		t.Fatal(err)
	}
	changes := []kmsg.Key{kmsg.DeleteTopics, kmsg.DeleteGroups, kmsg.OffsetDelete, kmsg.OffsetCommit, kmsg.InitProducerID, kmsg.JoinGroup}
	for key, a := range b.apis {
		for variant := 0; variant < 4 && !slices.Contains(changes, kmsg.Key(key)); variant++ {
			req := kmsg.RequestForKey(key)
			req.SetVersion(a.max)
			v := reflect.ValueOf(req).Elem()
			if fill(v, "orders", info.ID, a.max); variant == 3 {
				emptyLists(v, 1)
			}
			if m, ok := req.(*kmsg.MetadataRequest); ok && variant == 3 {
				m.Topics[0].Topic = nil // by id
			}
			repeatLists(v, variant%3, 200)
			a.expected.bytes.Store(0)
			if charged, resp := applied(t, b, req); resp != nil && weight.Of(resp) > charged+single {
				t.Errorf("%s, variant %d: %d bytes are charged for a response of %d", kmsg.NameForKey(key), variant, charged, weight.Of(resp))
			}
		}
	}
}

// applied applies a request. It returns what is charged afterwards, and the response if it is complete.
func applied(t *testing.T, b *Broker, req kmsg.Request) (charged int, resp kmsg.Response) {
	client, server := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, client) }() // ends when the other end is closed
	c := newConn(b, b.listeners[0], server)
	defer c.close()
	ctx, cancel := context.WithTimeout(c.ctx, time.Minute)
	defer cancel()
	c.ctx = ctx
	q := c.newRequest(0)
	q.frame = &bufpool.Buffer{B: framed(req)[4:]}
	defer q.end()
	if err := c.apply(q); err != nil {
		t.Logf("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	if f, ok := q.reply.response.(*fetchResponse); ok {
		return q.call.memory.claim.Held(), &f.FetchResponse
	}
	return q.call.memory.claim.Held(), q.reply.response
}

const mib = 1 << 20

var smallMemory = Options{RequestBytesMax: 4 * mib, MemoryMax: 4 * mib}

// occupy fills the account and overdraws it, so that every charge waits until the result is called.
func occupy(t *testing.T, b *Broker) (release func()) {
	t.Helper()
	c := b.account.Claim(0)
	for _, bytes := range []int{b.account.Room(), b.account.Max()} {
		if err := c.Take(t.Context(), bytes); err != nil {
			t.Fatal(err)
		}
	}
	return c.Close
}

func compressed(c batch.Codec) batch.BuilderOptions {
	o := batch.Plain
	o.Codec, o.Level = c, 1
	return o
}

// TestMemory_Charged: whatever makes a small request take much memory waits for the account, is
// served afterwards, and gives all of it back. Other small requests go on meanwhile.
func TestMemory_Charged(t *testing.T) {
	b := withOrders(t, smallMemory, 1)
	p, other := newPipeline(t, b), newPipeline(t, b)
	roundTrip[kmsg.Response](p, produceOrders(zeros(t, batch.Plain, 3*mib)))
	for i := range 20 {
		roundTrip[kmsg.Response](p, commitOrders(strings.Repeat("g", 2000+i), 1, ""))
	}
	for name, req := range map[string]kmsg.Request{
		"bytes":          produceOrders(zeros(t, batch.Plain, mib/10)),
		"elements":       &kmsg.MetadataRequest{Version: 9, Topics: slices.Repeat([]kmsg.MetadataRequestTopic{{Topic: new("orders")}}, 200)},
		"gzip":           produceOrders(zeros(t, compressed(batch.CodecGzip), mib/10)),
		"snappy":         produceOrders(zeros(t, compressed(batch.CodecSnappy), mib/10)),
		"lz4":            produceOrders(zeros(t, compressed(batch.CodecLZ4), mib/10)),
		"zstd":           produceOrders(zeros(t, compressed(batch.CodecZstd), 20*mib)),
		"search by time": offsetOfOrders(0),
		"records":        fetchOrders(1, 0),
		"response":       &kmsg.ListGroupsRequest{},
	} {
		until(t, "all memory is back", func() bool { return b.account.Used() == b.groupMemory.Used() })
		release := occupy(t, b)
		p.post(req)
		until(t, "the request waits for its "+name, b.account.Scarce)
		roundTrip[kmsg.Response](other, &kmsg.ApiVersionsRequest{})
		release()
		resp := responseTo[kmsg.Response](p, req)
		if codes, _ := found(reflect.ValueOf(resp).Elem()); slices.Max(codes) != 0 || slices.Min(codes) != 0 {
			t.Errorf("%s: codes %v", name, codes)
		}
		if f, ok := resp.(*kmsg.FetchResponse); ok && len(f.Topics[0].Partitions[0].RecordBatches) < 3*mib {
			t.Error("the response lacks the first batch")
		}
	}
}

// TestMemory_LargestRequests: producers and consumers whose messages are each as large as the account
// wait for each other, and keep their connections.
func TestMemory_LargestRequests(t *testing.T) {
	b := withOrders(t, smallMemory, 1)
	b.patient.Store(int64(time.Hour))
	produce := produceOrders(zeros(t, batch.Plain, 4*mib-200))
	var clients sync.WaitGroup
	for range 6 {
		p := newPipeline(t, b)
		clients.Go(func() {
			for _, req := range []kmsg.Request{produce, fetchOrders(1, 0)} {
				_, err := p.Write(framed(req))
				if err == nil {
					_, err = p.receive(req)
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	clients.Wait()
	if at, err := offsetsOf(b.Store(), oncelog.TopicPartition{Topic: "orders"}); err != nil || at.HighWatermark != 6 {
		t.Errorf("%d batches are stored: %v", at.HighWatermark, err)
	}
	until(t, "all memory is back", func() bool { return b.account.Used() == 0 })
}

// TestMemory_PartOfTheRecords: a response has the partitions for which there is memory.
func TestMemory_PartOfTheRecords(t *testing.T) {
	b := withOrders(t, smallMemory, 2)
	p := newPipeline(t, b)
	roundTrip[kmsg.Response](p, produceOrders(zeros(t, batch.Plain, 10), zeros(t, batch.Plain, mib/10)))
	until(t, "all memory is back", func() bool { return b.account.Used() == 0 })
	defer occupy(t, b)()
	got := roundTrip[*kmsg.FetchResponse](p, fetchOrders(2, time.Hour)).Topics[0].Partitions
	if len(got[0].RecordBatches) == 0 || len(got[1].RecordBatches) > 0 || got[1].ErrorCode != 0 || got[1].HighWatermark != 1 {
		t.Errorf("%d and %d bytes; the second partition has code %d and ends at %d", len(got[0].RecordBatches), len(got[1].RecordBatches), got[1].ErrorCode, got[1].HighWatermark)
	}
}

// TestSessions_Bounded: a session cannot grow beyond its share, and ends when it is not used.
func TestSessions_Bounded(t *testing.T) {
	b := withOrders(t, smallMemory, 1)
	p, req := newPipeline(t, b), fetchOrders(1000, 0)
	req.SessionEpoch = epochOpens
	roundTrip[kmsg.Response](p, req)
	if b.reclaimOnce(time.Now(), 0); b.sessions.MemoryBytes() == 0 {
		t.Error("a new session takes no memory")
	}
	if b.reclaimOnce(time.Now().Add(fetchsession.IdleMax+time.Second), 0); b.sessions.MemoryBytes() > 0 {
		t.Error("an old session is kept")
	}
	req.SessionID = roundTrip[*kmsg.FetchResponse](p, req).SessionID
	for code := int16(0); code != 70; code = roundTrip[*kmsg.FetchResponse](p, req).ErrorCode {
		req.Topics[0].Topic += "x"
		if req.SessionEpoch++; req.SessionEpoch > 20 || code != 0 {
			t.Fatalf("the session has %d partitions, and the code %d", 1000*req.SessionEpoch, code)
		}
	}
	if used := b.sessions.MemoryBytes(); used > 0 {
		t.Errorf("%d bytes are left of the session", used)
	}
}

// longID is a request with a transactional id of 32,768 bytes, which kmsg refuses to encode.
type longID struct{ *kmsg.InitProducerIDRequest }

func (r longID) AppendTo(b []byte) []byte {
	b = append(binary.AppendUvarint(b, 32768+1), strings.Repeat("x", 32768)...)
	return append(b, r.InitProducerIDRequest.AppendTo(nil)[1:]...) // without its null id
}

// TestMemory_Refused: a request beyond a limit closes its connection, and leaves nothing behind.
func TestMemory_Refused(t *testing.T) {
	b := withOrders(t, smallMemory, 1)
	longName := addOrders("billing", batch.Producer{}, 1000)
	longName.Topics[0].Topic = strings.Repeat("t", 30_000)
	for name, req := range map[string]kmsg.Request{
		"elements":          &kmsg.DescribeGroupsRequest{Version: 5, Groups: make([]string, 200_000)},
		"long name, echoed": longName,
		"long string":       longID{&kmsg.InitProducerIDRequest{Version: 4}},
	} {
		p := newPipeline(t, b)
		p.post(req)
		if _, err := p.receive(req); err == nil || isTimeout(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
	until(t, "all memory is back", func() bool { return b.account.Used() == 0 })
}

// TestListTransactions_LargePattern: a short expression can stand for millions of instructions.
func TestListTransactions_LargePattern(t *testing.T) {
	p := newPipeline(t, limited(t, Options{}))
	for times, want := range map[int]int16{1: 0, 2000: 128} {
		req := &kmsg.ListTransactionsRequest{Version: 2, TransactionalIDPattern: new(strings.Repeat("x{1000}", times))}
		if got := roundTrip[*kmsg.ListTransactionsResponse](p, req).ErrorCode; got != want {
			t.Errorf("%d repetitions: code %d, want %d", times, got, want)
		}
	}
}

// TestAddPartitions_ManyUnknown: each of many partitions gets its own code.
func TestAddPartitions_ManyUnknown(t *testing.T) {
	p := newPipeline(t, withOrders(t, smallMemory, 2))
	answers := roundTrip[*kmsg.AddPartitionsToTxnResponse](p, addOrders("billing", p.newProducer("billing"), 70_000)).Topics[0].Partitions
	for i, a := range answers {
		if want := map[bool]int16{true: 55, false: 3}[i < 2]; a.ErrorCode != want || len(answers) != 70_000 {
			t.Fatalf("partition %d of %d: code %d, want %d", i, len(answers), a.ErrorCode, want)
		}
	}
}

// TestMemory_RefusedWithCode: where a response has a code for the whole request, a request with too
// many elements gets it, and the connection goes on.
func TestMemory_RefusedWithCode(t *testing.T) {
	b := withOrders(t, smallMemory, 1)
	p := newPipeline(t, b)
	for _, req := range []kmsg.Request{
		fetchOrders(110_000, 0),
		&kmsg.LeaveGroupRequest{Version: 5, Group: "billing", Members: make([]kmsg.LeaveGroupRequestMember, 200_000)},
		&kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: "billing", SubscribedTopicNames: make([]string, 200_000)},
	} {
		if codes, _ := found(reflect.ValueOf(roundTrip[kmsg.Response](p, req)).Elem()); !slices.Equal(codes, []int16{42}) {
			t.Errorf("%s: codes %v, want 42", kmsg.NameForKey(req.Key()), codes)
		}
	}
	until(t, "all memory is back", func() bool { return b.account.Used() == 0 })
}

// TestFetch_RepeatedPartition: a partition is read once, with the last values of the request.
func TestFetch_RepeatedPartition(t *testing.T) {
	p, req := newPipeline(t, withOrders(t, Options{}, 2)), fetchOrders(3, 0)
	named := req.Topics[0].Partitions
	named[2].Partition, named[2].FetchOffset = 0, 7
	got := roundTrip[*kmsg.FetchResponse](p, req).Topics[0].Partitions
	if len(got) != 2 || got[0].Partition != 0 || got[0].ErrorCode != 1 || got[1].ErrorCode != 0 {
		t.Errorf("got %+v, want partition 0 out of range, and partition 1", got)
	}
}

// TestMemory_AllComesBack: clients pipeline any requests, and leave at any byte. The account ends at
// zero, also if the broker stops meanwhile.
func TestMemory_AllComesBack(t *testing.T) {
	opens := fetchOrders(50, 0)
	opens.SessionEpoch = epochOpens
	silent := produceOrders(zeros(t, batch.Plain, mib/10))
	silent.Acks = 0
	waits := fetchOrders(50, 20*time.Millisecond)
	waits.MinBytes = 50 * mib
	var frames [][]byte
	for _, req := range []kmsg.Request{
		opens, silent, waits, fetchOrders(50, 0), offsetOfOrders(0), commitOrders("billing", 1, ""), initProducer("billing"),
		produceOrders(zeros(t, batch.Plain, mib)), produceOrders(zeros(t, compressed(batch.CodecZstd), 2*mib)),
		addOrders("billing", batch.Producer{}, 1000), &kmsg.MetadataRequest{Version: 9}, &kmsg.ProduceRequest{Version: 2},
		&kmsg.JoinGroupRequest{Version: 3, Group: "billing", SessionTimeoutMillis: 10, RebalanceTimeoutMillis: 10, ProtocolType: "connect",
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: make([]byte, 50_000)}}},
	} {
		frames = append(frames, framed(req))
	}
	for _, stops := range []bool{false, true} {
		o := smallMemory
		o.Groups.SessionMin = time.Millisecond
		b := withOrders(t, o, 50)
		b.patient.Store(int64(200 * time.Millisecond))
		var clients sync.WaitGroup
		for seed := range uint64(60) {
			p, r := newPipeline(t, b), rand.New(rand.NewPCG(seed, 0))
			clients.Go(func() { p.sendAndLeave(r, frames) })
		}
		if stops {
			until(t, "memory is charged", func() bool { return b.received.Load() > mib })
			if err := b.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		clients.Wait()
		until(t, "all connections have ended", func() bool { return b.Metrics().Connections == 0 })
		b.sessions.Expire(time.Now().Add(time.Hour))
		until(t, "all memory is back", func() bool { return b.account.Used() == 0 && !b.account.Scarce() })
	}
}

// sendAndLeave sends some frames and a part of one, reads a part of the responses, and closes the
// connection. Errors are those of a broker that has closed it.
func (p *pipeline) sendAndLeave(r *rand.Rand, frames [][]byte) {
	defer p.Close()
	var message []byte
	for range 1 + r.IntN(8) {
		message = append(message, frames[r.IntN(len(frames))]...)
	}
	_ = p.SetDeadline(time.Now().Add(time.Duration(r.IntN(500)) * time.Millisecond))
	_, _ = p.Write(message[:len(message)-r.IntN(2)*r.IntN(len(message))])
	_, _ = io.CopyN(io.Discard, p, r.Int64N(2*mib))
}

// epochOpens is the session epoch with which a Fetch opens a session (KIP-227).
const epochOpens = 0
