package broker

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker/internal/memory"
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
