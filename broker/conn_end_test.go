package broker

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
	"github.com/oncelog/oncelog/internal/basics/owner"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// withEachConnection runs a test twice, with a broker that has the topic "orders" and a connection to it.
func withEachConnection(t *testing.T, test func(*testing.T, *Broker, *pipeline)) {
	withAndWithoutTLS(t, func(t *testing.T, secure bool) {
		t.Parallel()
		k := newSlowBed(t, secure, oncelog.Options{})
		test(t, k.Broker, k.dial())
	})
}

// closeInBackground begins to stop a broker. The function that it returns waits for the end.
func closeInBackground(t *testing.T, b *Broker) (wait func()) {
	result := make(chan error, 1)
	go func() { result <- b.Close(t.Context()) }()
	return func() {
		if err := <-result; err != nil {
			t.Error(err)
		}
	}
}

// checkLastResponses has the broker write five responses, and calls end. Like Kafka's clients, it then sends before it
// reads each response, and fails if that write does.
func checkLastResponses(t *testing.T, b *Broker, p *pipeline, end func()) {
	req := metadataOfTopic("orders")
	p.post(req, req, req, req, req)
	var size [4]byte
	if _, err := io.ReadFull(p, size[:]); err != nil {
		t.Fatal(err)
	}
	each := 4 + int64(binary.BigEndian.Uint32(size[:]))
	until(t, "the responses are written", func() bool { return b.sent.Load() == 5*each })
	end()
	until(t, "the broker ends the connection", func() bool {
		open := false
		b.eachConn(func(c *conn) { open = open || c.ctx.Err() == nil })
		return !open
	})
	for _, bytes := range []int64{each - 4, each, each, each, each} {
		p.post(req)
		if _, err := io.CopyN(io.Discard, p, bytes); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := p.receive(req); !errors.Is(err, io.EOF) {
		t.Errorf("after the last response: %v, want the end of the connection", err)
	}
	p.Close()
}

func TestParting_BrokerStops(t *testing.T) {
	withEachConnection(t, func(t *testing.T, b *Broker, p *pipeline) {
		var wait func()
		checkLastResponses(t, b, p, func() { wait = closeInBackground(t, b) })
		wait()
	})
}

func TestParting_LeaderHandsOver(t *testing.T) {
	t.Parallel()
	k := newBed(t, Options{})
	b := k.running[k.inSync()]
	var wait func()
	checkLastResponses(t, b, newPipeline(t, b), func() { wait = closeInBackground(t, b) })
	wait()
}

func TestParting_RequestRefused(t *testing.T) {
	withEachConnection(t, func(t *testing.T, b *Broker, p *pipeline) {
		checkLastResponses(t, b, p, func() { p.post(&kmsg.MetadataRequest{Version: 99}) })
	})
}

func TestParting_ResponseFails(t *testing.T) {
	withEachConnection(t, func(t *testing.T, b *Broker, p *pipeline) {
		checkLastResponses(t, b, p, func() {
			b.eachConn(func(c *conn) { c.closeAfter(errRecordsGone) })
		})
	})
}

func TestParting_RequestOverdue(t *testing.T) {
	withEachConnection(t, func(t *testing.T, b *Broker, p *pipeline) {
		checkLastResponses(t, b, p, func() {
			b.eachConn(func(c *conn) { c.admitted.Add(1) })
			(&clustered{broker: b}).endRequests(true)
		})
	})
}

// The broker stops although its client neither reads nor closes, and the socket is full.
func TestParting_ClientReadsNothing(t *testing.T) {
	t.Parallel()
	withEachConnection(t, func(t *testing.T, b *Broker, p *pipeline) {
		roundTrip[kmsg.Response](p, produceOrders(zeros(t, batch.Plain, slowBytes)))
		p.post(fetchOrders(1, 0))
		if _, err := p.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		p.post(fetchOrders(1, 0))
		closeInBackground(t, b)()
	})
}

// The connection of an idle client closes without the timer that limits the wait for a busy one.
func TestParting_IdleClient(t *testing.T) {
	withEachConnection(t, func(t *testing.T, b *Broker, p *pipeline) {
		roundTrip[kmsg.Response](p, metadataOfTopic("orders"))
		b.eachConn(func(c *conn) {
			c.beginParting()
			c.parting.timer.Stop()
		})
		until(t, "the connection is closed", func() bool { return b.connections.Load() == 0 })
	})
}

// unacknowledged returns a Produce with acks=0.
func unacknowledged(t *testing.T, topic string) *kmsg.ProduceRequest {
	req := produceOrders(zeros(t, batch.Plain, 10))
	req.Acks = 0
	req.Topics[0].Topic = topic
	return req
}

// checkLearnsOfEnd calls end, and has the client write as soon as the broker's direction of the socket is closed. The
// other direction must be closed too, because it would swallow the client's records.
func checkLearnsOfEnd(t *testing.T, b *Broker, p *pipeline, end func(*conn)) {
	socket := p.Conn
	if secure, ok := socket.(*tls.Conn); ok {
		socket = secure.NetConn()
	}
	frame := framed(unacknowledged(t, "orders"))
	end(b.allConns()[0])
	if _, err := io.Copy(io.Discard, socket); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the connection has not ended")
	}
	const writes = 20 // The first one causes a reset, which takes a moment to arrive.
	for range writes {
		if _, err := p.Write(frame); err != nil {
			return
		}
		time.Sleep(time.Millisecond)
	}
	t.Errorf("%d writes have succeeded after the end", writes)
}

func awaitOrders(t *testing.T, b *Broker, end int64) {
	until(t, "the records are stored", func() bool {
		l, err := owner.Inside(b.Store()).Log(oncelog.TopicPartition{Topic: "orders"})
		return err == nil && l.Frontiers().LogEnd == end
	})
}

// A writer with acks=0 never reads, so only a failed write shows it the end.
func TestParting_WriterWithoutAcks(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*pipeline, *conn){
		"the broker stops":     func(p *pipeline, c *conn) { p.t.Cleanup(closeInBackground(p.t, c.broker)) },
		"a record is refused":  func(p *pipeline, _ *conn) { p.post(unacknowledged(p.t, "absent"), unacknowledged(p.t, "orders")) },
		"a version is refused": func(p *pipeline, _ *conn) { p.post(&kmsg.ProduceRequest{Version: 99}) },
		"the client stalls":    func(_ *pipeline, c *conn) { c.hangUp() },
		"a request is overdue": func(_ *pipeline, c *conn) {
			c.admitted.Add(1)
			(&clustered{broker: c.broker}).endRequests(true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withEachConnection(t, func(t *testing.T, b *Broker, p *pipeline) {
				roundTrip[kmsg.Response](p, metadataOfTopic("orders"))
				p.post(unacknowledged(t, "orders"), unacknowledged(t, "orders"))
				awaitOrders(t, b, 2)
				checkLearnsOfEnd(t, b, p, func(c *conn) { end(p, c) })
			})
		})
	}
}

// The first request after a login is refused before the broker can see that it has acks=0.
func TestParting_FirstRequestAfterLoginIsTooLarge(t *testing.T) {
	t.Parallel()
	o := Options{Listeners: []Listener{{SASL: []string{"PLAIN"}}}, Users: map[string]string{"alice": "secret"}}
	b, err := Start(t.TempDir(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close(context.Background()) })
	p := newPipeline(t, b)
	if resp := p.beginLogin("PLAIN", "\x00alice\x00secret"); resp.ErrorCode != 0 {
		t.Fatalf("the login has the code %d", resp.ErrorCode)
	}
	checkLearnsOfEnd(t, b, p, func(*conn) {
		if _, err := p.Write(binary.BigEndian.AppendUint32(nil, 1<<30)); err != nil {
			t.Fatal(err)
		}
	})
}

// A client that mixes both kinds of Produce has time for a recent response, but not for an old one.
func TestParting_AcksThenNone(t *testing.T) {
	withEachConnection(t, func(t *testing.T, b *Broker, p *pipeline) {
		roundTrip[kmsg.Response](p, produceOrders(zeros(t, batch.Plain, 10)))
		p.post(unacknowledged(t, "orders"))
		awaitOrders(t, b, 2)
		checkLearnsOfEnd(t, b, p, func(c *conn) {
			c.parting.responded.Add(int64(time.Hour))
			if c.readingTime() <= 0 {
				t.Error("the client has no time to read a recent response")
			}
			c.parting.responded.Add(-int64(time.Hour + pipelinedSilenceMin))
			c.hangUp()
		})
	})
}

// deadlineConn records the read deadlines of a connection.
type deadlineConn struct {
	net.Conn
	deadline time.Time
	changes  int
}

func (c *deadlineConn) SetReadDeadline(t time.Time) error {
	c.deadline = t
	c.changes++
	return nil
}

func TestReadWithin_MovesTheDeadlineRarely(t *testing.T) {
	socket := &deadlineConn{}
	c := &conn{broker: limited(t, Options{}), net: socket}
	const long, short = 1000 * time.Hour, time.Second
	for i, limit := range []time.Duration{long, long, long, short, short, long} {
		time.Sleep(2 * time.Millisecond)
		before := time.Now()
		if err := c.readWithin(limit); err != nil {
			t.Fatal(err)
		}
		if socket.deadline.Sub(before) < limit || time.Until(socket.deadline) > limit+limit/1000 {
			t.Errorf("call %d leaves %v, want %v", i, socket.deadline.Sub(before), limit)
		}
	}
	if socket.changes != 4 {
		t.Errorf("the deadline was set %d times, want 4", socket.changes)
	}
}

// TestConnections_Idle: thousands of connections that do nothing take little, and do not slow down
// others.
func TestConnections_Idle(t *testing.T) {
	sample.Slow(t)
	const n = 4000
	b := limited(t, Options{ConnectionsMax: n + 100})
	worker := client(t, b)
	produce := func() time.Duration {
		began := time.Now()
		for range 50 {
			if err := worker.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("apples")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		return time.Since(began)
	}
	produce()
	alone := produce()
	before := memoryInUse()
	for range n {
		c, err := net.Dial("tcp", b.Addr())
		if err != nil {
			t.Skipf("this machine allows no more connections: %v", err)
		}
		defer c.Close()
	}
	for end := time.Now().Add(20 * time.Second); b.Metrics().Connections < n && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
	each := (memoryInUse() - before) / n
	among := produce()
	t.Logf("%d bytes a connection; 50 records take %v, alone %v", each, among, alone)
	if each > 24<<10 { // with the end of the client, in the same process
		t.Errorf("an idle connection takes %d bytes", each)
	}
	if among > 10*alone+time.Second {
		t.Errorf("among idle connections 50 records take %v, alone %v", among, alone)
	}
}

// memoryInUse returns what the heap and the stacks take.
func memoryInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}
