package broker

import (
	"bufio"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/oncelog/oncelog/batch"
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

// TestGather_NextRequestIsInTheSocket: a request counts as arrived although it exceeds the buffer.
func TestGather_NextRequestIsInTheSocket(t *testing.T) {
	b := withOrders(t, Options{}, 1)
	produce := func(size int) []byte { return framed(produceOrders(zeros(t, batch.Plain, size))) }
	small, medium := produce(10), produce(16<<10)
	for name, c := range map[string]struct {
		first, next []byte
		want        bool
	}{
		"whole":             {medium, medium, true},
		"a byte is missing": {medium, medium[:len(medium)-1], false},
		"half a head":       {medium, medium[:3], false},
		"nothing":           {medium, nil, false},
		"no append":         {medium, framed(fetchOrders(1, 0)), false},
		"after a small one": {small, medium, false}, // the kernel is not asked
	} {
		client, server := connected(t)
		conn, r := newConn(b, b.listeners[0], server), bufio.NewReaderSize(server, readBytes)
		if _, err := client.Write(c.first); err != nil {
			t.Fatal(err)
		}
		if err := conn.serveRequest(r); err != nil {
			t.Fatal(err)
		}
		if _, err := client.Write(c.next); err != nil {
			t.Fatal(err)
		}
		arrived := newUnread(socketOf(server))
		until(t, "all has arrived", func() bool { return arrived.atLeast() == len(c.next) })
		if got := conn.hasAppend(r); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
		conn.close()
	}
}

// connected returns the two ends of a TCP connection.
func connected(t *testing.T) (client, server net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if client, err = net.Dial("tcp", l.Addr().String()); err == nil {
		t.Cleanup(func() { client.Close() })
		server, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	return client, server
}

func TestConn_SocketBuffers(t *testing.T) {
	const size = 50 << 10
	b := limited(t, Options{SocketBufferBytes: size})
	if err := client(t, b).Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	checked := 0
	b.eachConn(func(c *conn) {
		err := c.socket.Control(func(fd uintptr) {
			for _, option := range []int{syscall.SO_RCVBUF, syscall.SO_SNDBUF} {
				if got, err := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, option); err != nil || got != 2*size { // see socket(7)
					t.Errorf("option %d is %d, %v, want %d", option, got, err, 2*size)
				}
			}
		})
		if err == nil {
			checked++
		}
	})
	if checked == 0 {
		t.Error("the broker has no connection")
	}
}
