package broker_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog/broker"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// wire is a connection without a client library.
type wire struct {
	net.Conn
	t     *testing.T
	fixed bool // The test has set its own deadline.
}

func dial(t *testing.T, b *broker.Broker) *wire {
	t.Helper()
	c, err := net.Dial("tcp", b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	w := &wire{Conn: c, t: t}
	w.renewDeadline()
	return w
}

// SetDeadline sets a deadline that later requests do not move.
func (w *wire) SetDeadline(deadline time.Time) error {
	w.fixed = true
	return w.Conn.SetDeadline(deadline)
}

// renewDeadline gives the next request ten seconds. One deadline for all requests would depend on the machine's speed.
func (w *wire) renewDeadline() {
	w.t.Helper()
	if w.fixed {
		return
	}
	if err := w.Conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		w.t.Fatal(err)
	}
}

func (w *wire) send(b []byte) {
	w.t.Helper()
	w.renewDeadline()
	if _, err := w.Write(b); err != nil {
		w.t.Fatal(err)
	}
}

// request sends a request.
func (w *wire) request(correlation int32, req kmsg.Request) {
	w.t.Helper()
	w.send(new(kmsg.RequestFormatter).AppendRequest(nil, req, correlation))
}

// response returns the next response without its size.
func (w *wire) response() (correlation int32, body []byte) {
	w.t.Helper()
	var size [4]byte
	if _, err := io.ReadFull(w, size[:]); err != nil {
		w.t.Fatal(err)
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(w, frame); err != nil {
		w.t.Fatal(err)
	}
	return int32(binary.BigEndian.Uint32(frame)), frame[4:]
}

// closed fails the test if the broker does not close the connection soon.
func (w *wire) closed() {
	w.t.Helper()
	if rest, err := io.ReadAll(w); errors.Is(err, os.ErrDeadlineExceeded) {
		w.t.Error("the connection is still open")
	} else if len(rest) > 0 {
		w.t.Errorf("the broker answered %x", rest)
	}
}

// TestConn_Rubbish: bytes that are no request close their connection, and no other.
func TestConn_Rubbish(t *testing.T) {
	b := start(t, "", broker.Options{})
	good := dial(t, b)
	for name, sent := range map[string][]byte{
		"negative size":       {0xff, 0xff, 0xff, 0xff, 0},
		"http":                []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
		"empty frame":         {0, 0, 0, 0},
		"short header":        {0, 0, 0, 4, 0, 3, 0, 1},
		"unknown API":         {0, 0, 0, 10, 0x7f, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff},
		"unknown version":     {0, 0, 0, 10, 0, 3, 0, 99, 0, 0, 0, 1, 0xff, 0xff},
		"client id too long":  {0, 0, 0, 10, 0, 3, 0, 1, 0, 0, 0, 1, 0x7f, 0xff},
		"many topics claimed": {0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff},
		"tags without end":    {0, 0, 0, 12, 0, 3, 0, 9, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff},
	} {
		t.Run(name, func(t *testing.T) {
			bad := dial(t, b)
			bad.send(sent)
			bad.closed()
		})
	}
	good.request(7, kmsg.NewPtrMetadataRequest())
	if correlation, _ := good.response(); correlation != 7 {
		t.Errorf("another connection got the response to request %d", correlation)
	}
}

// TestConn_AnnouncedSize: a request takes the memory that it sends, not what it announces.
func TestConn_AnnouncedSize(t *testing.T) {
	b := start(t, "", broker.Options{})
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	const clients = 20
	for range clients {
		w := dial(t, b)
		w.send([]byte{0x06, 0, 0, 0}) // 96 MiB
		w.send(make([]byte, 1000))
	}
	if _, err := admin(t, b).ListTopics(t.Context()); err != nil { // what was sent before is read by now, or soon
		t.Fatal(err)
	}
	time.Sleep(50 * time.Millisecond)
	runtime.ReadMemStats(&after)
	if grown := after.TotalAlloc - before.TotalAlloc; grown > 32<<20 {
		t.Errorf("%d half requests took %d MiB", clients, grown>>20)
	}
}

// TestConn_Order: responses have the order of the requests, also if an earlier one has to wait.
func TestConn_Order(t *testing.T) {
	b := start(t, "", broker.Options{})
	create(t, b, "orders", 1)
	w := dial(t, b)
	began := time.Now()
	w.request(1, fetchRequest("orders", 0, 200*time.Millisecond))
	for i := int32(2); i < 50; i++ {
		w.request(i, kmsg.NewPtrMetadataRequest())
	}
	for i := int32(1); i < 50; i++ {
		if got, _ := w.response(); got != i {
			t.Fatalf("response %d came where %d was due", got, i)
		}
	}
	if waited := time.Since(began); waited < 150*time.Millisecond {
		t.Errorf("the fetch waited %v, and there was nothing to read", waited)
	}
}

// TestAPIVersions_TooNew: a client with newer versions learns which one to use.
func TestAPIVersions_TooNew(t *testing.T) {
	b := start(t, "", broker.Options{})
	w := dial(t, b)
	for _, version := range []byte{6, 7, 127} {
		w.send([]byte{0, 0, 0, 12, 0, 18, 0, version, 0, 0, 0, 9, 0xff, 0xff, 0xaa, 0xbb})
		_, body := w.response()
		resp := kmsg.NewPtrApiVersionsResponse()
		if err := resp.ReadFrom(body); err != nil {
			t.Fatalf("version %d: %v in %x", version, err, body)
		}
		if resp.ErrorCode != kerr.UnsupportedVersion.Code || len(resp.ApiKeys) != 1 || resp.ApiKeys[0].ApiKey != 18 || resp.ApiKeys[0].MaxVersion != 5 {
			t.Errorf("version %d: %+v", version, resp)
		}
	}
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 4, "test", "1"
	w.request(10, req)
	if _, body := w.response(); !bytes.Contains(body, []byte("transaction.version")) {
		t.Errorf("the response has no features: %x", body)
	}
}

// TestConn_NeverReads: a client that does not read its responses costs little memory, does not
// disturb others, and does not keep the broker from stopping.
func TestConn_NeverReads(t *testing.T) {
	sample.Slow(t)
	b := start(t, "", broker.Options{})
	create(t, b, "orders", 1)
	const size = 1 << 20
	producer := connect(t, b, kgo.ProducerBatchMaxBytes(size), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err := producer.ProduceSync(t.Context(), record("orders", strings.Repeat("x", size-1000))).FirstErr(); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	for grows := true; grows; { // until the journal, which is in memory, is filled
		last := before.HeapAlloc
		time.Sleep(100 * time.Millisecond)
		runtime.GC()
		runtime.ReadMemStats(&before)
		grows = before.HeapAlloc > last+size/2
	}
	w := dial(t, b)
	w.SetDeadline(time.Now().Add(300 * time.Millisecond))
	formatter := new(kmsg.RequestFormatter)
	for i := range int32(100_000) { // until the broker reads no more
		if _, err := w.Write(formatter.AppendRequest(nil, fetchRequest("orders", 0, 0), i)); err != nil {
			break
		}
	}
	if got := consume(t, connect(t, b, kgo.ConsumeTopics("orders")), 1); len(got[0]) != size-1000 {
		t.Errorf("another client got %d bytes", len(got[0]))
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 16*size {
		t.Errorf("the responses take %d MiB", grown>>20)
	}
	began := time.Now()
	stop(t, b)
	if took := time.Since(began); took > 6*time.Second {
		t.Errorf("the broker took %v to stop", took)
	}
}

// fetchRequest asks for the first partition of a topic.
func fetchRequest(topic string, offset int64, wait time.Duration) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 11, int32(wait.Milliseconds()), 1, 50<<20
	t, p := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, 50<<20
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

// largeRequest returns a Produce request of about size bytes, to a topic that does not exist.
func largeRequest(size int) []byte {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks = 7, -1
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: "absent", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, size)}}}}
	return new(kmsg.RequestFormatter).AppendRequest(nil, req, 1)
}

// TestConn_SlowRequestAfterLargeOne: the short time for which a large buffer is kept does not
// limit how long the next request takes to arrive.
func TestConn_SlowRequestAfterLargeOne(t *testing.T) {
	w, request := dial(t, start(t, "", broker.Options{})), largeRequest(200<<10)
	w.send(request)
	w.response()
	w.send(request[:1000])
	time.Sleep(1300 * time.Millisecond)
	w.send(request[1000:])
	if correlation, _ := w.response(); correlation != 1 {
		t.Errorf("got the response to request %d", correlation)
	}
}

// TestConn_LargeRequestsShareABuffer: a busy producer causes no allocation by the size of its
// requests.
func TestConn_LargeRequestsShareABuffer(t *testing.T) {
	const size, requests = 6 << 20, 80
	w, request := dial(t, start(t, "", broker.Options{})), largeRequest(size)
	var before, after runtime.MemStats
	allocating := 0
	for range requests {
		runtime.ReadMemStats(&before)
		w.send(request)
		w.response()
		if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc >= size {
			allocating++
		}
	}
	if allocating > requests/2 { // The race detector makes pools drop a quarter of their buffers at random.
		t.Errorf("%d of %d requests have allocated their %d MiB", allocating, requests, size>>20)
	}
}

// TestConn_SmallRequestsReleaseALargeBuffer: a connection that stays busy does not keep the memory
// of its largest request.
func TestConn_SmallRequestsReleaseALargeBuffer(t *testing.T) {
	sample.Slow(t)
	const size = 40 << 20
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // a pool keeps its buffers over one collection
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	w := dial(t, start(t, "", broker.Options{}))
	before := heap()
	w.send(largeRequest(size))
	w.response()
	for range 14 {
		time.Sleep(100 * time.Millisecond)
		w.send(largeRequest(100))
		w.response()
	}
	if held := heap() - before; held > size/2 {
		t.Errorf("%d MiB are still held", held>>20)
	}
}
