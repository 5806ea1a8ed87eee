package broker

import (
	"bufio"
	"net"
	"testing"

	"github.com/oncelog/oncelog/batch"
)

// TestGather_NextRequestIsInTheSocket: a request counts as arrived although it exceeds the buffer.
func TestGather_NextRequestIsInTheSocket(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	medium := framed(produceOrders(zeros(t, batch.Plain, 16<<10)))
	for name, c := range map[string]struct {
		sent   []byte
		latest int
		want   bool
	}{
		"whole":             {medium, len(medium), true},
		"a byte is missing": {medium[:len(medium)-1], len(medium), false},
		"half a head":       {medium[:3], len(medium), false},
		"nothing":           {nil, len(medium), false},
		"no append":         {framed(fetchOrders(1, 0)), len(medium), false},
		"after a small one": {medium, 200, false}, // the kernel is not asked
	} {
		client, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		server, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		if _, err := client.Write(c.sent); err != nil {
			t.Fatal(err)
		}
		conn := &conn{latest: c.latest, unread: newUnread(socketOf(server))}
		until(t, "all has arrived", func() bool { return conn.unread.atLeast() == len(c.sent) })
		if got := conn.hasAppend(bufio.NewReaderSize(server, readBytes)); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
