package serve

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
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
	s := &serving{options: broker.Options{Listeners: list}}
	if err := s.inherit(first); err != nil || list[0].Open != nil {
		t.Errorf("sockets of another process: %v, %v", list[0].Open, err)
	}
	t.Setenv("LISTEN_PID", strconv.Itoa(os.Getpid()))
	if err := new(serving).inherit(first); err == nil {
		t.Error("a socket needs no listener")
	}
	if err := s.inherit(first); err != nil || list[0].Open.Addr().String() != l.Addr().String() {
		t.Fatalf("%v, %v", list[0].Open, err)
	}
	list[0].Open.Close()
}

// socketAt is a socket that only has an address.
type socketAt struct {
	net.Listener
	at string
}

func (s socketAt) Addr() net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(s.at)) }

// TestAssign: a socket does not change the address that the user has chosen for a listener.
func TestAssign(t *testing.T) {
	for _, c := range []struct {
		listeners, socket string
		want              int // the listener that gets it; -1: the start is refused
	}{
		{"", "[::]:19092", 0},
		{"SASL_PLAINTEXT://:9093,PLAINTEXT://:9092", "[::]:9092", 1},
		{"PLAINTEXT://127.0.0.1:9092", "127.0.0.1:9092", 0},
		{"PLAINTEXT://127.0.0.1:9092", "[::]:9092", -1},
		{"PLAINTEXT://:9094,SASL_PLAINTEXT://:9093", "[::]:9092", -1},
	} {
		s, err := configured(t, "log.dir=/a", []string{"KAFKA_LISTENERS=" + c.listeners})
		mustSucceed(t, err)
		err = s.assign([]net.Listener{socketAt{at: c.socket}})
		if got := slices.IndexFunc(s.options.Listeners, func(l broker.Listener) bool { return l.Open != nil }); got != c.want || (err != nil) != (got < 0) {
			t.Errorf("%+v: listener %d, %v", c, got, err)
		}
	}
}

// TestAssign_DefaultListen: a socket that was opened to the network does not serve the unit's listener without a
// password. The units of earlier releases keep their open socket.
func TestAssign_DefaultListen(t *testing.T) {
	for _, c := range []struct {
		flags, socket   string
		refused, warned bool
	}{
		{flags: "--default-listen localhost:9092", socket: "127.0.0.1:9092"},
		{flags: "--default-listen localhost:9092", socket: "[::]:9092", refused: true},
		{flags: "--default-listen localhost:9092", socket: "192.0.2.5:9093", refused: true},
		{flags: "--default-listen localhost:9092 --listen :9092", socket: "[::]:9092"},
		{flags: "--default-listen localhost:9092 --listen :9092", socket: "127.0.0.1:9092", warned: true},
		{flags: "--default-listen :9092", socket: "[::]:9092"},
		{flags: "--default-listen :9092", socket: "192.0.2.5:19092"},
		{flags: "--default-listen :9092", socket: "127.0.0.1:9092"},
	} {
		s, err := configured(t, "log.dir=/a", nil, strings.Fields(c.flags)...)
		mustSucceed(t, err)
		err = s.assign([]net.Listener{socketAt{at: c.socket}})
		warned := strings.Contains(strings.Join(s.warnings, "\n"), "ListenStream")
		if (err != nil) != c.refused || warned != c.warned {
			t.Errorf("%+v: %v, warnings %q", c, err, s.warnings)
		}
	}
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
