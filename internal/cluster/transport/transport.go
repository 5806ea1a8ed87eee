// Package transport connects the nodes of a cluster over TCP. It implements protocol.Transport.
//
// With a key every connection is TLS 1.3, verified both ways. Without one only loopback addresses
// are used, unless Options.Plaintext is set. Whatever arrives is bounded before it takes memory. A
// connection that breaks a rule is closed with a line in the log, and the others go on.
//
// A connection begins with the dialler's preamble, which the other side accepts or refuses in a
// frame. A stream then has its user's bytes. The other kinds have frames:
//
//	preamble: "ONCE" | version:uint8 | kind:uint8
//	frame:    length of the body:uint32 | type:uint8 | body
//
// One goroutine accepts connections. Each accepted connection has one more, and each link to another node has two.
package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/cluster/protocol"
)

// Options configures a Transport.
type Options struct {
	Security
	// Listener accepts the connections of other nodes. The transport closes it.
	Listener net.Listener
	// Peers has the addresses of the nodes that are known at the start. If each node has its own
	// certificate, it must be valid for the host of one of these, until Trust replaces them.
	Peers  []string
	Logger *slog.Logger // nil: no logging
	// QueueBytes limits the messages of ChannelData that wait for one address. 0: 48 MiB.
	QueueBytes int

	stallMax time.Duration // 0: protocol.StreamTimeout
}

// Transport is the connections of one node. All methods are safe for concurrent use.
type Transport struct {
	// Set by New and Start.
	dialer     *Dialer
	server     *tls.Config // nil: no encryption
	listener   net.Listener
	receiver   protocol.Receiver
	log        *refusalLog
	accepted   accepted
	trust      trust
	queueBytes int

	ctx  context.Context // ends with Close
	stop context.CancelFunc
	work sync.WaitGroup

	mu sync.Mutex // before the lock of a link
	// Guarded by mu.
	links map[linkKey]*link
}

type linkKey struct {
	address string
	kind    kind
}

// New returns a transport that accepts connections from Start on. After an error the listener is
// still the caller's.
func New(o Options) (*Transport, error) {
	d, err := NewDialer(o.Security)
	if err != nil {
		return nil, err
	}
	if err := o.CheckAddress(o.Listener.Addr().String()); err != nil {
		return nil, err
	}
	if o.stallMax > 0 {
		d.stallMax = o.stallMax
	}
	t := &Transport{dialer: d, listener: o.Listener, log: newRefusalLog(o.Logger), links: map[linkKey]*link{}}
	t.queueBytes = cmp.Or(o.QueueBytes, dataBytesMax)
	t.server = o.serverConfig()
	t.ctx, t.stop = context.WithCancel(context.Background())
	t.Trust(o.Peers)
	return t, nil
}

// Start implements protocol.Transport.
func (t *Transport) Start(r protocol.Receiver) {
	t.receiver = r
	t.work.Go(t.accept) // ends with the listener
}

// Send implements protocol.Transport.
func (t *Transport) Send(address string, which protocol.Channel, m protocol.Outgoing) bool {
	k := kindControl
	if which == protocol.ChannelData {
		k = kindData
	}
	if l := t.link(address, k); l != nil && l.send(m) {
		return true
	}
	if m.Done != nil {
		m.Done()
	}
	return false
}

// Greet implements protocol.Transport.
func (t *Transport) Greet(address string, greeting []byte) {
	if l := t.link(address, kindControl); l != nil {
		l.greet(greeting)
	}
}

// link returns the link to an address, or nil if the transport is closed.
func (t *Transport) link(address string, k kind) *link {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.links[linkKey{address, k}]
	if l == nil && t.ctx.Err() == nil {
		l = newLink(t, address, k)
		t.links[l.linkKey] = l
		t.work.Go(l.run) // ends with Forget or Close
	}
	return l
}

// Forget implements protocol.Transport.
func (t *Transport) Forget(address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range []kind{kindControl, kindData} {
		if l := t.links[linkKey{address, k}]; l != nil {
			l.stop()
			delete(t.links, l.linkKey)
		}
	}
}

// Dial implements protocol.Dialer.
func (t *Transport) Dial(ctx context.Context, address string) (protocol.Stream, error) {
	return t.dialer.Dial(ctx, address)
}

// lingerMax is how long Close waits for the last votes and heartbeats to be written.
const lingerMax = 100 * time.Millisecond

// isWriting reports whether a connection for votes and heartbeats has some to write.
func (t *Transport) isWriting() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.links {
		if l.kind == kindControl && l.isWriting() {
			return true
		}
	}
	return false
}

// Close closes the listener and all connections but the streams that Dial returned. It waits for
// the calls of the receiver, and drops what is queued.
func (t *Transport) Close() error {
	for until := time.Now().Add(lingerMax); t.isWriting() && time.Now().Before(until); {
		time.Sleep(time.Millisecond)
	}
	t.mu.Lock()
	t.stop()
	t.mu.Unlock()
	err := t.listener.Close()
	t.work.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
