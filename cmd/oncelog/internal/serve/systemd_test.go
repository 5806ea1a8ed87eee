package serve

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/oncelog/oncelog/broker"
)

// TestInherit: the sockets that systemd opened are used, if they are for this process.
func TestInherit(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	passed, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	defer passed.Close()
	first, err := syscall.Dup(int(passed.Fd())) // inherit closes it
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("LISTEN_FDS", "1")
	t.Setenv("LISTEN_PID", "1")
	list := []broker.Listener{{}}
	if err := inherit(list, first); err != nil || list[0].Open != nil {
		t.Errorf("sockets of another process: %v, %v", list[0].Open, err)
	}
	t.Setenv("LISTEN_PID", strconv.Itoa(os.Getpid()))
	if err := inherit(make([]broker.Listener, 2), first); err == nil {
		t.Error("one socket is enough for two listeners")
	}
	if err := inherit(list, first); err != nil || list[0].Open.Addr().String() != l.Addr().String() {
		t.Fatalf("%v, %v", list[0].Open, err)
	}
	list[0].Open.Close()
}

// TestNotify: systemd gets the state.
func TestNotify(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	socket, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	if err := notify("READY=1"); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 100)
	if err := socket.SetReadDeadline(time.Now().Add(5 * time.Second)); err != nil {
		t.Fatal(err)
	}
	n, _, err := socket.ReadFrom(got)
	if err != nil || string(got[:n]) != "READY=1" {
		t.Errorf("%q, %v", got[:n], err)
	}
}
