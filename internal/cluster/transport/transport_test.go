package transport

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oncelog/oncelog/internal/basics/bufpool"
	"github.com/oncelog/oncelog/internal/cluster/protocol"
	"github.com/oncelog/oncelog/internal/test/sample"
)

// end is a transport with a receiver that records what arrives.
type end struct {
	*Transport
	address  string
	messages chan []byte
	answers  chan error
	lost     chan string
	closing  chan struct{}

	mu    sync.Mutex
	lines bytes.Buffer
}

func start(t *testing.T, o Options) *end {
	t.Helper()
	e := &end{messages: make(chan []byte), answers: make(chan error, 100), lost: make(chan string, 100), closing: make(chan struct{})}
	o.Listener, o.Logger = must(net.Listen("tcp", "127.0.0.1:0")), slog.New(slog.NewTextHandler(e, nil))
	e.Transport, e.address = must(New(o)), o.Listener.Addr().String()
	e.Start(e)
	t.Cleanup(func() {
		close(e.closing)
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return e
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (e *end) Receive(m *bufpool.Buffer) error {
	select {
	case e.messages <- m.B:
	case <-e.closing:
	}
	return nil
}

func (e *end) Greeted(greeting []byte) ([]byte, error) {
	if string(greeting) != "hello" {
		return nil, errors.New("it belongs to another cluster")
	}
	return []byte("welcome"), nil
}

func (e *end) Answered(_ string, answer []byte, err error) {
	if err == nil && string(answer) != "welcome" {
		err = errors.New("wrong answer")
	}
	e.answers <- err
}

func (e *end) Lost(address string) { e.lost <- address }

func (e *end) Predecessors() []protocol.Founding { return nil }

func (e *end) Serve(s protocol.Stream) error {
	_, err := io.Copy(s, s)
	return err
}

func (e *end) Write(line []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.lines.Write(line)
}

func (e *end) logged() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.lines.String()
}

func (e *end) awaitLine(t *testing.T, part string) {
	t.Helper()
	for limit := time.Now().Add(time.Minute); !strings.Contains(e.logged(), part); time.Sleep(time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("the log lacks %q:\n%s", part, e.logged())
		}
	}
}

// greet returns the outcome of a greeting. It repeats one that a slow machine has timed out.
func (e *end) greet(to *end, text string) (err error) {
	for range 30 {
		e.Greet(to.address, []byte(text))
		if err = <-e.answers; !errors.Is(err, errNoAnswer) && (err == nil || !strings.Contains(err.Error(), "does not answer")) {
			break
		}
	}
	return err
}

func shared(keys ...[]byte) Options {
	return Options{TLS: must(SharedKey(slices.Concat(keys...)))}
}

func TestTransport_Delivers(t *testing.T) {
	for name, o := range map[string]Options{"plaintext": {}, "key": shared(must(NewKey()))} {
		t.Run(name, func(t *testing.T) {
			a, b := start(t, o), start(t, o)
			if err := a.greet(b, "hello"); err != nil {
				t.Fatal(err)
			}
			data, sizes := make([]byte, 5<<20), []int{0, 1, 70_000, 5 << 20, 3}
			_, _ = rand.Read(data)
			var done sync.WaitGroup
			for _, size := range sizes {
				done.Add(1)
				if !a.Send(b.address, protocol.ChannelData, protocol.Outgoing{Parts: [][]byte{data[:size/2], data[size/2 : size]}, Done: done.Done}) {
					t.Fatalf("%d bytes are dropped", size)
				}
			}
			for _, size := range sizes {
				if got := <-b.messages; !bytes.Equal(got, data[:size]) {
					t.Fatalf("got %d other bytes, want %d", len(got), size)
				}
			}
			done.Wait()
			s := must(a.Dial(t.Context(), b.address))
			defer s.Close()
			go s.Write(data)
			echo := make([]byte, len(data))
			if _, err := io.ReadFull(s, echo); err != nil || !bytes.Equal(echo, data) {
				t.Errorf("the stream returns other bytes: %v", err)
			}
			if text := a.logged() + b.logged(); text != "" {
				t.Errorf("logged %s", text)
			}
			if err := b.Close(); err != nil || <-a.lost != b.address {
				t.Errorf("another address is lost: %v", err)
			}
		})
	}
}

// TestSend_ReceiverStalls: the queue is bounded, greetings pass it, and each message is finished.
func TestSend_ReceiverStalls(t *testing.T) {
	t.Run("default", func(t *testing.T) { testReceiverStalls(t, Options{}, 48) })
	t.Run("small", func(t *testing.T) { testReceiverStalls(t, Options{QueueBytes: 6 << 20}, 6) })
}

func testReceiverStalls(t *testing.T, o Options, queueMiB int64) {
	a, b := start(t, o), start(t, Options{})
	var unfinished atomic.Int64
	m := protocol.Outgoing{Parts: [][]byte{make([]byte, 1<<20)}, Done: func() { unfinished.Add(-1) }}
	for range 1000 {
		unfinished.Add(1)
		a.Send(b.address, protocol.ChannelData, m)
	}
	if n := unfinished.Load(); n > 2*queueMiB {
		t.Errorf("%d MiB are kept", n)
	}
	if unfinished.Add(1); a.Send(b.address, protocol.ChannelControl, m) {
		t.Error("a message of 1 MiB is queued before the heartbeats")
	}
	if err := a.greet(b, "hello"); err != nil {
		t.Error(err)
	}
	if err := a.Close(); err != nil || unfinished.Load() != 0 {
		t.Errorf("%d messages are not finished: %v", unfinished.Load(), err)
	}
}

func TestAccept_BadBytes(t *testing.T) {
	const control, data = magic + "\x01\x01", magic + "\x01\x02"
	for _, c := range []struct {
		name, bytes, line string
		stays             bool
	}{
		{"Kafka's client", "\x00\x00\x00\x0a\x00\x12\x00\x00\x00\x00\x00\x01\xff\xff", "it is no node", false},
		{"newer version", magic + "\x02\x01", "upgrade the older node", false},
		{"unknown kind", magic + "\x01\xff", "kind 255", false},
		{"half a preamble", "ON", "incomplete", false},
		{"half a header", control + "\x00\x00", "incomplete", false},
		{"half a body", data + "\x04\x00\x00\x00\x01abc", "incomplete", false},
		{"stalled body", data + "\x04\x00\x00\x00\x01abc", "timeout", true},
		{"silence", "", "timeout", true},
		{"huge length", data + "\xff\xff\xff\xff\x01", "announces 4294967295 bytes", false},
		{"data among heartbeats", control + "\x00\x10\x00\x00\x01", "announces 1048576 bytes", false},
		{"unknown frame", control + "\x00\x00\x00\x00\x09", "no frame of type 9", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var o Options
			if c.stays {
				o.stallMax = 300 * time.Millisecond
			}
			a, b := start(t, Options{}), start(t, o)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			n := must(net.Dial("tcp", b.address)).(*net.TCPConn)
			defer n.Close()
			if must(n.Write([]byte(c.bytes))); !c.stays {
				_ = n.CloseWrite()
			}
			_, _ = io.Copy(io.Discard, n) // until it is closed
			b.awaitLine(t, c.line)
			if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 4<<20 {
				t.Errorf("it took %d bytes", after.TotalAlloc-before.TotalAlloc)
			}
			if err := a.greet(b, "hello"); err != nil && !c.stays {
				t.Errorf("a node is disturbed: %v", err)
			}
		})
	}
}

func TestAccept_SilentConnectionsKeepNoNodeOut(t *testing.T) {
	o := shared(must(NewKey()))
	a, b := start(t, o), start(t, o)
	for range 2 * handshakesMax {
		defer must(net.Dial("tcp", b.address)).Close()
	}
	if err := a.greet(b, "hello"); err != nil {
		t.Error(err)
	}
	if lines := strings.Count(b.logged(), "\n"); lines < 1 || lines > 3 {
		t.Errorf("logged %s", b.logged())
	}
}

func TestGreet_OtherCluster(t *testing.T) {
	a, b := start(t, Options{}), start(t, Options{})
	for range 3 {
		if refused, ok := errors.AsType[*protocol.RefusedError](a.greet(b, "who")); !ok || !strings.Contains(refused.Reason, "another cluster") {
			t.Fatalf("got %v, want the reason", refused)
		}
	}
	for _, e := range []*end{a, b} {
		if strings.Count(e.logged(), "another cluster") != 1 {
			t.Errorf("want one line, got %s", e.logged())
		}
	}
}

func TestGreet_NoAnswer(t *testing.T) {
	sample.Slow(t)
	a, silent := start(t, Options{}), must(net.Listen("tcp", "127.0.0.1:0"))
	defer silent.Close()
	go func() { // ends with the connection
		if n, err := silent.Accept(); err == nil {
			_, _ = n.Write(appendHeader(nil, frameAnswer, 0))
			_, _ = io.Copy(io.Discard, n)
			_ = n.Close()
		}
	}()
	a.Greet(silent.Addr().String(), []byte("hello"))
	if err := <-a.answers; err == nil || len(a.lost) > 0 {
		t.Errorf("got %v and %d lost connections, want an error and none", err, len(a.lost))
	}
}

// authority returns a function that makes options for a node with a certificate for a host.
func authority() func(host string) Options {
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "authority"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	block := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	trusted := block(certificateBlock, must(x509.CreateCertificate(rand.Reader, root, root, public, private)))
	return func(host string) Options {
		own, key, _ := ed25519.GenerateKey(rand.Reader)
		leaf := &x509.Certificate{Subject: pkix.Name{CommonName: host}, NotAfter: root.NotAfter, IPAddresses: []net.IP{net.ParseIP(host)}}
		text := append(block("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))), block(certificateBlock, must(x509.CreateCertificate(rand.Reader, leaf, root, own, private)))...)
		return Options{TLS: must(OwnKey(text, trusted)), Peers: []string{"127.0.0.1:1"}}
	}
}

func TestHandshake_Keys(t *testing.T) {
	old, next, ours, theirs := must(NewKey()), must(NewKey()), authority(), authority()
	for _, c := range []struct {
		name     string
		from, to Options
		line     string // of the side that accepts; "": it accepts
	}{
		{"other key", shared(old), shared(next), "same key"},
		{"other key that trusts ours", shared(next, old), shared(old), "unknown authority"},
		{"no key", Options{}, shared(old), "it has no key"},
		{"key at a node without", shared(old), Options{}, "the node has no key"},
		{"rotation begins", shared(old, next), shared(old), ""},
		{"rotation goes on", shared(next, old), shared(old, next), ""},
		{"rotation ends", shared(next), shared(next, old), ""},
		{"authority", ours("127.0.0.1"), ours("127.0.0.1"), ""},
		{"other authority", theirs("127.0.0.1"), ours("127.0.0.1"), "TLS handshake"},
		{"dialler of another host", ours("127.0.0.9"), ours("127.0.0.1"), "host of no node"},
		{"listener of another host", ours("127.0.0.1"), ours("127.0.0.9"), "TLS handshake"},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := start(t, c.from), start(t, c.to)
			if err := a.greet(b, "hello"); (err == nil) != (c.line == "") {
				t.Fatalf("got %v", err)
			}
			if c.line != "" {
				b.awaitLine(t, c.line)
				a.awaitLine(t, "cannot connect")
			}
		})
	}
}

func TestSecurity_Refuses(t *testing.T) {
	key := must(SharedKey(must(NewKey())))
	for address, loopback := range map[string]bool{"127.0.0.1:1": true, "127.1.2.3:1": true, "[::1]:1": true, "localhost:1": true,
		":1": false, "0.0.0.0:1": false, "[::]:1": false, "192.0.2.1:1": false, "a.example:1": false, "localhost.example:1": false} {
		if err := (Security{}).CheckAddress(address); errors.Is(err, protocol.ErrUnprotected) == loopback {
			t.Errorf("%s: %v", address, err)
		}
		if err := errors.Join(Security{Plaintext: true}.CheckAddress(address), Security{TLS: key}.CheckAddress(address)); err != nil {
			t.Error(err)
		}
	}
	for i, s := range []Security{{TLS: key, Plaintext: true}, {TLS: &tls.Config{Certificates: key.Certificates}}, {TLS: &tls.Config{RootCAs: key.RootCAs}},
		{TLS: &tls.Config{Certificates: key.Certificates, RootCAs: key.RootCAs, InsecureSkipVerify: true}}} {
		if s.Validate() == nil {
			t.Errorf("settings %d are accepted", i)
		}
	}
	text := must(NewKey())
	for _, bad := range [][]byte{nil, []byte("secret"), text[:len(text)/2], text[bytes.Index(text, []byte("-----BEGIN CERT")):]} {
		if _, err := SharedKey(bad); err == nil {
			t.Errorf("%d bytes are a key", len(bad))
		}
	}
}
