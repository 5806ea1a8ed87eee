package client

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Observer gets a response of the broker at an address before the client library does. The library handles many
// responses by itself, and reports neither their messages nor the errors after which it tries again.
type Observer func(address string, response kmsg.Response)

// Observe adds an observer to the clients that are created afterwards. It gets no responses to Fetch.
func (f *Flags) Observe(o Observer) { f.observers = append(f.observers, o) }

const dialMax = 10 * time.Second

// dialer opens a connection to a broker.
type dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// observingDialer returns a dialer whose connections pass their responses to observers. config may be nil.
func observingDialer(config *tls.Config, observers []Observer) dialer {
	plain := &net.Dialer{Timeout: dialMax}
	dial := plain.DialContext
	if config != nil {
		dial = (&tls.Dialer{NetDialer: plain, Config: config}).DialContext
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &observedConn{Conn: conn, address: address, observers: observers, asked: map[uint32]kmsg.Response{}}, nil
	}
}

// observedConn decodes the responses that pass through it. The client library writes each request in one call, and
// reads from one goroutine at a time.
type observedConn struct {
	net.Conn
	address   string
	observers []Observer

	mu    sync.Mutex
	asked map[uint32]kmsg.Response // empty responses, by the correlation id of their request

	frame    []byte        // what has been read of the current response; only its start if it is not observed
	response kmsg.Response // nil: the current response is not observed
	left     int64         // bytes of the current response after its start that have not been read
}

// Unwrap returns the connection without its observers, for a client that decodes responses by itself.
func (c *observedConn) Unwrap() net.Conn { return c.Conn }

// frameStart is the length of the size and the correlation id, with which a response begins.
const frameStart = 8

func (c *observedConn) Write(request []byte) (int, error) {
	r := kbin.Reader{Src: request}
	_, key, version, id := r.Int32(), kmsg.Key(r.Int16()), r.Int16(), r.Uint32()
	// Fetch has no messages, and the library itself reports the refusals of a new connection.
	if r.Ok() && key != kmsg.Fetch && key != kmsg.ApiVersions && key != kmsg.SASLHandshake && key != kmsg.SASLAuthenticate {
		if response := key.Response(); response != nil {
			response.SetVersion(version)
			c.mu.Lock()
			c.asked[id] = response
			c.mu.Unlock()
		}
	}
	return c.Conn.Write(request)
}

func (c *observedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for rest := b[:n]; len(rest) > 0; {
		if missing := frameStart - len(c.frame); missing > 0 {
			some := min(missing, len(rest))
			if c.frame, rest = append(c.frame, rest[:some]...), rest[some:]; some < missing {
				break
			}
			c.begin()
		}
		some := min(c.left, int64(len(rest)))
		if c.response != nil {
			c.frame = append(c.frame, rest[:some]...)
		}
		if rest, c.left = rest[some:], c.left-some; c.left == 0 {
			c.end()
		}
	}
	return n, err
}

// begin finds the request of the response whose start has been read.
func (c *observedConn) begin() {
	size, id := binary.BigEndian.Uint32(c.frame), binary.BigEndian.Uint32(c.frame[4:])
	c.mu.Lock()
	defer c.mu.Unlock()
	c.response, c.left = c.asked[id], max(int64(size)-4, 0)
	delete(c.asked, id)
}

// end passes a complete response to the observers. The client library reports one that is malformed.
func (c *observedConn) end() {
	r := kbin.Reader{Src: c.frame[frameStart:]}
	if c.frame = nil; c.response == nil {
		return
	}
	if c.response.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	if r.Ok() && c.response.ReadFrom(r.Src) == nil {
		for _, observe := range c.observers {
			observe(c.address, c.response)
		}
	}
}
