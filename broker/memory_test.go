package broker

import (
	"encoding/binary"
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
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
