package broker

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// withWriter returns a client, and the broker's side of its connection, after a response that had to wait.
func withWriter(t *testing.T, b *Broker) (p *pipeline, c *conn) {
	t.Helper()
	p = newPipeline(t, b)
	roundTrip[kmsg.Response](p, fetchOrders(1, time.Millisecond))
	b.eachConn(func(only *conn) { c = only })
	return p, c
}

// writerOf identifies the writer of a connection. It returns nil if there is none.
func writerOf(c *conn) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writer.wake
}

func TestWriter_StaysWhileBusy(t *testing.T) {
	t.Parallel()
	p, c := withWriter(t, withOrders(t, Options{}, 1))
	// A pause of the machine makes the connection idle, so one good round is enough.
	until(t, "one goroutine writes all responses", func() bool {
		first := writerOf(c)
		for began := time.Now(); time.Since(began) < writerIdleMax*3/2; time.Sleep(20 * time.Millisecond) {
			roundTrip[kmsg.Response](p, fetchOrders(1, time.Millisecond))
		}
		return first != nil && writerOf(c) == first
	})
}

func TestWriter_EndsWhenIdle(t *testing.T) {
	t.Parallel()
	b := withOrders(t, Options{}, 1)
	p, c := withWriter(t, b)
	for _, wait := range []time.Duration{writerIdleMax * 3 / 2, time.Millisecond} { // The timer expires during the first.
		roundTrip[kmsg.Response](p, fetchOrders(1, wait))
		until(t, "the idle connection has no writer", func() bool { return writerOf(c) == nil })
	}
	if err := b.Close(context.Background()); err != nil { // It waits for all goroutines.
		t.Fatal(err)
	}
}

func TestWriter_EndsWithConnection(t *testing.T) {
	b := withOrders(t, Options{}, 1)
	p, c := withWriter(t, b)
	p.Close()
	untilOpen(t, b, 0)
	if writerOf(c) != nil {
		t.Error("the writer outlives its connection")
	}
}
