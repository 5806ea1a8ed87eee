package broker

import (
	"encoding/binary"
	"errors"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/batch"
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
