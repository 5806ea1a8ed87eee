package broker

import (
	"net"
	"testing"
	"time"
)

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
