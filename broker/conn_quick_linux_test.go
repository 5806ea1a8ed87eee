package broker

import (
	"io"
	"testing"
)

func TestQuickWriter_DoesNotOvertakeTheSpool(t *testing.T) {
	b := withOrders(t, Options{}, 1)
	client, server := connected(t)
	c := newConn(b, b.listeners[0], server)
	defer c.out.discard()
	c.out.spooling.Store(true)
	if _, err := c.out.Write([]byte("spooled, ")); err != nil {
		t.Fatal(err)
	}
	c.gathered.frames = gatherBuffers.Get()
	c.gathered.frames.SetString("gathered")
	if err := c.finishWriting(); err != nil {
		t.Fatal(err)
	}
	c.linger(-1)
	c.close()
	if got, err := io.ReadAll(client); string(got) != "spooled, gathered" || err != nil {
		t.Errorf("the client receives %q, %v", got, err)
	}
}
